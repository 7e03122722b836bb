/** The cluster's archive as one node sees it: whether an erasure is complete, and its status. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { NodeReport } from '../../archiver/index.ts';
import { ArchiveControl } from '../../src/jobs/archive-control.ts';
import { ArchivePeers, type ArchivePeersOptions } from '../../src/jobs/archive-peers.ts';
import { RequestKind, type PeerNetwork } from '../../src/transport/index.ts';

type Options = ConstructorParameters<typeof ArchiveControl>[0];

interface Situation {
  /** Null: the archive is off on this node. */
  readonly archive?: { erase(): Promise<boolean> } | null;
  readonly hasRecord?: boolean;
  readonly hasQuorum?: boolean;
}

function isErased({ archive = null, hasRecord = false, hasQuorum = true }: Situation) {
  const record = hasRecord ? { runs: [], confirmed: null } : null;
  const cluster = { catchUp: async () => hasQuorum, record: () => record };
  const peers = { answerWith: () => undefined };
  const options = { self: 'a', archive, cluster, peers } as unknown as Options;
  return new ArchiveControl(options).erase(0, []);
}

test('an erasure is complete only if the archive has erased, or the cluster has none', async () => {
  assert.equal(await isErased({ archive: { erase: async () => true } }), true);
  assert.equal(await isErased({ archive: { erase: async () => false } }), false);
  assert.equal(await isErased({}), true);
  assert.equal(await isErased({ hasRecord: true }), false);
  assert.equal(await isErased({ hasQuorum: false }), false);
});

/** The status at a sound node `a`, whose peer `b` is frozen, or waits for Postgres until it gives up. */
function statusWith(peer: 'frozen' | 'waiting') {
  const soonMs = 2000;
  const unreachable = { verdict: 'unreachable', position: null, state: 'unreachable' };
  const handlers = new Map<number, (request: Uint8Array) => Promise<Uint8Array>>();
  const network = {
    handle: handlers.set.bind(handlers),
    request: async (...[, kind, bytes, timeoutMs, done]: Parameters<PeerNetwork['request']>) => {
      const isShort = timeoutMs <= soonMs;
      const isLate = peer === 'frozen' || (kind === RequestKind.archive && isShort);
      if (!isLate) done(null, (await handlers.get(kind)?.(bytes)) ?? null);
      // A longer time limit never ends here.
      else if (isShort) done(null, null);
    },
  };
  const parts = { network, others: () => ['b'], acked: () => [] };
  const peers = new ArchivePeers(parts as unknown as ArchivePeersOptions);
  const archive = { report: async () => ({ state: 'ok' }) };
  const control = new ArchiveControl({ self: 'a', archive, peers } as unknown as Options);
  peers.answerWith(() => setImmediate(unreachable as NodeReport));
  return control.status();
}

test('the status names a frozen node, and does not wait long for it', async () => {
  assert.deepEqual(await statusWith('frozen'), {
    state: 'ok',
    message: 'the nodes write to it. No answer from b',
    nodes: [
      { node: 'a', state: 'ok' },
      { node: 'b', state: 'unknown' },
    ],
  });
});

test('the status waits for a node that waits for Postgres', async () => {
  assert.equal((await statusWith('waiting')).state, 'unreachable');
});
