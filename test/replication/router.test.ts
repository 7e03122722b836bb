/** Retries and outcomes of a write, on a node that reaches the leader through a scripted network. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RaftHost } from '../../raft/host.ts';
import { encodeOutcome, type Outcome } from '../../src/replication/proposal-codec.ts';
import { Router } from '../../src/replication/router.ts';
import type { PeerNetwork, RequestFailure } from '../../src/transport/peer-network.ts';

type Attempt = Outcome | RequestFailure | 'silence';

const APPLIED: Outcome = { status: 'applied', reply: 'stored' };
const UNKNOWN = { code: 'timeout', fields: { outcome: 'unknown' } };
const REDIRECT: Outcome = { status: 'not_applied', reason: 'not_leader', leaderNode: 'c' };
const replicas = ['b', 'c'].map((node, i) => ({ id: i + 1, node, phase: 'settled' }));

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
  // The router's timers do not keep a process alive.
  const keepAlive = setInterval(() => undefined, 1000);
  const reply = router.propose(0, Uint8Array.of(1), 'normal');
  return { asked, reply: reply.finally(() => clearInterval(keepAlive)) };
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
