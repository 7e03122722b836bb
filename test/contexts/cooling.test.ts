/** The phases of a cold context, and commands that come between them or too late. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  billedCalls,
  FACTS_FORMAT,
  encodeHeader,
  IMAGE_TABLES,
  isCold,
  POSITION_FORMAT,
  removalOf,
  ROOM_FORMAT,
  type Command,
  type CommandOf,
} from '../../src/contexts/index.ts';
import { hasNumericKeys } from '../../src/storage/disk-format.ts';
import {
  append,
  codeOf,
  created,
  MemoryRows,
  policy,
  put,
  user,
} from '../support/contexts-fixture.ts';

const context = 'c';
const LATER = 1_800_000_000_000;
const DRAFT: Command = {
  type: 'draft_open',
  context,
  draft: 'd',
  ttlSeconds: 60,
  metadataText: Buffer.from('{}'),
  bytesMax: 99,
  openMax: 1,
};
const report = (inputTokens: number): Command => ({
  type: 'model_call',
  context,
  version: 2,
  inputTokens,
  outputTokens: 1,
  cachedTokens: 0,
  toolTokens: 0,
});

function acknowledge(rows: MemoryRows): void {
  const { lastSeq: upto, version, configRevision, costKeys: { end = 0 } = {} } = rows.head;
  const ack = { context, upto, version, configRevision, calls: { upto: end, end } };
  rows.run({ type: 'ack_archived', context, acks: [ack], tailKeep: 1000 });
}

function archived(calls = 2): MemoryRows {
  const rows = created({}, [user()]);
  rows.run(append([user()], { key: 'k' }));
  for (let i = 0; i < calls; i++) rows.run(report(10 + i));
  acknowledge(rows);
  return rows;
}

function rowsOf({ stored }: MemoryRows): CommandOf<'thaw'>['rows'] {
  return IMAGE_TABLES.flatMap((table) =>
    [...stored].flatMap(([name, value]) => {
      const [own, , key = ''] = name.split('|');
      return own === table ? { table, key: hasNumericKeys(table) ? Number(key) : key, value } : [];
    }),
  );
}

/** Begins an image, and returns the commands that may follow. */
function begin(rows: MemoryRows, idleBefore = LATER) {
  rows.run({ type: 'cool_begin', context, idleBefore }, LATER);
  const step = { context, image: rows.head.cold?.image ?? 0 };
  const all = rowsOf(rows);
  const [first, rest] = [all.slice(0, all.length >> 1), all.slice(all.length >> 1)];
  return {
    cool: { type: 'cool', ...step, digest: 'digest', rows: first, bytes: 0, isLast: false },
    sweep: { type: 'cool_sweep', ...step, rows: rest, bytes: 0, isLast: true },
    firstPage: { type: 'thaw', ...step, page: 0, rows: first, isLast: false },
    lastPage: { type: 'thaw', ...step, page: 1, rows: rest, isLast: true },
  } as const;
}

test('the rows leave and return, and the header is as before', () => {
  const rows = archived();
  const [before, header] = [rowsOf(rows), rows.head];
  const { cool, sweep, firstPage, lastPage } = begin(rows);
  for (const step of [cool, sweep]) rows.run(step);
  assert.deepEqual(rowsOf(rows), []);
  for (const step of [firstPage, lastPage]) {
    assert.equal(codeOf(rows.run(append([user()])).reply), 'image_needed');
    rows.run(step);
  }
  assert.deepEqual(rowsOf(rows), before);
  assert.deepEqual(rows.head, { ...header, warmedAt: LATER });
  assert.equal(rows.get('packedCalls', context, ''), undefined);
});

test('the erasure of a person reads no row that has left a cold context with summaries', () => {
  const rows = Object.assign(new MemoryRows(), { format: POSITION_FORMAT });
  const origin = { person: 'ada', beganAt: 0 };
  rows.run({ ...put({ policy: policy({ strategy: 'summary', limit: 2 }) }), origin });
  for (let i = 0; i < 5; i++) rows.run(append([user()]));
  rows.run({ type: 'edit', context, ...removalOf(1) });
  acknowledge(rows);
  const { cool, sweep } = begin(rows);
  for (const step of [cool, sweep]) rows.run(step);

  rows.format = ROOM_FORMAT;
  rows.reads.clear();
  const erasure = { person: 'ada', updatedBefore: null, hasPosts: true };
  const { reply } = rows.run({ type: 'purge_owned', context, ...erasure });
  assert.deepEqual(reply, { ok: true, type: 'purge_owned', share: 'part' });
  assert.deepEqual(
    IMAGE_TABLES.filter((table) => rows.reads.has(table)),
    [],
  );
});

test('a context stays hot while it is recent, not archived, or has a draft', () => {
  const [recent, unarchived, drafting] = [archived(), archived(), archived()];
  unarchived.run(report(99));
  drafting.run(DRAFT);
  begin(recent, recent.head.updatedAt - 1);
  for (const rows of [unarchived, drafting]) begin(rows);
  for (const rows of [recent, unarchived, drafting]) assert.equal(rows.head.cold, undefined);
});

test('a context stays hot until the archive has its newest message and settings', () => {
  for (const write of [append([user()]), put({ tokenBudget: 99 })]) {
    const rows = archived();
    rows.run(write);
    begin(rows);
    assert.equal(rows.head.cold?.phase, undefined, write.type);
    acknowledge(rows);
    begin(rows);
    assert.equal(rows.head.cold?.phase, 'copying', write.type);
  }
});

test('any write outdates an image that is being made, also one without a version', () => {
  const piece: Command = {
    type: 'attach',
    context,
    sha: 'a'.repeat(64),
    bytes: 1,
    piece: 0,
    content: Buffer.of(1),
  };
  for (const write of [append([user()]), put({ tokenBudget: 99 }), report(99), DRAFT, piece]) {
    const rows = archived();
    const { cool } = begin(rows);
    assert.equal(codeOf(rows.run(write).reply), 'ok');
    assert.deepEqual(rows.run(cool).writes, [], write.type);
    acknowledge(rows);
    begin(rows);
    assert.deepEqual(rows.run(cool).writes, [], `${write.type}, and a later image`);
  }
});

test('commands that are late, early or repeated change nothing', () => {
  const rows = archived();
  const earlier = begin(rows);
  const { cool, sweep, firstPage, lastPage } = begin(rows);
  const ignores = (...commands: Command[]): void => {
    for (const command of commands) assert.deepEqual(rows.run(command).writes, [], command.type);
  };
  ignores(earlier.cool, sweep, firstPage);
  rows.run(cool);
  ignores(cool, earlier.firstPage, lastPage);
  rows.run(firstPage);
  ignores(cool, sweep, firstPage);
  rows.run(lastPage);
  ignores(cool, sweep, firstPage, lastPage);
});

test('a delete changes a cold context as it does a hot one, and brings no row back', () => {
  const [hot, rows] = [archived(), archived()];
  const { cool, sweep, firstPage, lastPage } = begin(rows);
  for (const step of [cool, sweep]) rows.run(step);
  const commands: Command[] = [
    { type: 'undelete', context },
    { type: 'draft_stop', context, draft: 'd' },
    { type: 'draft_end', context, draft: 'd', reason: 'deleted' },
    { type: 'tombstone', context },
    { type: 'tombstone', context },
  ];
  for (const command of commands) {
    const [expected, found] = [hot.run(command, LATER), rows.run(command, LATER)];
    assert.deepEqual([found.reply, found.events], [expected.reply, expected.events]);
  }
  assert.deepEqual([rows.head.cold?.phase, rowsOf(rows)], ['cold', []]);
  assert.ok(rows.get('unarchived', context, ''));

  assert.equal(codeOf(rows.run({ type: 'undelete', context }).reply), 'image_needed');
  for (const step of [firstPage, lastPage]) rows.run(step);
  for (const each of [hot, rows]) each.run({ type: 'undelete', context }, LATER);
  assert.deepEqual([rows.head, rowsOf(rows)], [{ ...hot.head, warmedAt: LATER }, rowsOf(hot)]);
});

test('a salvage that began before a delete does not undo it', () => {
  const rows = archived();
  const header = encodeHeader(rows.head);
  rows.run(begin(rows).cool);
  const { image, digest, pagesBack } = rows.head.cold ?? assert.fail();
  rows.run({ type: 'tombstone', context });
  const step = { image, digest, pagesBack, attempt: 'a', gone: [], rows: [], header };
  assert.deepEqual(rows.run({ type: 'salvage', context, ...step }).writes, []);
});

test('a delete needs the image in an older format', () => {
  const rows = archived();
  rows.run(begin(rows).cool);
  rows.format = FACTS_FORMAT;
  assert.equal(codeOf(rows.run({ type: 'tombstone', context }).reply), 'image_needed');
});

for (const calls of [2, 999, 1000]) {
  test(`in each phase, bills see ${calls} calls, and a purge moves them to the ledger`, () => {
    const hot = archived(calls);
    const outcomeOf = (rows: MemoryRows) => {
      const billed = billedCalls(rows, context);
      const tokens = [billed.first, billed.end - 1].map(
        (key) => billed.at(key)?.call.usage.inputTokens,
      );
      rows.run({ type: 'purge', context });
      return [
        tokens,
        [...rows.stored].filter(([name]) => /^(ledger|cost|packedCalls)\|/.test(name)),
      ];
    };
    const outcomes = [1, 2, 3].map((steps) => {
      const rows = created();
      rows.stored.clear();
      for (const [name, value] of hot.stored) rows.stored.set(name, value);
      for (const step of Object.values(begin(rows)).slice(0, steps)) rows.run(step);
      assert.ok(isCold(rows.head));
      return outcomeOf(rows);
    });
    const expected = outcomeOf(hot);
    for (const outcome of outcomes) assert.deepEqual(outcome, expected);
  });
}
