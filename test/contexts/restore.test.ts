/** Restoring stored rows into a context: atomic, and fenced against late work on the purged context. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  FACTS_FORMAT,
  TURN_FORMAT,
  type Command,
  type ContextHeader,
} from '../../src/contexts/index.ts';
import {
  append,
  codeOf,
  compact,
  created,
  MemoryRows,
  put,
  TOMBSTONE,
  usage,
  user,
} from '../support/contexts-fixture.ts';
import { edit, edits } from './models/edits.ts';
import { completePurge, DONE, PURGE, rowsOf, stepOf, type Step } from './models/restores.ts';
import { answered, CachingRows } from './models/windows.ts';

const NOW = 1_800_000_000_000;

function statusOf(rows: MemoryRows, step: Command, stampMs = NOW): string {
  const { reply } = rows.run(step, stampMs);
  return reply.ok && reply.type === 'restore' ? reply.status : codeOf(reply);
}

function lively(): MemoryRows {
  const rows = created({ ttlSeconds: 60 }, [user(), user(), user()]);
  rows.run(compact([user()], { keepFromSeq: 3 }));
  rows.run({ ...usage(4, 50), type: 'model_call' } as Command);
  return rows;
}

test('a context that is restored in any order goes on as the saved one does', async () => {
  const property = fc.property(edits, edits, fc.integer({ min: 1, max: 9 }), (past, next, size) => {
    const saved = created();
    for (const command of past) saved.run(command);
    const rows = new CachingRows();
    const all = rowsOf(saved).toReversed();
    for (let at = 0; at < all.length; at += size) {
      const step = stepOf(saved, { isFirst: at === 0, rows: all.slice(at, at + size), last: null });
      assert.equal(statusOf(rows, step), 'copying');
      assert.equal(codeOf(rows.run(append([user()])).reply), 'context_exists');
    }
    assert.equal(statusOf(rows, stepOf(saved, { isFirst: false, rows: [] })), 'restored');
    for (const command of next) assert.deepEqual(rows.run(command).reply, saved.run(command).reply);
    assert.deepEqual(new Set(rowsOf(rows)), new Set(rowsOf(saved)));
    assert.deepEqual(answered(rows.window()), answered(saved.window()));
  });
  await fc.assert(property, { numRuns: 5 });
});

test('a restore keeps the setters, and is refused while replicas may not decode them', () => {
  const setBy = {
    tokenBudget: 'caller',
    limit: 'caller',
    policy: 'app',
    ttlSeconds: 'default',
  } as const;
  const step = stepOf(created({ setBy }, [user()]));
  const rows = new MemoryRows();
  assert.deepEqual([statusOf(rows, step), rows.config('c')?.setBy], ['restored', setBy]);
  const older = Object.assign(new MemoryRows(), { format: TURN_FORMAT });
  assert.equal(statusOf(older, step), 'invalid_command');
});

test('the calls of a restore that is given up do not enter the ledger', () => {
  const saved = lively();
  const rows = new MemoryRows();
  assert.equal(statusOf(rows, stepOf(saved, { last: null })), 'copying');
  rows.run(PURGE);
  completePurge(rows);
  assert.deepEqual(
    [...rows.stored.keys()].filter((name) => /^(cost|ledger)/.test(name)),
    [],
  );
});

test('missing and senseless rows are refused, and nothing is written', () => {
  const saved = lively();
  const all = rowsOf(saved);
  const withHeader = (change: Partial<ContextHeader>): Step =>
    stepOf(saved, {}, { ...saved.head, ...change });
  const value = Uint8Array.of(1, 2, 3);
  const steps = [
    ...['message', 'cut', 'cost', 'replacement'].map((table) =>
      stepOf(saved, {
        rows: all.toSpliced(
          all.findLastIndex((row) => row.table === table),
          1,
        ),
      }),
    ),
    stepOf(saved, { rows: [...all, { table: 'message', key: 1, value }] }),
    stepOf(saved, { rows: [...all, { table: 'messageId', key: 0, value }] }),
    stepOf(saved, { rows: [...all, { table: 'keyed', key: 1, value }] }),
    stepOf(saved, { rows: [...all, { table: 'draft', key: '', value }] }),
    stepOf(saved, { last: { header: value, config: value, erasures: value } }),
    withHeader({ status: 'purged' }),
    withHeader({ lastSeq: 2 }),
    withHeader({ createdAt: 2 ** 53 - 1 }),
    withHeader({ erasing: true }),
  ];
  for (const [i, step] of steps.entries()) {
    const rows = new MemoryRows();
    assert.deepEqual([i, statusOf(rows, step), rows.stored.size], [i, 'invalid_command', 0]);
  }
});

test('an id in use stays as it is, and only the same run gets its answer again', () => {
  const step = stepOf(lively());
  const rows = new MemoryRows();
  assert.deepEqual([statusOf(rows, step), statusOf(rows, step)], ['restored', 'restored']);
  assert.equal(statusOf(rows, { ...step, run: 2 }), 'context_exists');
  rows.run(TOMBSTONE);
  assert.equal(statusOf(rows, { ...step, run: 2 }), 'context_tombstoned');
});

test('a purged id waits for its purge, and late work on the old context changes nothing', () => {
  const step = stepOf(lively());
  const rows = lively();
  rows.run(PURGE, NOW);
  assert.equal(statusOf(rows, step), 'purging');
  completePurge(rows);
  assert.equal(statusOf(rows, { ...step, isFirst: false }), 'context_purged');
  assert.equal(statusOf(rows, step, NOW - 5000), 'restored');
  const incarnation = rows.head.restored?.incarnation ?? 0;
  assert.ok(incarnation > NOW);
  assert.notEqual(rows.get('unarchived', 'c', ''), undefined);
  const ack = { context: 'c', upto: 3, version: 4, configRevision: 0 };
  const late: Command[] = [
    { type: 'purge_step', context: 'c', rows: [{ table: 'message', key: 1 }] },
    DONE,
    { type: 'ack_archived', context: 'c', acks: [ack], tailKeep: 0 },
    // The ttl begins again.
    { type: 'expire', context: 'c' },
  ];
  for (const command of late) assert.deepEqual(rows.run(command, NOW).writes, [], command.type);
  rows.run({ type: 'ack_archived', context: 'c', acks: [{ ...ack, incarnation }], tailKeep: 9 });
  assert.equal(rows.head.archivedSeq, 3);
  rows.run(PURGE, NOW - 5000);
  assert.ok(rows.head.updatedAt >= incarnation, 'the archive takes the next purge');
});

test('an unfinished restore goes on, yields to another source, or leaves the id as it was', () => {
  const step = stepOf(lively());
  const begun = (rows = new MemoryRows()): MemoryRows => {
    assert.equal(statusOf(rows, { ...step, last: null }), 'copying');
    return rows;
  };
  assert.equal(statusOf(begun(), { ...step, run: 2 }), 'restored');
  const other = begun();
  assert.equal(statusOf(other, { ...step, source: 'b' }), 'purging');
  completePurge(other);
  assert.equal(statusOf(other, { ...step, source: 'b' }), 'restored');

  const purged = created();
  purged.run(PURGE);
  completePurge(purged);
  const answers = [begun(), begun(purged)].map((rows) => {
    rows.run({ type: 'expire', context: 'c' }, NOW + 3_600_000);
    completePurge(rows);
    return codeOf(rows.run(put()).reply);
  });
  assert.deepEqual(answers, ['ok', 'context_purged']);
});

test('neither a fork nor a file gets into an unfinished restore', () => {
  const rows = new MemoryRows();
  rows.run(stepOf(lively(), { last: null }));
  const commands: Command[] = [
    { type: 'copy', context: 'c', fromSeq: 1, plan: null, rows: [], isLast: true },
    { type: 'attach', context: 'c', sha: 'a', bytes: 1, piece: 0, content: Uint8Array.of(1) },
  ];
  for (const command of commands) assert.equal(codeOf(rows.run(command).reply), 'context_exists');
});

test('a ttl that is far from its end keeps its start', () => {
  const saved = created({ ttlSeconds: 3 * 86_400 });
  const rows = new MemoryRows();
  rows.run(stepOf(saved), saved.head.updatedAt + 86_400_000);
  assert.equal(rows.head.updatedAt, saved.head.updatedAt);
  assert.notEqual(rows.get('expiring', 'c', ''), undefined);
});

test('an erasure that was under way at the backup goes on', () => {
  const saved = lively();
  saved.run(edit(3, null, { erase: true }));
  const rows = new MemoryRows();
  assert.equal(rows.run(stepOf(saved)).events.at(-1)?.type, 'erasing');
  assert.deepEqual(rows.get('purging', 'c', ''), saved.get('purging', 'c', ''));
});

test('a header that an earlier release cannot read is refused until all nodes are upgraded', () => {
  const saved = lively();
  const { standing: _, ...head } = saved.head;
  const step = stepOf(saved, {}, { ...head, copiedSeq: 2 });
  const rows = new MemoryRows();
  rows.format = FACTS_FORMAT - 1;
  assert.equal(statusOf(rows, step), 'invalid_command');
  rows.format = FACTS_FORMAT;
  assert.equal(statusOf(rows, stepOf(saved)), 'invalid_command');
  assert.equal(statusOf(rows, step), 'restored');
});
