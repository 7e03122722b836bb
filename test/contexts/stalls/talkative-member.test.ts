/** The erasure of a person's message costs about the same, however many were erased before it. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { decodeMessageRow, ERASED_AT_ONCE, type RowKey } from '../../../src/contexts/index.ts';
import type { ErasedRange, Table } from '../../../src/contexts/index.ts';
import { eraseMessages } from '../../../src/jobs/message-erasure.ts';
import { append, assistant, codeOf, created, user } from '../../support/contexts-fixture.ts';
import type { MemoryRows } from '../../support/contexts-fixture.ts';
import { by } from '../models/people.ts';

const STEPS = 20;
const ERASED = STEPS * ERASED_AT_ONCE;

/** A room in which Ada has every fourth message. Returns the function that erases her next ones. */
function roomOfAda(): { rows: MemoryRows; eraseNext: () => void } {
  const rows = created();
  const turns = ['ada', 'bob'].flatMap((person) => [...by(person, [user()]), assistant()]);
  const messages = Array.from({ length: ERASED / 2 }, () => turns).flat();
  const origin = { person: '', beganAt: 0 };
  for (let i = 0; i < 2; i++) rows.run({ ...append(messages), origin });
  const readVersion = rows.head.version;
  const left = Array.from({ length: ERASED }, (_, i) => 1 + 4 * i);
  function eraseNext(): void {
    const seqs = left.splice(-ERASED_AT_ONCE).toReversed();
    const step = { context: 'c', person: 'ada', seqs, readVersion, isLast: false };
    assert.equal(codeOf(rows.run({ type: 'erase_author', ...step }).reply), 'ok');
  }
  return { rows, eraseNext };
}

async function runJob(rows: MemoryRows, done: readonly ErasedRange[] = []) {
  const counts = { scans: 0, commands: 0 };
  const storage = {
    get: (_group: number, table: Table, context: string, key: RowKey) =>
      rows.get(table, context, key),
    async keys(_group: number, table: Table, _id: string, page: { after: RowKey | null }) {
      counts.scans++;
      const length = table === 'message' ? rows.head.lastSeq : 0;
      const seqs = Array.from({ length }, (_, i) => i + 1);
      return seqs.filter((seq) => seq > Number(page.after)).slice(0, 1000);
    },
  };
  rows.reads.clear();
  const erasures = await eraseMessages({
    storage,
    group: 0,
    context: 'c',
    done,
    propose: async (command) => {
      counts.commands++;
      rows.run(command);
    },
  });
  return { ...counts, erasures, messagesRead: rows.reads.get('message') ?? 0 };
}

it('a step reads the cuts of earlier steps once, and not once for each message', () => {
  const { rows, eraseNext } = roomOfAda();
  for (let step = 1; step < STEPS; step++) eraseNext();
  rows.reads.clear();
  eraseNext();
  const reads = rows.reads.get('cut') ?? 0;
  assert.ok(reads < 3 * ERASED, `${reads} reads of cuts`);
});

it('the job replaces many single messages with few scans and commands, and each once', async () => {
  const { rows, eraseNext } = roomOfAda();
  for (let step = 1; step < STEPS; step++) eraseNext();
  const first = await runJob(rows);
  assert.ok(first.scans <= 8 && first.commands <= 2, `${first.scans}, ${first.commands}`);
  eraseNext();
  assert.equal((await runJob(rows, first.erasures)).messagesRead, ERASED_AT_ONCE);
  for (let seq = 1; seq <= rows.head.lastSeq; seq++) {
    const row = decodeMessageRow(rows.get('message', 'c', seq));
    assert.equal(row?.isErased === true, seq % 4 === 1, `message ${seq}`);
  }
});
