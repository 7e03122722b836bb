/** Which archived messages leave the nodes, on the header of 1000 messages with the last 10 in its window. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ArchiveAck, ContextHeader } from '../../src/contexts/records/index.ts';
import {
  acknowledged,
  hasTrimmable,
  isPending,
  isTrimmed,
  trimmedBy,
  trimmedRanges,
  unarchivedHeader,
} from '../../src/contexts/records/archive/archive-marks.ts';
import { append, created, policy, user } from '../support/contexts-fixture.ts';
import { apply } from '../../src/contexts/index.ts';

type Change = { readonly [Field in keyof ContextHeader]?: unknown };

const { head } = created();
const NOW = head.updatedAt + 1_000_000;
const ARCHIVED = { archivedSeq: 1000, archivedVersion: 9, archivedRevision: 2 };
const ACK: ArchiveAck = { context: 'c', upto: 1000, version: 9, configRevision: 2 };
const headerWith = (change: Change = {}) =>
  ({
    ...head,
    lastSeq: 1000,
    version: 9,
    configRevision: 2,
    trimmedSeq: 980,
    window: { ...head.window, firstSeq: 991 },
    ...change,
  }) as ContextHeader;

function ack(change: Change, acks = [ACK], tailKeep = 0) {
  const header = headerWith(change);
  const rows = { header: () => header, get: () => undefined };
  const { writes, reply } = apply(rows as never, NOW, {
    type: 'ack_archived',
    context: 'c',
    acks,
    tailKeep,
  });
  const trimmed = writes.filter(({ table }) => table === 'message').map(({ key }) => key);
  return { reply, trimmed, isListed: writes.some(({ table }) => table === 'unarchived') };
}

test('a context is pending while the archive lacks a message, a version or a setting', () => {
  const pending = (change: Change) => isPending(headerWith({ ...ARCHIVED, ...change }));
  const lacking = [{ archivedSeq: 999 }, { archivedVersion: 8 }, { archivedRevision: 1 }];
  assert.deepEqual(lacking.map(pending), [true, true, true]);
  assert.deepEqual([{}, { archivedSeq: 0, status: 'copying' }].map(pending), [false, false]);
});

test('marks never fall, and never pass the context', () => {
  const marks = (upto: number, version: number, configRevision: number) => {
    const before = headerWith({ archivedSeq: 5, archivedVersion: 5, archivedRevision: 1 });
    const after = acknowledged(before, { context: 'c', upto, version, configRevision }, NOW);
    return [after.archivedSeq, after.archivedVersion, after.archivedRevision];
  };
  assert.deepEqual(marks(2000, 0, 0), [1000, 5, 1]);
  assert.deepEqual(marks(0, 20, 0), [5, 9, 1]);
  assert.deepEqual(marks(0, 0, 20), [5, 5, 2]);
});

test('trimming stops at the archived mark, the tail, the window and an unarchived edit', () => {
  const newest = (...given: Parameters<typeof ack>) => ack(...given).trimmed.at(-1);
  assert.equal(newest({}), 990);
  assert.equal(hasTrimmable(headerWith({ ...ARCHIVED, trimmedSeq: 990 }), 0), false);
  assert.equal(newest({}, [{ ...ACK, upto: 985 }]), 985);
  assert.equal(newest({}, [ACK], 17), 983);
  assert.equal(newest({ editedVersion: 9 }), 990);
  assert.equal(newest({ editedVersion: 9 }, [{ ...ACK, version: 8 }]), undefined);
});

test('an ack spares a cold context, a purged one and another life of the id', () => {
  for (const change of [{ cold: {} }, { status: 'purged' }, { restored: { incarnation: 7 } }])
    assert.deepEqual(ack(change).trimmed, [], JSON.stringify(change));
  assert.equal(hasTrimmable(headerWith({ ...ARCHIVED, cold: {} }), 0), false);
});

test('a command trims 512 messages of all its contexts, and the rest stays listed', () => {
  const { trimmed, isListed } = ack({ trimmedSeq: 600 }, [ACK, { ...ACK, context: 'd' }]);
  assert.deepEqual([trimmed.length, isListed, ack({}).isListed], [512, true, false]);
  assert.equal(ack({ trimmedSeq: 0, untrimmed: [] }).trimmed.length, 512);
  assert.equal(ack({ trimmedSeq: 600, untrimmed: [1, 401] }).trimmed.length, 512);
  const estimate = (trimmedSeq: number, upto: number) =>
    trimmedBy(() => headerWith({ ...ARCHIVED, trimmedSeq }), [{ ...ACK, upto }], 0);
  assert.deepEqual([estimate(0, 1000), estimate(980, 985), estimate(980, 5)], [512, 5, 0]);
});

test('a command has 1 to 1000 acks', () => {
  const isTaken = (length: number) =>
    ack(
      {},
      Array.from({ length }, () => ACK),
    ).reply.ok;
  assert.deepEqual([0, 1000, 1001].map(isTaken), [false, true, false]);
});

test('restored messages leave after a minute, if the archive has them as they are', () => {
  const trimmed = (change: Change, upto = 1000) =>
    ack({ trimmedSeq: 990, untrimmed: [3, 5], ...change }, [{ ...ACK, upto, version: 8 }]).trimmed;
  assert.deepEqual(trimmed({ restoredAt: NOW - 60_000 }), [3, 4]);
  assert.deepEqual(trimmed({}, 3), [3]);
  for (const change of [
    { restoredAt: NOW - 59_999 },
    { editedVersion: 9 },
    { lost: { seqs: [1, 2] } },
  ])
    assert.deepEqual(trimmed(change), [], JSON.stringify(change));
  assert.equal(
    hasTrimmable(headerWith({ ...ARCHIVED, trimmedSeq: 990, untrimmed: [3, 5] }), 0),
    true,
  );
});

test('the minute of a restored message begins with its return', () => {
  const rows = created({ policy: policy({ limit: 2, pin: false }) }, [user()]);
  const row = rows.get('message', 'c', 1) ?? assert.fail();
  rows.run(append(Array.from({ length: 6 }, () => user())));
  const acks = [{ ...ACK, upto: 7, version: rows.head.version }];
  const staysAt = (stampMs: number): boolean => {
    rows.run({ type: 'ack_archived', context: 'c', acks, tailKeep: 1 }, stampMs);
    return rows.get('message', 'c', 1) !== undefined;
  };
  assert.equal(staysAt(NOW), false);
  const messages = [{ seq: 1, row }];
  rows.run({ type: 'restore_messages', context: 'c', messages, erasedVersion: 0 }, NOW);
  assert.deepEqual([NOW + 59_999, NOW + 60_000].map(staysAt), [true, false]);
});

test('only the archive has the messages up to the trimmed mark, but for those that stayed', () => {
  const header = { trimmedSeq: 4, untrimmed: [2, 3] };
  assert.deepEqual(
    [1, 2, 3, 4, 5].filter((seq) => isTrimmed(header, seq)),
    [1, 3, 4],
  );
  assert.deepEqual(trimmedRanges(header), [1, 2, 3, 5]);
});

test('without its archive a context has no marks, and only lost messages stay trimmed', () => {
  const before = { ...ARCHIVED, cold: {}, callMarks: { reportedAt: 1, archivedKey: 4 } };
  const after = unarchivedHeader(headerWith(before));
  const marks = { archivedSeq: 0, archivedVersion: 0, archivedRevision: -1, trimmedSeq: 0 };
  assert.partialDeepStrictEqual(after, { ...marks, callMarks: { archivedKey: 0 } });
  assert.equal(after.cold, undefined);
  const withLoss = unarchivedHeader(headerWith({ lost: { seqs: [3, 5] } }));
  assert.deepEqual([withLoss.archivedSeq, trimmedRanges(withLoss)], [4, [3, 5]]);
});
