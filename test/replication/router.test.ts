/** Retries and outcomes of a write, on a node that reaches the leader through a scripted network. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { RaftHost } from '../../raft/host.ts';
import { COMMAND_FORMAT, encodeCommand, stampOf } from '../../src/contexts/index.ts';
import { encodeOutcome, type Outcome } from '../../src/replication/proposal-codec.ts';
import { Router, UNANSWERED_MAX } from '../../src/replication/router.ts';
import type { PeerNetwork, RequestFailure } from '../../src/transport/peer-network.ts';

type Attempt = Outcome | RequestFailure | 'silence';

const APPLIED: Outcome = { status: 'applied', reply: 'stored' };
const UNKNOWN = { code: 'timeout', fields: { outcome: 'unknown' } };
const REDIRECT: Outcome = { status: 'not_applied', reason: 'not_leader', leaderNode: 'c' };
const replicas = ['b', 'c'].map((node, i) => ({ id: i + 1, node, phase: 'settled' }));

// The router's timers do not keep a process alive.
const keepAlive = setInterval(() => undefined, 1000);
after(() => clearInterval(keepAlive));

/** Proposes one command, whose attempts end as given. */
function propose(attempts: readonly Attempt[], timeoutMs = 60_000) {
  const asked: string[] = [];
  const request: PeerNetwork['request'] = (node, _kind, _body, _timeoutMs, done) => {
    const attempt = attempts[asked.length] ?? 'silence';
    asked.push(node);
    if (typeof attempt === 'object') done(null, encodeOutcome(attempt));
    else if (attempt !== 'silence') done(attempt, null);
  };
  const host = { leader: () => 0, serves: () => false } as unknown as RaftHost;
  const network = { handle: () => undefined, isUp: () => true, request } as unknown as PeerNetwork;
  const router = new Router(host, network, {
    self: 'a',
    timeoutMs,
    isReadOnly: () => false,
    placement: () => ({ formats: { command: 1 }, groups: [{ replicas }] }),
    now: () => 0,
  });
  return { router, asked, reply: router.propose(0, Uint8Array.of(1), 'normal') };
}

test('a write that cannot commit is sent again', async () => {
  for (const first of [REDIRECT, 'link_down'] as const) {
    const { asked, reply } = propose([first, APPLIED]);
    assert.equal(await reply, 'stored');
    assert.deepEqual(asked, ['b', 'c']);
  }
});

test('a write that may still commit is not sent again, and its outcome is unknown', async () => {
  const deposed: Outcome = { status: 'unknown', reason: 'the leader changed' };
  for (const first of ['lost', 'remote_error', deposed] as const) {
    const { asked, reply } = propose([first, APPLIED]);
    await assert.rejects(reply, UNKNOWN);
    assert.deepEqual(asked, ['b']);
  }
});

test('at its deadline, a write is not_applied only if no attempt is open', async () => {
  await assert.rejects(propose(['silence'], 1).reply, UNKNOWN);
  await assert.rejects(propose([REDIRECT, 'silence'], 1).reply, UNKNOWN);
  await assert.rejects(propose(['link_down', 'link_down'], 1).reply, {
    code: 'raft_unavailable',
    fields: { outcome: 'not_applied' },
  });
});

test('a refusal for load or disk space is final', async () => {
  for (const reason of ['overloaded', 'read_only']) {
    const { reply } = propose([{ ...REDIRECT, reason }, APPLIED]);
    await assert.rejects(reply, { code: reason, fields: { outcome: 'not_applied' } });
  }
});

test('a write pauses after three redirects, or one to the same node, until a leader is known', async () => {
  const back = { ...REDIRECT, leaderNode: 'b' };
  for (const redirects of [[REDIRECT, back, REDIRECT, back], [back]]) {
    const { router, asked, reply } = propose([...redirects, APPLIED]);
    assert.deepEqual([asked.length, router.pending], [redirects.length, 1]);
    router.onLeader(0);
    assert.equal(router.pending, 0);
    await reply;
  }
});

const LEADER = {
  now: 77,
  lags: {} as Record<string, 'disk' | 'link'>,
  leader: 1,
  serves: true,
  isLow: false,
  format: 1,
  screened: null as unknown,
  down: '',
};

/** Node b, whose barriers end when the test says so. */
function onHost(change: Partial<typeof LEADER> = {}) {
  const state = { ...LEADER, ...change };
  const entries: Uint8Array[] = [];
  const barriers: ((index: number) => void)[] = [];
  const host = {
    leader: () => state.leader,
    isLeader: () => state.leader === 1,
    hasAppliedTerm: () => true,
    serves: () => state.serves,
    readIndex: (_group: number, done: (index: number) => void) => barriers.push(done),
    propose: (_group: number, command: Uint8Array, done: (outcome: Outcome) => void) => {
      entries.push(command);
      done(APPLIED);
    },
  };
  const network = { handle: () => undefined, isUp: (node: string) => node !== state.down };
  const all = [
    ...replicas,
    { id: 3, node: 'new', phase: 'changing' },
    { id: 4, node: 'd', phase: 'settled' },
  ];
  const router = new Router(host as never, network as never, {
    self: 'b',
    timeoutMs: 60_000,
    isReadOnly: () => state.isLow,
    placement: () => ({ formats: { command: state.format }, groups: [{ replicas: all }] }),
    lagOf: (node) => state.lags[node] ?? null,
    screen: () => state.screened,
    now: () => state.now,
  });
  const command = new Uint8Array(16).fill(1, 0, 1);
  const write = (urgency: 'normal' | 'essential' = 'normal') => router.propose(0, command, urgency);
  return { state, router, entries, barriers, command, write };
}

test('a leader with a low disk takes only essential writes, and stamps them', async () => {
  const { router, entries, command, write } = onHost({ isLow: true });
  await assert.rejects(write(), { code: 'read_only' });
  assert.deepEqual(
    [await write('essential'), await router.proposeLed(0, command)],
    ['stored', true],
  );
  assert.deepEqual(entries.map(stampOf), [77, 77]);
});

test('a command for the groups led here is false on a follower, or if it is not applied', async () => {
  for (const change of [{ leader: 2 }, { format: 0 }]) {
    const { router, command } = onHost(change);
    assert.equal(await router.proposeLed(0, command), false);
  }
});

test('a write waits for its format, and closing the router ends the wait', async () => {
  const { router, entries, write } = onHost({ format: 0 });
  const reply = write();
  router.close();
  assert.deepEqual([router.pending, entries], [0, []]);
  await assert.rejects(reply, { code: 'raft_unavailable', fields: { outcome: 'not_applied' } });
});

test('a command is answered without the log only by the state after a barrier', async () => {
  const { state, router, entries, barriers, write } = onHost({ screened: 'stale' });
  const reply = write();
  barriers.shift()?.(-1);
  router.onLeader(0);
  state.screened = 'current';
  barriers.shift()?.(0);
  assert.deepEqual([await reply, entries], ['current', []]);
});

test('a command waits for its long trial, and is screened again before the log', async () => {
  const { state, entries, barriers, write } = onHost({ screened: Promise.resolve(null) });
  const refused = write();
  state.screened = 'fenced';
  await nextTurn();
  state.screened = Promise.resolve('current');
  barriers.shift()?.(0);
  assert.deepEqual([await refused, entries], ['current', []]);
  state.screened = Promise.resolve(null);
  const accepted = write();
  assert.equal(entries.length, 0);
  state.screened = null;
  await accepted;
  assert.equal(entries.length, 1);
});

test('a read waits for a barrier that passes, and is false without a replica', async () => {
  const { state, router, barriers } = onHost();
  const read = router.barrier(0);
  barriers.shift()?.(-1);
  assert.equal(router.pending, 1);
  router.onLeader(0);
  barriers.shift()?.(0);
  assert.deepEqual([router.pending, await read], [0, true]);
  state.serves = false;
  const elsewhere = router.barrier(0);
  barriers.shift()?.(-1);
  assert.deepEqual([router.pending, await elsewhere], [0, false]);
  router.close();
  await assert.rejects(router.barrier(0), { code: 'raft_unavailable' });
});

test('pending writes hold at most 256 MiB, and an ended one frees its bytes', async () => {
  const { router } = onHost({ leader: 0 });
  const write = (length: number) => router.propose(0, { length } as Uint8Array, 'normal');
  const [fitting, beyond] = [write(256 * 1024 * 1024), write(1)];
  router.close();
  await assert.rejects(fitting, { code: 'raft_unavailable' });
  await assert.rejects(beyond, { code: 'overloaded' });
  await assert.rejects(write(1), { code: 'raft_unavailable' });
});

test('other hosts are asked in order: linked ones first, and new replicas last', () => {
  assert.deepEqual(onHost().router.hostsOf(0), ['c', 'd', 'new']);
  assert.deepEqual(onHost({ down: 'c' }).router.hostsOf(0), ['d', 'new', 'c']);
});

test('a command that is proposed again leaves the stamp of its earlier entry alone', async () => {
  const { state, entries, write } = onHost();
  await write();
  state.now = 99;
  await write();
  assert.deepEqual(entries.map(stampOf), [77, 99]);
});

test('hosts that lag are asked after the sound ones, of which the leader is the first', () => {
  assert.deepEqual(onHost({ lags: { c: 'link' } }).router.hostsOf(0), ['d', 'new', 'c']);
  assert.deepEqual(onHost({ leader: 4 }).router.hostsOf(0), ['d', 'c', 'new']);
});

test('a node whose disk lags reads elsewhere, as long as a sound host is linked', () => {
  const readsHere = (change: Partial<typeof LEADER>) => onHost(change).router.readsHere(0);
  assert.equal(readsHere({ lags: { b: 'disk' } }), false);
  assert.equal(readsHere({ lags: { b: 'link' } }), true);
  assert.equal(readsHere({ lags: { b: 'disk', c: 'link', new: 'disk' }, down: 'd' }), true);
  assert.equal(readsHere({ serves: false }), false);
});

test('a leader is busy while it owes many answers, not counting those for chunks', async () => {
  const { router, reply } = propose([], 1);
  const send = (count: number, command: Uint8Array) =>
    Array.from({ length: count }, () => router.propose(0, command, 'normal'));
  const chunks = { context: 'c', draft: 'd', offset: 0, lines: Buffer.from('1\n') };
  const add = encodeCommand({ type: 'draft_add', ...chunks }, COMMAND_FORMAT);
  const calls = [reply, ...send(UNANSWERED_MAX.here, add)];
  assert.equal(router.isBusy(0), false);
  calls.push(...send(UNANSWERED_MAX.elsewhere - 1, Uint8Array.of(1)));
  assert.equal(router.isBusy(0), true);
  await Promise.allSettled(calls);
  assert.equal(router.isBusy(0), false);
});
