/** Readiness: the groups and links that a start waits for, and the cut-off of a ready node. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { TOPOLOGY_GROUP } from '../../src/base/constants.ts';
import { CatchUp, type ClusterFacts } from '../../src/cluster/catch-up.ts';
import { Health } from '../../src/cluster/health.ts';
import { Rendezvous } from '../../src/cluster/placement.ts';
import { planReplicas } from '../../src/cluster/replica-planner.ts';
import {
  applyTopology,
  foundingTopology,
  placedOn,
  type Topology,
} from '../../src/cluster/topology.ts';

const member = (name: string, storeId = name) => ({ name, storeId, address: name });

function founded(names: string): Topology {
  const members = names.split('').map((name) => member(name));
  return foundingTopology({ clusterId: 'cluster', members, mintedKey: '' });
}

/** The node joins with an empty disk. */
function joined(table: Topology, name: string): Topology {
  const replaces = table.nodes.find((node) => node.name === name)?.storeId ?? null;
  return applyTopology(table, { type: 'join', replaces, ...member(name, `new-${name}`) }).topology;
}

const factsOf = (table: Topology): ClusterFacts => ({
  table,
  damaged: [],
  up: table.nodes.map(({ name }) => name),
});

/** One round of the coordinator, after which the new replicas on `nodes` have caught up. */
function filled(table: Topology, nodes: string): Topology {
  const observed = { up: new Set(factsOf(table).up), dead: new Set<string>(), damaged: [] };
  const { command } = planReplicas(table, observed, new Rendezvous());
  const planned = command === null ? table : applyTopology(table, command).topology;
  const groups = planned.groups.map(({ replicas }, group) => {
    const members = replicas.filter((one) => one.phase === 'changing' && nodes.includes(one.node));
    const isReplaced = members.some(({ voter }) => voter);
    return { group, members, gone: isReplaced ? replicas.map(({ id }) => id) : [] };
  });
  return applyTopology(planned, { type: 'settled', groups }).topology;
}

/** A starting node all of whose replicas pass their read barrier at once. */
function starting(name: string): CatchUp {
  const catchUp = new CatchUp(name);
  for (let group = 0; group <= TOPOLOGY_GROUP; group++) catchUp.proven.add(group);
  return catchUp;
}

const dataGroups = (table: Topology) => table.groups.slice(0, TOPOLOGY_GROUP);

test('a restarted node waits for its own replicas, also while another is filled or down', () => {
  const table = joined(founded('abcde'), 'e');
  const own = [...table.groups.keys()].filter((group) => placedOn(table, group, 'a'));
  assert.deepEqual(new CatchUp('a').pending(factsOf(table)), own);
  assert.deepEqual(starting('a').pending({ ...factsOf(table), up: ['b', 'c'] }), []);
});

for (const names of ['abc', 'abcde']) {
  test(`with an empty disk, one of ${names.length} waits until no replica is lost`, () => {
    const catchUp = starting('c');
    let table = joined(founded(names), 'c');
    const left = (): number => catchUp.pending(factsOf(table)).length;
    assert.ok(left() > 120);
    for (let round = 0; round < 100 && left() > 0; round++) table = filled(table, names);
    assert.equal(left(), 0);
    for (const { replicas } of dataGroups(table)) {
      assert.equal(replicas.filter(({ phase }) => phase === 'settled').length, 3);
    }
  });
}

test('after a restore, the third node waits for the second too, unless that is down', () => {
  let table = joined(founded('a'), 'b');
  assert.deepEqual(starting('b').pending(factsOf(table)), []);
  table = joined(table, 'c');
  const third = starting('c');
  assert.equal(third.pending(factsOf(table)).length, 257);
  const withoutSecond = (phase: 'changing' | 'settled'): Topology => ({
    ...table,
    groups: table.groups.map((placement) => ({
      ...placement,
      replicas: ['a', 'b', 'c'].map((node, i) => ({
        id: i + 1,
        node,
        voter: true,
        phase: node === 'b' ? phase : 'settled',
      })),
    })),
  });
  assert.equal(third.pending(factsOf(withoutSecond('changing'))).length, 257);
  assert.deepEqual(third.pending({ ...factsOf(withoutSecond('changing')), up: ['a'] }), []);
  assert.deepEqual(third.pending(factsOf(withoutSecond('settled'))), []);
});

test('a fourth node waits only for the table', () => {
  const table = filled(joined(founded('abc'), 'd'), '');
  assert.deepEqual(new CatchUp('d').pending(factsOf(table)), [TOPOLOGY_GROUP]);
});

test('a damaged replica is awaited only if its group can rebuild it', () => {
  const pending = (names: string, replicas: number[]): number[] => {
    const damaged = replicas.map((replica) => ({ group: 7, replica }));
    return starting('a').pending({ ...factsOf(founded(names)), damaged });
  };
  assert.deepEqual([pending('abc', [1]), pending('abc', [1, 2]), pending('a', [1])], [[7], [], []]);
});

/** Node a of three, on a clock that the test moves. Its barriers pass at once. */
function openHealth(
  t: TestContext,
  links: { up: string[]; unlinked: string[]; stopped: string; low?: string },
  options: Partial<ConstructorParameters<typeof Health>[0]> = {},
) {
  t.mock.timers.enable({ apis: ['setInterval', 'Date'] });
  t.mock.method(performance, 'now', () => Date.now());
  const table = founded('abc');
  const health = new Health({
    self: 'a',
    host: { readIndex: (_group, done) => done(1) },
    cluster: () => ({ table, damaged: [], up: links.up }),
    unlinked: () => links.unlinked,
    isStopped: (name) => links.stopped.includes(name),
    isLow: (name) => links.low === name,
    starting: () => null,
    hasSettledFormats: () => true,
    logger: { info: () => undefined, warn: () => undefined },
    ...options,
  });
  health.open();
  t.after(() => health.close());
  return health;
}

test('a starting node waits for a link to every member that others reach', (t) => {
  const links = { up: ['b'], unlinked: ['c'], stopped: '' };
  const health = openHealth(t, links);
  assert.equal(health.ready().reason, 'no link to c, which other members reach');
  links.unlinked = [];
  t.mock.timers.tick(100);
  assert.equal(health.ready().ready, true);
  links.unlinked = ['c'];
  t.mock.timers.tick(10_000);
  assert.equal(health.ready().ready, true);
});

test('a node is cut off after most members were silent for 5 s, and not if they stopped', (t) => {
  const links = { up: [], unlinked: [], stopped: '' };
  const health = openHealth(t, links);
  t.mock.timers.tick(5000);
  assert.equal(health.ready().status, 'ready');
  t.mock.timers.tick(1);
  assert.equal(health.ready().status, 'cut_off');
  links.stopped = 'b';
  t.mock.timers.tick(10_000);
  const reason = 'too few members are up for a majority';
  assert.deepEqual(health.ready(), { ready: true, status: 'ready', reason });
});

test('a node that is cut off is a last resort, until it stops', (t) => {
  const health = openHealth(t, { up: [], unlinked: [], stopped: '' });
  t.mock.timers.tick(5001);
  assert.equal(health.isLastResort(), true);
  health.stop('draining', 'the node is stopping');
  assert.equal(health.isLastResort(), false);
});

test('a node with a full disk is a last resort only while the others cannot store', (t) => {
  const links = { up: ['b', 'c'], unlinked: [], stopped: '', low: '' };
  const health = openHealth(t, links);
  health.stop('read_only', 'the disk is full');
  assert.equal(health.isLastResort(), false);
  links.low = 'b';
  assert.equal(health.isLastResort(), true);
  Object.assign(links, { up: ['b'], low: '' });
  assert.equal(health.isLastResort(), true);
});

test('a node that has never been ready is no last resort', (t) => {
  const health = openHealth(t, { up: [], unlinked: ['c'], stopped: '' });
  t.mock.timers.tick(10_000);
  assert.equal(health.isLastResort(), false);
  health.stop('read_only', 'the disk is full');
  assert.equal(health.isLastResort(), false);
});

test('a start waits for a barrier in every group, and then for the formats', (t) => {
  const state = { index: -1, isSettled: false };
  const health = openHealth(
    t,
    { up: ['b', 'c'], unlinked: [], stopped: '' },
    {
      host: { readIndex: (group, done) => done(group === 7 ? state.index : 1) },
      hasSettledFormats: () => state.isSettled,
    },
  );
  const after = (change: Partial<typeof state>) => {
    Object.assign(state, change);
    t.mock.timers.tick(100);
    return [health.ready().ready, health.ready().reason];
  };
  assert.deepEqual(after({}), [false, '1 groups have no leader or are catching up (7)']);
  assert.deepEqual(after({ index: 0 }), [false, 'the members are agreeing on formats']);
  assert.deepEqual(after({ isSettled: true }), [true, null]);
});

test('a node without a cluster is no member, and logs the reason once', (t) => {
  const lines: string[] = [];
  const note = (level: string) => (): void => void lines.push(level);
  const health = openHealth(
    t,
    { up: [], unlinked: [], stopped: '' },
    {
      cluster: () => null,
      starting: () => ({ status: 'refused', reason: 'too old' }),
      logger: { info: note('info'), warn: note('warn') },
    },
  );
  health.logChange();
  health.logChange();
  assert.deepEqual(health.ready(), { ready: false, status: 'refused', reason: 'too old' });
  assert.deepEqual([health.wasMember, lines], [false, ['warn']]);
});

test('half of the members are no majority, and removed ones do not count', (t) => {
  const all = founded('abcde');
  const nodes = all.nodes.map((node) =>
    node.name === 'e' ? { ...node, state: 'removed' as const } : node,
  );
  const links = { up: ['b', 'c', 'd'], unlinked: [], stopped: '' };
  const cluster = () => ({ table: { ...all, nodes }, damaged: [], up: links.up });
  const health = openHealth(t, links, { cluster });
  const reasonWith = (...up: string[]) => {
    links.up = up;
    t.mock.timers.tick(10_000);
    return health.ready().reason;
  };
  assert.equal(reasonWith('b', 'c'), null);
  assert.equal(reasonWith('b'), 'too few members are up for a majority');
  health.stop('read_only', 'the disk is full');
  links.up = ['a', 'b', 'c', 'e'];
  assert.deepEqual([health.ready().ready, health.isLastResort()], [false, true]);
});
