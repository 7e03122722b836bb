/** Where node a moves the leadership of a group that it shares with b and c. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RaftHost } from '../../raft/host.ts';
import { Fitness, type Standing } from '../../src/cluster/lag.ts';
import { LeaderTransfers } from '../../src/cluster/leader-transfers.ts';
import type { Topology } from '../../src/cluster/topology.ts';

const NODES = ['a', 'b', 'c'];
const LAGGING: Standing = { slow: false, lag: { state: 'lagging', cause: 'link' } };
const HANGING: Standing = {
  slow: true,
  lag: { state: 'lagging', cause: 'disk' },
  delays: { disk: 5000, cpu: 0, link: 1 },
};
const RECOVERING: Standing = { slow: false, lag: { state: 'recovering', cause: 'link' } };

interface Scene {
  readonly own?: Fitness;
  readonly peers?: Readonly<Record<string, Standing | 'down' | 'unreached'>>;
  readonly preferred?: string;
  readonly draining?: string;
  readonly isStopping?: boolean;
}

/** The node that gets the group; undefined if it stays. */
function targetOf({
  own = Fitness.sound,
  peers = {},
  preferred = 'a',
  draining,
  isStopping,
}: Scene) {
  let target: string | undefined;
  const progress = [2, 3].map((replica) => ({ replica, match: 9, active: true, learner: false }));
  const host = {
    groups: () => [0],
    isLeader: () => true,
    term: () => 1,
    status: () => ({ role: 'leader', term: 1, commit: 9, progress, conf: { voters: [1, 2, 3] } }),
    transferLeadership: (_group: number, to: number) => Boolean((target = NODES[to - 1])),
  };
  const transfers = new LeaderTransfers({
    self: 'a',
    host: host as unknown as RaftHost,
    network: { isUp: (node) => peers[node] !== 'down' },
    view: { node: (_group, replica) => NODES[replica - 1] },
    isReached: (node) => (node === 'a' ? own !== Fitness.unreached : peers[node] !== 'unreached'),
    judge: { round: () => undefined, fitness: own },
    standingOf: (node) => (typeof peers[node] === 'object' ? peers[node] : undefined),
    logger: { debug: () => undefined },
    now: () => 0,
  });
  const replicas = NODES.map((node, i) => ({ id: i + 1, node, phase: 'settled' }));
  const table = {
    nodes: NODES.map((name) => ({ name, state: name === draining ? 'draining' : 'active' })),
    groups: [{ replicas, preferred }],
  };
  if (isStopping) transfers.handOver();
  else for (let round = 0; round < 10; round++) transfers.round(table as unknown as Topology);
  return target;
}

test('a lagging node hands over to the fittest peer', () => {
  const own = Fitness.lagging;
  assert.equal(targetOf({ own }), 'b');
  assert.equal(targetOf({ own, peers: { b: RECOVERING } }), 'c');
  assert.equal(targetOf({ own, peers: { b: RECOVERING, c: RECOVERING } }), 'b');
  assert.equal(targetOf({ own: Fitness.doubtful }), undefined);
});

test('a lagging node keeps a group whose majority needs it', () => {
  for (const own of [Fitness.lagging, Fitness.hanging]) {
    assert.equal(targetOf({ own, peers: { b: 'down' } }), undefined);
  }
});

test('a node whose disk hangs hands over beside lagging peers, and even to one', () => {
  const own = Fitness.hanging;
  assert.equal(targetOf({ own, peers: { b: LAGGING } }), 'c');
  assert.equal(targetOf({ own, peers: { b: HANGING, c: LAGGING } }), 'c');
  assert.equal(targetOf({ own, peers: { b: HANGING, c: HANGING } }), undefined);
  assert.equal(targetOf({ own: Fitness.lagging, peers: { b: LAGGING, c: LAGGING } }), undefined);
});

test('a draining node loses its leaders although their preferred node lags, and gets no others', () => {
  assert.equal(targetOf({ draining: 'a', preferred: 'c' }), 'c');
  assert.equal(targetOf({ draining: 'a', preferred: 'b', peers: { b: LAGGING } }), 'c');
  assert.equal(targetOf({ draining: 'b', own: Fitness.lagging }), 'c');
});

test('a lagging node is better than one that stops, or that some members do not reach', () => {
  const peers = { b: 'unreached', c: LAGGING } as const;
  assert.equal(targetOf({ own: Fitness.unreached, peers: { ...peers, b: 'down' } }), 'c');
  assert.equal(targetOf({ isStopping: true, peers }), 'c');
  assert.equal(targetOf({ isStopping: true, peers: { b: LAGGING } }), 'c');
  assert.equal(targetOf({ isStopping: true, peers: { ...peers, c: 'down' } }), 'b');
});

test('leaders return only to a sound node', () => {
  assert.equal(targetOf({ preferred: 'b' }), 'b');
  for (const b of [LAGGING, RECOVERING, { slow: true }, 'unreached', 'down'] as const) {
    assert.equal(targetOf({ preferred: 'b', peers: { b } }), undefined);
  }
});
