/** The founding of a node that hears no other node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { Founding } from '../../src/cluster/founding.ts';
import { PeerKeys, type PeerDialer } from '../../src/transport/channel.ts';
import { openIdentity } from '../../src/transport/identity.ts';
import { SILENT } from '../storage/stores.ts';
import { until } from '../support/processes.ts';

const UNREACHABLE = 'the network is down';
/** Opens no socket. */
const connector: PeerDialer['connector'] = () => (_to, done) => {
  setImmediate(() => done(new Error(UNREACHABLE), null));
};

async function startAlone(clusterSize: number) {
  const stored = new Map<string, Uint8Array>();
  const facts = {
    get: (key: string) => stored.get(key),
    put: async (key: string, value: Uint8Array) => void stored.set(key, value),
  };
  const identity = await openIdentity(facts, 'a');
  const founding = new Founding({
    facts,
    identity,
    self: { name: 'a', storeId: identity.storeId, address: 'a:1' },
    clusterSize,
    founder: null,
    seeds: ['127.0.0.1:1'],
    keys: new PeerKeys(['secret']),
    dialer: { connector } as PeerDialer,
    logger: SILENT,
    admit: () => assert.fail('nobody asks to join'),
    onRolledBack: () => undefined,
    onFounded: () => undefined,
    fatal: assert.ifError,
  });
  await founding.open();
  await until('a failed poll', () => founding.discovery.unanswered().join().includes(UNREACHABLE));
  // With facts in memory, all that follows from a poll takes one turn.
  await turn();
  await founding.close();
  return { state: founding.state, promised: founding.hello().promised };
}

test('a node that hears no other founds only a cluster of one', async () => {
  assert.equal((await startAlone(1)).state, 'founded');
  for (const size of [2, 3])
    assert.deepEqual(await startAlone(size), { state: 'founding', promised: null });
});
