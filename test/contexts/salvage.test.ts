import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeMessageRow, rebuild, Removals, type Rows } from '../../src/contexts/index.ts';
import {
  assistant,
  codeOf,
  created,
  message,
  text,
  user,
  type MemoryRows,
} from '../support/contexts-fixture.ts';
import { edit } from './models/edits.ts';

const by = (author: string) => ({ ...user(), author });

/** The authors after a salvage from tables that have all messages, and lack the erasures. */
function salvagedAuthors(rows: MemoryRows): (string | undefined)[] {
  const removals = new Removals(rows, 'c');
  const { version, lastSeq } = rows.head;
  const seqs = Array.from({ length: lastSeq }, (_, i) => i + 1);
  const messages = new Map(
    seqs.map((seq) => {
      const row = decodeMessageRow(rows.get('message', 'c', seq)) ?? assert.fail();
      return [seq, { row, isRemoved: removals.versionOf(seq) > 0, asOf: version }];
    }),
  );
  const cold = { phase: 'cold', image: 1, digest: '', pagesBack: 0 } as const;
  const stored: Rows = {
    header: () => ({ ...rows.head, cold }),
    config: (context) => rows.config(context),
    get: (...name) => rows.get(...name),
  };
  const steps = rebuild(stored, 'c', { messages, files: new Map(), calls: [], version, lastSeq });
  let step = steps.next();
  while (step.done !== true) step = steps.next();
  const rebuilt = step.value.rows.filter(({ table }) => table === 'message');
  return rebuilt.map(({ value }) => decodeMessageRow(value)?.author);
}

test('a salvage keeps the authors of messages, edited ones too', () => {
  const rows = created({}, [by('ada'), assistant()], [by('bob')]);
  assert.deepEqual(salvagedAuthors(rows), ['ada', '', 'bob']);
  assert.equal(
    codeOf(rows.run(edit(1, { ...message('user', [text('other')]), author: 'cyd' })).reply),
    'ok',
  );
  assert.deepEqual(salvagedAuthors(rows), ['ada', '', 'bob']);
});

test('a salvage keeps the author of a removed question, and not of an erased one', () => {
  const rows = created({}, [by('ada'), assistant()], [by('bob'), assistant()]);
  assert.equal(codeOf(rows.run(edit(1, null)).reply), 'ok');
  assert.equal(codeOf(rows.run(edit(3, null, { erase: true })).reply), 'ok');
  assert.deepEqual(salvagedAuthors(rows), ['ada', '', '', '']);
});
