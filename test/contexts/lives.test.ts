/** Work that began in one life of a context, or before an erasure, and arrives after it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  copyCommand,
  encodeConfig,
  hadVersion,
  incarnationOf,
  listCuts,
  metadataTerm,
  versionOfSeq,
  windowAt,
  type Command,
} from '../../src/contexts/index.ts';
import {
  append,
  codeOf,
  compact,
  created,
  finishDraft,
  MemoryRows,
  message,
  policy,
  put,
  TOMBSTONE,
  user,
} from '../support/contexts-fixture.ts';
import { edit, edits } from './models/edits.ts';
import { completePurge, DONE, PURGE, reborn, stepOf } from './models/restores.ts';
import { answered, CachingRows } from './models/windows.ts';
import { ROUNDS } from '../support/seed.ts';

const UNDELETE: Command = { type: 'undelete', context: 'c' };
const SHA = 'a'.repeat(64);
const photo = (tokens = 10) =>
  message('user', [{ type: 'image', image: `AQEB\u0001${SHA}` }], { each: tokens });

/** Saved at version 2, continued to 5, purged at 6, and restored. */
function restored(): MemoryRows {
  const rows = created({}, [user(), user()]);
  const step = stepOf(rows);
  rows.run(append([user(), user(), user()]));
  reborn(rows, step);
  return rows;
}

test('a restored context has its saved version, and then none that the id has had', () => {
  const rows = restored();
  rows.run(put({ tokenBudget: 9000 }));
  assert.equal(rows.head.version, 2);
  assert.equal(codeOf(rows.run(append([user()], { ifVersion: 2 })).reply), 'ok');
  rows.run(append([user()]));
  const versions = Array.from({ length: 11 }, (_, version) => version);
  assert.deepEqual(
    versions.filter((version) => hadVersion(rows, 'c', version)),
    [0, 1, 2, 7, 8, 9],
  );
  assert.deepEqual(
    [1, 2, 3, 4].map((seq) => versionOfSeq(rows, 'c', seq)),
    [1, 2, 8, 9],
  );
  const lastSeqAt = (version: number): unknown => Object(windowAt(rows, 'c', version)).lastSeq;
  assert.deepEqual([2, 4, 7, 8].map(lastSeqAt), [2, undefined, 2, 3]);
});

test('every kind of change skips, also after an undelete or another restore', () => {
  const draft = {
    type: 'draft_open',
    context: 'c',
    draft: 'd',
    ttlSeconds: 9,
    metadataText: Buffer.from('{}'),
    bytesMax: 999,
    openMax: 1,
  } as const;
  const changes: Command[] = [
    edit(1, null, { ifVersion: 2 }),
    compact([user()], { ifVersion: 2 }),
    finishDraft('d', [user()], { ifVersion: 2 }),
    { type: 'clear', context: 'c' },
    TOMBSTONE,
    PURGE,
  ];
  for (const command of changes) {
    const rows = restored();
    rows.run(draft);
    assert.deepEqual([codeOf(rows.run(command).reply), rows.head.version], ['ok', 8], command.type);
  }
  const deleted = created({}, [user()]);
  deleted.run(TOMBSTONE);
  const step = stepOf(deleted);
  for (const command of [UNDELETE, append([user()])]) deleted.run(command);
  reborn(deleted, step);
  // The second restore comes in two steps.
  reborn(deleted, { ...step, run: 2, last: null });
  for (const command of [{ ...step, run: 2, isFirst: false }, UNDELETE, append([user()])])
    deleted.run(command);
  assert.deepEqual([versionOfSeq(deleted, 'c', 1), versionOfSeq(deleted, 'c', 2)], [1, 9]);
});

test('apart from its versions, a context that skips goes on as the saved one does', async () => {
  const property = fc.property(edits, edits, edits, (past, lost, next) => {
    const [saved, rows] = [created(), new CachingRows()];
    for (const command of [put(), ...past]) for (const each of [saved, rows]) each.run(command);
    const step = stepOf(saved);
    for (const command of lost) rows.run(command);
    reborn(rows, step);
    const cuts = (of: MemoryRows) =>
      listCuts(of, 'c', { fromVersion: 0, limit: 999 })?.cuts.map(({ kind, tokensAfter }) => [
        kind,
        tokensAfter,
      ]);
    const shown = (of: MemoryRows) => of.window().elements.map(({ seq, tokens }) => [seq, tokens]);
    for (const command of next) {
      assert.equal(codeOf(rows.run(command).reply), codeOf(saved.run(command).reply));
      assert.deepEqual(shown(rows), shown(saved));
    }
    assert.deepEqual(cuts(rows), cuts(saved));
  });
  await fc.assert(property, { numRuns: 6 * ROUNDS });
});

test('a summary or a fork that read the earlier life is refused', () => {
  const rows = restored();
  const fork = (version: number): string => {
    const source = { rows, id: 'c', header: rows.head, config: rows.config('c') ?? assert.fail() };
    const command = copyCommand(source, {
      to: 'copy',
      atSeq: 2,
      version,
      fromSeq: 2,
      metadata: null,
    });
    return 'ok' in command ? command.code : 'ok';
  };
  assert.deepEqual([fork(2), fork(5)], ['ok', 'conflict']);
  rows.run(append([user(), user(), user()]));
  assert.deepEqual([fork(2), fork(5)], ['ok', 'conflict']);
  assert.equal(codeOf(rows.run(compact([user()], { ifVersion: 5 })).reply), 'conflict');
});

test('the steps of an erasure and of a purge change no later life', () => {
  const rows = restored();
  rows.run(edit(1, null, { erase: true }));
  const ofFirstLife: Command[] = [
    {
      type: 'erase_rows',
      context: 'c',
      incarnation: 0,
      rows: [{ table: 'message', key: 1, value: Uint8Array.of(1) }],
    },
    { type: 'erase_done', context: 'c', incarnation: 0, version: 99 },
  ];
  for (const command of ofFirstLife) assert.deepEqual(rows.run(command).writes, [], command.type);
  rows.run(PURGE, 1_800_000_000_000);
  assert.deepEqual(rows.run({ ...DONE, incarnation: 1_700_000_000_000 }).writes, []);
  assert.equal(codeOf(rows.run({ ...DONE, incarnation: incarnationOf(rows.head) }).reply), 'ok');
});

test('archived messages that were read for the earlier life do not return', () => {
  const rows = restored();
  const incarnation = incarnationOf(rows.head);
  rows.run(put({ policy: policy({ limit: 2, pin: false }) }));
  rows.run(append(Array.from({ length: 6 }, () => user())));
  const ack = { context: 'c', upto: 8, version: rows.head.version, configRevision: 1, incarnation };
  rows.run({ type: 'ack_archived', context: 'c', acks: [ack], tailKeep: 1 });
  const { reply } = rows.run(edit(1, user(3)));
  assert.ok(!reply.ok && reply.code === 'rows_needed' && reply.incarnation === incarnation);
  const messages = [{ seq: 1, row: created({}, [user()]).get('message', 'c', 1) ?? assert.fail() }];
  const late = { type: 'restore_messages', context: 'c', messages, erasedVersion: 0 } as const;
  assert.deepEqual(rows.run({ ...late, incarnation: 0 }).writes, []);
  assert.notDeepEqual(rows.run({ ...late, incarnation }).writes, []);
});

test('a late repetition of a restore does not undo the next purge', () => {
  const rows = new MemoryRows();
  const step = stepOf(created({}, [user()]));
  rows.run(step);
  reborn(rows, step);
  assert.equal(rows.head.status, 'purged');
});

test('an erasure ends the claim of a summary that may tell the erased message', () => {
  const token = new Uint8Array(16);
  for (const [erasure, code] of [
    [append([user()]), 'ok'],
    [edit(1, null, { erase: true }), 'claim_lost'],
    [{ type: 'clear', context: 'c' }, 'claim_lost'],
  ] as const) {
    const rows = created({}, [user(), user()]);
    rows.run({ type: 'claim', context: 'c', ttlSeconds: 60, token });
    rows.run(erasure);
    assert.equal(codeOf(rows.run({ ...compact([user()]), claim: token } as Command).reply), code);
  }
});

test('a repeated clear names the version before the skipped ones, and waits only for its own erasure', () => {
  const rows = restored();
  const clear = (ifVersion: number) => rows.run({ type: 'clear', context: 'c', ifVersion }).reply;
  const progress = (complete: boolean) => ({ ok: true, type: 'purge', complete });
  assert.deepEqual([clear(2), clear(2), rows.head.version], [progress(false), progress(false), 8]);
  rows.run({ type: 'erase_done', context: 'c', version: 8 });
  rows.run(append([user(), user()]));
  rows.run(edit(3, null, { erase: true }));
  const { head } = rows;
  assert.deepEqual([clear(2), codeOf(clear(7)), head.erasing], [progress(true), 'conflict', true]);
  assert.deepEqual(rows.head, head);
});

test('a file is refused if an erasure came after its write was judged', () => {
  const rows = created({}, [user(), user()]);
  const { reply } = rows.run(append([photo()]));
  assert.ok(!reply.ok && reply.code === 'attachment_missing');
  const { incarnation, erasedVersion } = reply;
  rows.run(edit(1, null, { erase: true }));
  const piece = { sha: SHA, bytes: 1, piece: 0, content: Uint8Array.of(1) };
  assert.deepEqual(
    rows.run({ type: 'attach', context: 'c', ...piece, incarnation, erasedVersion }).writes,
    [],
  );
});

test('a write that is refused after its cut leaves nothing in the cache', () => {
  const [plain, cached] = [new MemoryRows(), new CachingRows()];
  const commands = [
    put({ tokenBudget: 100, policy: policy({ pin: false }) }),
    append([user(30), user(30)]),
    append([photo(20)]),
    append([user(5)]),
    append([user(10)]),
  ];
  for (const command of commands) for (const rows of [plain, cached]) rows.run(command);
  assert.deepEqual(
    [cached.head, answered(cached.window())],
    [plain.head, answered(plain.window())],
  );
});

test('an unfinished restore or fork is in the index of metadata until it ends', () => {
  const saved = created({ metadataText: Buffer.from('{"user_id":"u"}') }, [user()]);
  const config = saved.config('c') ?? assert.fail();
  const first = { ...stepOf(saved), last: null, config: encodeConfig(config) };
  const fork = copyCommand(
    { rows: saved, id: 'c', header: saved.head, config },
    { to: 'c', atSeq: null, version: null, fromSeq: 1, metadata: null },
  );
  const termOf = (rows: MemoryRows) => rows.get('metadata', metadataTerm('user_id', 'u') ?? '', '');
  for (const command of [first, { ...fork, isLast: false } as Command]) {
    const rows = new MemoryRows();
    rows.run(command);
    assert.deepEqual(termOf(rows), termOf(saved));
    rows.run(PURGE);
    completePurge(rows);
    assert.equal(termOf(rows), undefined);
  }
  const rows = new MemoryRows();
  for (const step of [first, first, stepOf(saved)]) rows.run(step);
  assert.deepEqual(termOf(rows), termOf(saved));
});

test('a retry whose first attempt came before the restore is refused, however late it is stamped', () => {
  const rows = restored();
  const restoredAt = incarnationOf(rows.head);
  const retry = (firstSentAt: number) =>
    codeOf(rows.run({ ...append([user()]), firstSentAt }, restoredAt + 60_000).reply);
  assert.deepEqual([retry(restoredAt - 2), retry(restoredAt + 1)], ['retry_erased', 'ok']);
});
