/** Readiness over real hosts: it comes when every replica has caught up, stays when others stop, goes when the node is cut off. */
import assert from 'node:assert/strict';
import { afterEach, describe, it } from 'node:test';
import { LagJudge } from '../../src/cluster/lag.ts';
import { LeaderTransfers } from '../../src/cluster/leader-transfers.ts';
import { TopologyView } from '../../src/cluster/topology-view.ts';
import { TOPOLOGY_GROUP } from '../../src/base/constants.ts';
import { SILENT } from '../storage/stores.ts';
import { GROUP, Mesh, type MeshNode, until } from '../support/mesh.ts';

describe('readiness', () => {
  let mesh: Mesh;
  afterEach(() => mesh.close());

  it('waits for a leader in every group, names those without, and then stays', async () => {
    mesh = await Mesh.start(3, { groups: [GROUP, GROUP + 1, TOPOLOGY_GROUP] });
    const [first, second] = [...mesh.nodes.values()];
    assert.ok(first && second);
    assert.deepEqual(first.health.ready().reason, 'the groups are being opened');
    first.health.open();
    await until('it to be ready', () => first.health.ready().ready);
    mesh.cut(second.name);
    for (const node of [first, second])
      node.host.peerDown(node === first ? second.name : first.name);
    second.health.open();
    const { ready, status, reason } = second.health.ready();
    assert.deepEqual([ready, status], [false, 'starting']);
    assert.match(
      reason ?? '',
      new RegExp(
        `^3 groups have no leader or are catching up \\(${GROUP}, ${GROUP + 1}, ${TOPOLOGY_GROUP}\\)$`,
      ),
    );
    mesh.heal();
    await until('the second to be ready', () => second.health.ready().ready);
  });

  it('asks a silent leader once, not once for every look', async () => {
    mesh = await Mesh.start(3, { groups: [GROUP, TOPOLOGY_GROUP] });
    const node = mesh.node('node-1');
    const questions: ((index: number) => void)[] = [];
    const { host } = node;
    const readIndex = host.readIndex.bind(host);
    let looks = 0;
    host.readIndex = (_group, done) => void questions.push(done);
    // Counts the looks: every one asks for the links.
    const up = node.network.up.bind(node.network);
    node.network.up = () => (looks++, up());
    node.health.open();
    await until('some looks', () => looks > 10);
    assert.equal(questions.length, 2);
    host.readIndex = readIndex;
    for (const answer of questions) answer(-1);
    await until('it to be ready', () => node.health.ready().ready);
  });

  it('goes when most members are silent, and comes back with them', async () => {
    mesh = await Mesh.start(3, { groups: [TOPOLOGY_GROUP] });
    const [first] = [...mesh.nodes.values()];
    assert.ok(first);
    first.health.open();
    await until('it to be ready', () => first.health.ready().ready);
    mesh.cut(first.name);
    await until('it to notice', () => first.health.ready().status === 'cut_off', 30_000);
    mesh.heal();
    await until('it to be back', () => first.health.ready().ready);
    first.health.stop('draining', 'the node is stopping');
    assert.equal(first.health.ready().status, 'draining');
  });
});

describe('leader transfers', () => {
  let mesh: Mesh;
  const running = new Map<MeshNode, { transfers: LeaderTransfers; timer: NodeJS.Timeout }>();
  afterEach(async () => {
    for (const { timer } of running.values()) clearInterval(timer);
    running.clear();
    await mesh.close();
  });

  const start = (node: MeshNode): void => {
    const view = new TopologyView(node.name);
    view.update(mesh.topology);
    const transfers = new LeaderTransfers({
      self: node.name,
      host: node.host,
      network: node.network,
      view,
      isReached: () => true,
      judge: new LagJudge({
        now: () => performance.now(),
        isStarting: () => false,
        logger: SILENT,
      }),
      standingOf: () => undefined,
      logger: SILENT,
      now: () => performance.now(),
    });
    running.set(node, { transfers, timer: setInterval(() => transfers.round(mesh.topology), 250) });
  };
  const groups = [0, 1, 2, 3, 4, 5, 6, 7];
  const ledBy = (node: MeshNode): number[] => groups.filter((group) => node.host.isLeader(group));
  const isSpread = (): boolean =>
    groups.every((group) =>
      mesh.running(mesh.topology.groups[group]?.preferred ?? '')?.host.isLeader(group),
    );

  it('moves leaders to where they are wanted, and not back to a node that just handed them over', async () => {
    mesh = await Mesh.start(3, { groups });
    for (const node of mesh.nodes.values()) start(node);
    await until('leaders to be where they are preferred', isSpread, 40_000);
    const leaving = mesh.node('node-2');
    const stopping = running.get(leaving);
    assert.ok(ledBy(leaving).length > 0 && stopping !== undefined);
    await until('it to lead nothing', () => stopping.transfers.handOver() === 0);
    // Its link stays up while it finishes its requests: several rounds of the others.
    for (let look = 0; look < 60; look++) {
      await new Promise((resolve) => setTimeout(resolve, 50));
      assert.deepEqual(ledBy(leaving), [], `after ${look * 50} ms`);
    }
  });

  it('gives a node that was away its leaderships back', async () => {
    mesh = await Mesh.start(3, { groups });
    for (const node of mesh.nodes.values()) start(node);
    await until('leaders to be where they are preferred', isSpread, 40_000);
    clearInterval(running.get(mesh.node('node-2'))?.timer);
    await mesh.stop('node-2');
    for (const group of groups) await mesh.leader(group);
    // Long enough for the others to have looked once.
    await until(
      'a look',
      async () => (await new Promise((resolve) => setTimeout(resolve, 600)), true),
    );
    start(await mesh.open('node-2'));
    await until('leaders to be where they are preferred', isSpread, 40_000);
  });
});
