/** A model call writes and reads fewer rows from format 11 on, and all that readers see stays the same. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  listAside,
  listDrafts,
  readDraft,
  ROOM_FORMAT,
  TURN_FORMAT,
  type Command,
} from '../../../src/contexts/index.ts';
import { edit } from '../../contexts/models/edits.ts';
import {
  append,
  assistant,
  finishDraft,
  MemoryRows,
  put,
  user,
} from '../../support/contexts-fixture.ts';
import { ROUNDS } from '../../support/seed.ts';
import { begin, end } from './call-commands.ts';

const NOW = 1_700_000_000_000;
const IDS = ['a', 'b', 'c'];
const NO_METADATA = Buffer.from('{}');

type Step = (rows: MemoryRows) => Command;

function ask(call: string, replaces: string): Step {
  return (rows) =>
    begin(call, { ifVersion: rows.head.version, replaces, append: append([user(40)]) });
}

/** The report is of the window with the question, as the gateway sends it. */
function answer(call: string, hasChunks: boolean): Step {
  return (rows) => {
    const draft = readDraft(rows, 'c', call);
    const chunks = hasChunks ? [{ offset: draft?.offset ?? 0, lines: Buffer.from('1') }] : [];
    const command = end(call, assistant(), { chunks });
    const version = draft?.call?.version ?? 0;
    const report = command.report && { ...command.report, version, inputTokens: 60 * version + 1 };
    return { ...command, report };
  };
}

function changeDraft(draft: string, kind: number): Step {
  return (rows) => {
    const name = { context: 'c', draft };
    const offset = readDraft(rows, 'c', draft)?.offset ?? 0;
    const limits = { ttlSeconds: 10, bytesMax: 1000, openMax: 8 };
    const commands: Command[] = [
      { type: 'draft_open', ...name, ...limits, metadataText: NO_METADATA },
      { type: 'draft_add', ...name, offset, lines: Buffer.from('1') },
      { type: 'draft_add', ...name, offset, lines: Buffer.alloc(0) },
      { type: 'draft_stop', ...name },
      { type: 'draft_end', ...name, reason: 'deleted' },
      { type: 'draft_end', ...name, reason: 'expired' },
      finishDraft(draft, [assistant()]),
    ];
    return commands[kind % commands.length] ?? assert.fail();
  };
}

const id = fc.constantFrom(...IDS);
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 4, arbitrary: fc.tuple(id, id).map(([call, replaces]) => ask(call, replaces)) },
  { weight: 4, arbitrary: fc.tuple(id, fc.boolean()).map((given) => answer(...given)) },
  { weight: 5, arbitrary: fc.tuple(id, fc.nat(99)).map((given) => changeDraft(...given)) },
  fc.boolean().map((erase) => (rows: MemoryRows) => edit(rows.head.lastSeq, null, { erase })),
  fc.constantFrom<Step>(
    () => append([user()]),
    () => put({ tokenBudget: 200 }),
    () => ({ type: 'clear', context: 'c' }),
  ),
);

function draftKeys(rows: MemoryRows): string[] {
  const keys = [...rows.stored.keys()].filter((key) => key.startsWith('draft|'));
  return keys.map((key) => key.slice('draft|c|'.length));
}

function visible(rows: MemoryRows) {
  const { calibration, fixedTokens, reports } = rows.head;
  return {
    list: listDrafts(rows, 'c'),
    drafts: IDS.map((each) => readDraft(rows, 'c', each)),
    costs: [...rows.stored].filter(([key]) => key.startsWith('cost|')),
    learned: { calibration, fixedTokens, reports },
  };
}

function newRows(): MemoryRows {
  const rows = new MemoryRows();
  rows.format = ROOM_FORMAT;
  rows.run(put({ tokenBudget: 300 }));
  return rows;
}

test('the open draft of a turn has no row of its own from format 11 on', () => {
  const keysIn = (format: number): string[] => {
    const rows = newRows();
    rows.format = format;
    rows.run(ask('a', '')(rows));
    return draftKeys(rows);
  };
  assert.deepEqual(keysIn(ROOM_FORMAT), ['', 'a']);
  assert.deepEqual(keysIn(TURN_FORMAT), ['']);
});

test('drafts and costs are those of format 10, whenever the format switches', async () => {
  const steps = fc.array(fc.tuple(step, fc.nat(8)), { maxLength: 30, size: 'max' });
  const property = fc.property(steps, fc.nat(4), (taken, switchAt) => {
    const [before, after] = [newRows(), newRows()];
    let stampMs = NOW;
    for (const [i, [take, seconds]] of taken.entries()) {
      if (i === switchAt) after.format = TURN_FORMAT;
      stampMs += 1000 * seconds;
      const command = take(before);
      assert.deepEqual(after.run(command, stampMs).reply, before.run(command, stampMs).reply);
      assert.deepEqual(visible(after), visible(before));
      const { open, ended } = listDrafts(after, 'c');
      const listed = ['', ...open, ...ended, ...listAside(after, 'c')];
      for (const key of draftKeys(after)) assert.ok(listed.includes(key), `${key} is left over`);
    }
  });
  await fc.assert(property, { numRuns: 100 * ROUNDS });
});
