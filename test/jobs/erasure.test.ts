/** When an erasure is complete, with scripted replicas and a scripted archive: docs/retention.md. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import {
  archiveErasure,
  decodeCommand,
  encodeErasures,
  encodeHeader,
  type ArchiveErasure,
  type Command,
  type ContextHeader,
  type ErasedRange,
} from '../../src/contexts/index.ts';
import { Erasure } from '../../src/jobs/erasure.ts';
import type { ErasureQuestion } from '../../src/jobs/replica-cleaner.ts';
import { PeerRequests } from '../../src/transport/index.ts';
import { SILENT } from '../storage/stores.ts';
import { created } from '../support/contexts-fixture.ts';

const { head } = created();
const PURGED = { ...head, status: 'purged', updatedAt: 8 } as const;
const RANGES: readonly ErasedRange[] = [
  { version: 5, fromSeq: 2, endSeq: 4, sinceVersion: 0 },
  { version: 6, fromSeq: 7, endSeq: 7, sinceVersion: 3 },
];
const ERASING = {
  ...head,
  erasing: true,
  archivedSeq: 6,
  archivedVersion: 6,
  warmedAt: 9,
  costKeys: { from: 0, end: 1 },
};
const CONF = { voters: [1], votersOutgoing: [2], learners: [3], learnersNext: [4] };
const NODES = ['voter', 'outgoing', 'learner', 'demoted'];

/** `obstacle`: the one step that does not succeed for now. */
function open(t: TestContext, header: ContextHeader, obstacle = '') {
  const state = { obstacle, ranges: RANGES, headers: new Map([['c', header]]) };
  const erased: ArchiveErasure[] = [];
  const asked = new Set<string>();
  const commands: Command[] = [];
  const index = Promise.withResolvers<void>();
  const rowsLeft = new Set(['message', 'cost']);
  // Of two mocks of one method, the first would stay after the test.
  t.mock.restoreAll();
  t.mock.method(
    PeerRequests.prototype,
    'send',
    async (node: string, { ask, upTo }: ErasureQuestion) => {
      asked.add(`${ask} ${upTo}`);
      if (state.obstacle === `silent ${node}`) throw new Error('no answer');
      return { isTrue: state.obstacle !== `${ask} ${node}` };
    },
  );
  const get = (_group: number, table: string, context: string) => {
    const found = state.headers.get(context);
    if (found === undefined) return undefined;
    if (table === 'header') return encodeHeader(found);
    return table === 'purging' && found.erasing ? encodeErasures(state.ranges) : undefined;
  };
  const keys = async (_group: number, table: string, context: string) =>
    state.headers.get(context)?.status === 'purged' && rowsLeft.delete(table) ? [1] : [];
  const propose = async (_group: number, bytes: Uint8Array, urgency: string) => {
    assert.equal(urgency, 'essential');
    const command = decodeCommand(bytes) ?? assert.fail();
    commands.push(command);
    if (command.type.endsWith('_done')) state.headers.delete(command.context);
  };
  const erase = async (_group: number, steps: ArchiveErasure[]) => {
    if (steps.some(({ kind }) => kind === state.obstacle)) return false;
    erased.push(...steps);
    return true;
  };
  const erasure = new Erasure({
    self: 'self',
    host: { isLeader: () => true, status: () => ({ applied: 10 + commands.length, conf: CONF }) },
    storage: { listed: async () => [...state.headers.keys()], get, keys },
    router: { barrier: async () => state.obstacle !== 'barrier', hasFormat: () => true, propose },
    network: { handle: () => undefined, isUp: () => false },
    nodeOf: (_group: number, id: number) =>
      state.obstacle === `unknown ${id}` ? undefined : NODES[id - 1],
    mayHaveHosted: () => ['voter', 'former'],
    archive: { isInUse: async () => true, erase, cleanIndex: () => index.promise },
    logger: SILENT,
    heldUpMs: 0,
  } as never);
  t.mock.method(erasure.job, 'pause', () => turn(true));
  t.after(() => erasure.close());
  /** The contexts that are still listed after some passes. */
  const listed = async (): Promise<string[]> => {
    if (state.obstacle !== 'index') index.resolve();
    erasure.check(1);
    for (let pass = 0; pass < 5; pass++) await turn();
    return [...state.headers.keys()];
  };
  return { state, erased, asked, commands, listed, job: erasure.job, rowsLeft };
}

for (const [obstacle, reason] of Object.entries({
  barrier: 'raft_unavailable',
  context: 'the archive',
  words: 'the archive',
  index: null,
  'unknown 3': 'a replica on an unknown node',
  'applied voter': 'voter',
  'applied outgoing': 'outgoing',
  'applied learner': 'learner',
  'silent demoted': 'demoted',
  'clean voter': null,
  'clean former': 'former',
})) {
  test(`a purge is not complete before this step: ${obstacle}`, async (t) => {
    const { state, asked, listed, job } = open(t, PURGED, obstacle);
    assert.deepEqual(await listed(), ['c']);
    assert.equal(job.report().error?.reason ?? null, reason && `held up by ${reason}`);
    if (obstacle.startsWith('applied')) assert.deepEqual([...asked], ['applied 11']);
    state.obstacle = '';
    assert.deepEqual([await listed(), job.report().state], [[], 'ok']);
  });
}

test('a purge deletes the rows, then erases the archive and the logs up to the last deletion', async (t) => {
  const { erased, asked, commands, listed } = open(t, PURGED);
  await listed();
  assert.deepEqual(
    commands.map(({ type }) => type),
    ['purge_step', 'purge_done'],
  );
  assert.deepEqual(erased, [
    archiveErasure('context', { context: 'c', incarnation: 8 }),
    archiveErasure('words'),
  ]);
  assert.deepEqual([...asked], ['applied 11', 'clean 11']);
});

test('an erasure of messages reaches images, calls and words, and ends at its newest version', async (t) => {
  const { erased, commands, listed } = open(t, ERASING);
  await listed();
  assert.deepEqual(erased, [
    archiveErasure('images', { context: 'c', upto: 9 }),
    archiveErasure('calls', { context: 'c', upto: 5 }),
    archiveErasure('messages', { context: 'c', from: 2, upto: 3 }),
    archiveErasure('words'),
  ]);
  assert.partialDeepStrictEqual(commands, [{ type: 'erase_done', version: 6 }]);
});

test('the archive keeps the same skeletons of erased messages as the nodes', async (t) => {
  const { state, erased, listed } = open(t, ERASING);
  state.ranges = [
    { version: 5, fromSeq: 2, endSeq: 3, sinceVersion: 3, keeps: 'kind' },
    { version: 6, fromSeq: 3, endSeq: 4, sinceVersion: 3, keeps: 'author' },
  ];
  await listed();
  assert.deepEqual(
    erased.filter(({ kind }) => kind === 'messages'),
    [
      archiveErasure('messages', { context: 'c', from: 2, upto: 2, keeps: 'kind' }),
      archiveErasure('messages', { context: 'c', from: 3, upto: 3, keeps: 'author' }),
    ],
  );
});

test('an erasure waits for a flush that may write the content, unless a purge overtakes it', async (t) => {
  for (const [behind, next] of [
    [{ archivedSeq: 5 }, ERASING],
    [{ archivedVersion: 5 }, PURGED],
  ] as const) {
    const { state, listed } = open(t, { ...ERASING, ...behind });
    assert.deepEqual(await listed(), ['c']);
    state.headers.set('c', next);
    assert.deepEqual(await listed(), []);
  }
});

test('the archive is spared the purge of an unfinished fork, and that of an id in use again', async (t) => {
  const fork = open(t, {
    ...PURGED,
    forkedFrom: { id: 'source', seq: 1, version: 1 },
  });
  await fork.listed();
  assert.deepEqual(fork.erased, [archiveErasure('words')]);
  const reused = open(t, PURGED, 'context');
  await reused.listed();
  reused.state.headers.set('c', head);
  assert.deepEqual(await reused.listed(), []);
});

test('a later purge leaves the archive and the bill while an earlier one waits for a node', async (t) => {
  const { state, erased, listed, rowsLeft } = open(t, PURGED, 'clean former');
  await listed();
  state.headers.set('d', PURGED);
  rowsLeft.add('cost');
  assert.deepEqual(await listed(), ['c', 'd']);
  assert.deepEqual([erased.map(({ context }) => context), rowsLeft.size], [['c', '', 'd'], 0]);
});
