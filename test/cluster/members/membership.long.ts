/**
 * Membership changes under load: nodes join, die, return with an empty disk, are drained and removed. No acknowledged
 * message is lost or repeated.
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { MOVES_MAX } from '../../../src/cluster/replica-planner.ts';
import {
  call,
  ClusterProcesses,
  type ClusterView,
  type NodeProcess,
  until,
} from '../../support/processes.ts';
import { assertNothingLost, createContexts, Writers } from '../../support/retrying.ts';

const DEAD_AFTER_MS = 1500;
const SETTLE_MS = 120_000;

describe('membership', () => {
  let cluster: ClusterProcesses;
  let writers: Writers;
  /** All nodes by name, running or not. */
  const nodes = new Map<string, NodeProcess>();
  const node = (name: string): NodeProcess => nodes.get(name) ?? assert.fail(name);
  const view = async (name: string): Promise<ClusterView> =>
    (await call(`${node(name).url}/v1/cluster`)).json as unknown as ClusterView;
  const stateOf = (seen: ClusterView, name: string): ClusterView['nodes'][number] =>
    seen.nodes.find(({ id }) => id === name) ?? assert.fail(`${name} is not in the table`);

  before(async () => {
    cluster = await ClusterProcesses.start(3, {
      FASTPACA_CLUSTER_SECRET: 'the-secret-of-the-test',
      FASTPACA_NODE_DEAD_AFTER_MS: String(DEAD_AFTER_MS),
      FASTPACA_REQUEST_TIMEOUT_MS: '3000',
    });
    for (const each of cluster.nodes) nodes.set(each.name, each);
    writers = new Writers(
      cluster.nodes.map(({ url }) => url),
      await createContexts(cluster.node(0).url, 'moving', 12),
      500,
    );
  });
  after(async () => {
    await writers.stop().catch(() => undefined);
    await cluster.stop();
  });

  /** Resolves when every context has taken one more message than now: none of their groups is without a quorum. */
  async function advances(): Promise<void> {
    const before = new Map([...writers.acked].map(([id, acked]) => [id, acked.length]));
    await until('every context to be appended to', () =>
      [...writers.acked].every(([id, acked]) => acked.length > (before.get(id) ?? 0)),
    );
  }

  async function add(name: string): Promise<void> {
    const fresh = await cluster.add(name);
    nodes.set(name, fresh);
    await fresh.startReady();
  }

  /** Waits until nothing moves any more and `holds`, as seen from `from`; then leaders are even among `active`. */
  async function settled(
    what: string,
    from: string,
    active: readonly string[],
    holds: (seen: ClusterView) => boolean,
  ): Promise<ClusterView> {
    let seen = await view(from);
    await until(
      what,
      async () => {
        // The answer is large, and moves take many seconds.
        await delay(500);
        seen = await view(from);
        const leaders = active.map((name) => stateOf(seen, name).leaders);
        return (
          seen.moves.length === 0 &&
          seen.damaged.length === 0 &&
          holds(seen) &&
          Math.max(...leaders) - Math.min(...leaders) <= 2 &&
          leaders.reduce((sum, count) => sum + count, 0) === 257
        );
      },
      SETTLE_MS,
    ).catch((error: unknown) =>
      assert.fail(`${String(error)}: ${JSON.stringify({ ...seen, groups: [] })}`),
    );
    await advances();
    for (const { id, replicas } of seen.groups)
      if (id !== 256) assert.equal(new Set(replicas).size, 3, `group ${id} has three replicas`);
    return seen;
  }

  test('two nodes join through a seed and get their share of replicas and leaders', async () => {
    await Promise.all([add('node-4'), add('node-5')]);
    await settled(
      'the groups to spread',
      'node-5',
      ['node-1', 'node-2', 'node-3', 'node-4', 'node-5'],
      (seen) => seen.nodes.every(({ groups }) => groups > 120 && groups < 190),
    );
  });

  test('a data directory cannot take the name of a running node', async () => {
    const twin = await cluster.add('node-4', join(cluster.dir, 'twin'));
    twin.start();
    try {
      await until('the twin to be told', async () =>
        /up with another data directory|more than one node is named/.test(
          (await twin.readiness()).text,
        ),
      );
    } finally {
      await twin.kill('SIGKILL');
    }
  });

  test('a dead coordinator is replaced, and the next node coordinates', async () => {
    await node('node-1').kill('SIGKILL');
    await advances();
    const seen = await settled(
      'node-1 to be replaced',
      'node-3',
      ['node-2', 'node-3', 'node-4', 'node-5'],
      (seen) => stateOf(seen, 'node-1').groups === 1,
    );
    assert.equal(stateOf(seen, 'node-1').state, 'unreachable');
  });

  test('it returns with an empty disk under the same name and is rebuilt', async () => {
    await rm(node('node-1').dir, { recursive: true, force: true });
    node('node-1').start();
    await node('node-1').ready();
    await settled(
      'node-1 to have its share',
      'node-1',
      ['node-1', 'node-2', 'node-3', 'node-4', 'node-5'],
      (seen) => stateOf(seen, 'node-1').groups > 120,
    );
  });

  test('drained nodes host nothing and can be removed', async () => {
    const early = await call(`${node('node-2').url}/v1/cluster/nodes/node-5`, 'DELETE');
    assert.deepEqual([early.status, early.json['error']], [409, 'conflict'], early.text);
    for (const name of ['node-5', 'node-4']) {
      const answer = await call(`${node('node-2').url}/v1/cluster/nodes/${name}/drain`, 'POST');
      assert.equal(answer.status, 202, answer.text);
    }
    const three = ['node-1', 'node-2', 'node-3'];
    await settled('both to be drained', 'node-2', three, (seen) =>
      ['node-4', 'node-5'].every((name) => stateOf(seen, name).state === 'drained'),
    );
    for (const name of ['node-4', 'node-5']) {
      assert.equal(
        (await call(`${node('node-2').url}/v1/cluster/nodes/${name}`, 'DELETE')).status,
        200,
      );
      await until(`${name} to say that it is out`, async () =>
        /removed from the cluster/.test((await node(name).readiness()).text),
      );
      await node(name).kill('SIGTERM');
    }
    await settled(
      'the table to be three again',
      'node-1',
      three,
      (seen) => seen.nodes.length === 3,
    );
    const refused = await call(`${node('node-2').url}/v1/cluster/nodes/node-3/drain`, 'POST');
    assert.deepEqual(
      [refused.status, refused.json['error']],
      [409, 'would_lose_quorum'],
      refused.text,
    );
  });

  test('a node that starts on the directory of a removed member joins as a new one', async () => {
    node('node-5').start();
    await node('node-5').ready();
    // The first test waits for a whole share. Here the next one interrupts the moves.
    await until('replicas to move to node-5', async () => {
      const { state, groups } = stateOf(await view('node-5'), 'node-5');
      return state === 'active' && groups > 2 * MOVES_MAX;
    });
    await advances();
    assert.equal(existsSync(join(node('node-5').dir, 'db.set-aside')), false);
  });

  test('of a member that only stopped, the cluster says what is left to do; once removed, it returns as a new one', async () => {
    await node('node-5').kill('SIGTERM');
    await until('the advice', async () =>
      (await view('node-1')).waiting.some((line) =>
        line.endsWith('fastpaca cluster remove node-5'),
      ),
    );
    assert.equal(
      (await call(`${node('node-1').url}/v1/cluster/nodes/node-5`, 'DELETE')).status,
      200,
    );
    const seen = await settled(
      'the table to be three again',
      'node-1',
      ['node-1', 'node-2', 'node-3'],
      ({ nodes }) => nodes.length === 3,
    );
    assert.deepEqual(seen.waiting, []);
    node('node-5').start();
    await node('node-5').ready();
    assert.equal(existsSync(join(node('node-5').dir, 'db.set-aside')), true);
  });

  test('every acknowledged message is stored once and in order', async () => {
    await writers.stop();
    assert.deepEqual([writers.totals().failures, writers.staleReads], [[], []]);
    for (const { url } of cluster.nodes) await assertNothingLost(writers, url);
  });
});
