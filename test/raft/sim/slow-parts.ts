/**
 * A phase of a run in which the disks or links of one node or of all are slow. It checks progress:
 * with a connected majority, every group gets a leader and commits. Leaders leave a node that is
 * slower than the others, and no node lags among equally slow ones.
 */
import type { GroupId } from '../../../raft/types.ts';
import type { Chance } from './clock.ts';
import { expect } from './history.ts';
import type { SimNode, World } from './node.ts';
import { leaderOf } from './steward.ts';

export interface Slowness {
  readonly part: 'disk' | 'link';
  readonly of: 'one' | 'all';
  /** Of a sync, or of a round trip. */
  readonly ms: number;
  /** A sound node then crashes, and every group has a leader again within this time. Null: none does. */
  readonly failoverMs: number | null;
}

interface Cluster {
  readonly world: World;
  readonly groups: readonly GroupId[];
  /** One try at some node. */
  propose(group: GroupId, acked: () => void): void;
  crash(node: SimNode): void;
  /** Lets some time pass under a light load. */
  tick(): void;
}

/** Leaders have left a lagging node by then. */
const MOVE_MS = 20_000;
/** Earlier faults have left the samples by then. */
const FORGET_MS = 10_000;
const COMMIT_MS = 30_000;
const RETRY_MS = 200;

export function anySlowness(chance: Chance): Slowness {
  const part = chance.yes(0.6) ? 'disk' : 'link';
  return {
    part,
    of: chance.yes(0.5) ? 'one' : 'all',
    ms: chance.int(100, part === 'disk' ? 1500 : 400),
    failoverMs: chance.yes(0.5) ? 45_000 : null,
  };
}

export function runSlowness(slowness: Slowness, cluster: Cluster): void {
  const { chance, clock, network } = cluster.world;
  const nodes = [...cluster.world.nodes.values()];
  const leaders = (): (SimNode | undefined)[] =>
    cluster.world.groups.map((group) => leaderOf(cluster.world, group)?.node);
  const lagging = (): SimNode[] =>
    nodes.filter((node) => node.life?.lag.judge.lag?.state === 'lagging');
  const runFor = (ms: number, check = (): void => {}): void => {
    for (const until = clock.now + ms; clock.now < until; check()) cluster.tick();
  };
  runFor(FORGET_MS);

  const one = slowness.of === 'one' ? (chance.pick(leaders()) ?? nodes[0]) : undefined;
  if (slowness.part === 'disk') {
    for (const node of one === undefined ? nodes : [one]) node.syncMs = slowness.ms;
  } else {
    network.latencyMs = slowness.ms / 2;
    network.distant = one?.id ?? null;
  }

  runFor(MOVE_MS, () => {
    const wronged = lagging().find((node) => node !== one);
    expect(wronged === undefined, `${wronged?.id} lags, although no node is faster`);
  });
  expect(one === undefined || !leaders().includes(one), `the slow node ${one?.id} still leads`);
  commitEverywhere(cluster);

  const sound = leaders().filter((node) => node !== one);
  const lost = chance.pick(sound);
  if (slowness.failoverMs !== null && lost !== undefined) {
    cluster.crash(lost);
    waitFor(cluster, 'every group has a leader', slowness.failoverMs, () =>
      leaders().every((node) => node !== undefined),
    );
    commitEverywhere(cluster);
  }

  for (const node of nodes) node.syncMs = 0;
  network.latencyMs = 0;
  network.distant = null;
}

function commitEverywhere(cluster: Cluster): void {
  const { clock } = cluster.world;
  const open = new Set(cluster.groups);
  let dueAt = 0;
  waitFor(cluster, 'every group commits', COMMIT_MS, () => {
    if (clock.now >= dueAt) {
      dueAt = clock.now + RETRY_MS;
      for (const group of open) cluster.propose(group, () => open.delete(group));
    }
    return open.size === 0;
  });
}

function waitFor(cluster: Cluster, what: string, ms: number, holds: () => boolean): void {
  const until = cluster.world.clock.now + ms;
  while (!holds()) {
    expect(cluster.world.clock.now < until, `not within ${ms} ms: ${what}`);
    cluster.tick();
  }
}
