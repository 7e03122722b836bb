/** The cluster's time over machines whose clocks jump: who moves it, who cannot, and what a node alone does. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterClock } from '../../src/transport/clock.ts';
import { Chance } from '../raft/sim/clock.ts';

const START_MS = Date.UTC(2026, 0, 1);
const STEP_MS = 250;
const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;

/** A machine and the process on it. */
class Machine {
  readonly name: string;
  clock: ClusterClock;
  /** How far its clock is off. */
  skewMs = 0;
  isUp = true;
  readonly logged: unknown[] = [];
  readonly #world: World;
  #startedAt = 0;

  constructor(name: string, world: World) {
    this.name = name;
    this.#world = world;
    this.clock = this.restart();
  }

  restart(): ClusterClock {
    this.#startedAt = this.#world.nowMs;
    this.clock = new ClusterClock({
      self: this.name,
      members: () => [...this.#world.machines.keys()],
      wallMs: () => this.#world.nowMs + this.skewMs,
      steadyMs: () => this.#world.nowMs - this.#startedAt - this.#world.sleptMs,
      uptimeMs: () => this.#world.nowMs - this.#startedAt + HOUR_MS,
      logger: { info: (fields) => this.logged.push(fields), warn: (fields) => this.logged.push(fields) },
    });
    return this.clock;
  }
}

class World {
  nowMs = START_MS;
  sleptMs = 0;
  readonly machines = new Map<string, Machine>();

  constructor(count: number) {
    for (let i = 0; i < count; i++) this.machines.set(`n${i}`, new Machine(`n${i}`, this));
  }

  get all(): Machine[] {
    return [...this.machines.values()];
  }

  /** Every machine that is up tells all others its time; then all agree. */
  exchange(): void {
    const up = this.all.filter(({ isUp }) => isUp);
    for (const to of up) for (const from of up) if (from !== to) to.clock.observe(from.name, from.clock.reading());
    for (const { clock } of up) clock.agree();
  }

  run(ms: number): void {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      this.nowMs += STEP_MS;
      this.exchange();
    }
  }

  /** By how much each node's time is off. */
  errors(): number[] {
    return this.all.filter(({ isUp }) => isUp).map(({ clock }) => clock.now() - this.nowMs);
  }
}

function world(count: number): [World, ...Machine[]] {
  const made = new World(count);
  made.exchange();
  return [made, ...made.all];
}

test('a clock that jumps moves the time of no node, at once or later', () => {
  for (const count of [2, 3, 4, 5]) {
    for (const jumpMs of [10_000, HOUR_MS, 50 * YEAR_MS, -10_000, -HOUR_MS, -50 * YEAR_MS]) {
      const [cluster, wrong] = world(count);
      assert.ok(wrong);
      wrong.skewMs = jumpMs;
      assert.deepEqual(new Set(cluster.errors()), new Set([0]));
      cluster.run(20_000);
      assert.deepEqual(new Set(cluster.errors()), new Set([0]), `${count} nodes, ${jumpMs} ms`);
      wrong.skewMs = 0;
      cluster.run(1000);
      assert.deepEqual(wrong.logged, [{ type: 'clock_skew', skew_ms: jumpMs }, { type: 'clock_right' }]);
    }
  }
});

test('a wrong clock decides nothing while another node is down, also for a node that starts meanwhile', () => {
  for (const skewMs of [YEAR_MS, -YEAR_MS]) {
    const [cluster, wrong, down, right] = world(3);
    assert.ok(wrong && down && right);
    wrong.skewMs = skewMs;
    cluster.run(5000);
    down.isUp = false;
    cluster.run(5000);
    assert.deepEqual(cluster.errors(), [0, 0]);
    for (const machine of [wrong, right]) {
      machine.restart();
      cluster.run(5000);
      assert.deepEqual(cluster.errors(), [0, 0]);
    }
    down.isUp = true;
    down.restart();
    cluster.run(5000);
    assert.deepEqual(cluster.errors(), [0, 0, 0]);
  }
});

test('a node that is cut off goes on by monotonic time, whatever its clock does', () => {
  const [cluster, lost, ...others] = world(3);
  assert.ok(lost);
  for (const other of others) other.isUp = false;
  cluster.run(5000);
  lost.skewMs = HOUR_MS;
  cluster.run(5000);
  assert.deepEqual(cluster.errors(), [0]);
});

test('nodes that start together go by the lower clock until a majority agrees', () => {
  const cluster = new World(3);
  const [ahead, right, late] = cluster.all;
  assert.ok(ahead && right && late);
  late.isUp = false;
  ahead.skewMs = HOUR_MS;
  assert.equal(ahead.clock.reading().agreedMs, 0, 'its own clock is no agreement');
  cluster.exchange();
  assert.deepEqual(cluster.errors(), [0, 0]);
});

test('of five, a leader in hearing of one other goes by the lower of both clocks', () => {
  const cluster = new World(5);
  const [leader, other] = cluster.all;
  assert.ok(leader && other);
  for (const machine of cluster.all.slice(2)) machine.isUp = false;
  leader.skewMs = HOUR_MS;
  cluster.exchange();
  assert.equal(leader.clock.reading().agreedMs, 0);
  assert.equal(leader.clock.now(), cluster.nowMs);
  other.isUp = false;
  cluster.run(5000);
  assert.equal(leader.clock.now(), cluster.nowMs, 'also when it has not heard it for long');
});

test('a node that was removed and starts again goes by what its peers agreed on', () => {
  for (const skewMs of [YEAR_MS, -YEAR_MS]) {
    const [cluster, removed, wrong, right] = world(4);
    assert.ok(removed && wrong && right);
    wrong.skewMs = skewMs;
    cluster.machines.delete(removed.name);
    removed.restart();
    for (const peer of [wrong, right]) removed.clock.observe(peer.name, peer.clock.reading());
    removed.clock.agree();
    assert.equal(removed.clock.now(), cluster.nowMs);
  }
});

test('time comes back when a majority of the clocks was wrong', () => {
  const [cluster, a, b] = world(3);
  assert.ok(a && b);
  for (const machine of [a, b]) machine.skewMs = YEAR_MS;
  cluster.run(2000);
  assert.deepEqual(cluster.errors(), [YEAR_MS, YEAR_MS, YEAR_MS]);
  for (const machine of [a, b]) machine.skewMs = 0;
  cluster.run(2000);
  assert.deepEqual(cluster.errors(), [0, 0, 0]);
});

test('alone, time follows a changed clock at double or half speed', () => {
  for (const [skewMs, after10s] of [[HOUR_MS, 10_000], [-HOUR_MS, -5000], [4000, 4000], [-4000, -4000]] as const) {
    const [cluster, node] = world(1);
    assert.ok(node);
    node.skewMs = skewMs;
    assert.deepEqual(cluster.errors(), [0]);
    cluster.run(10_000);
    assert.deepEqual(cluster.errors(), [after10s]);
  }
});

test('alone, time catches up at once with a machine that slept', () => {
  const [cluster] = world(1);
  cluster.nowMs += 8 * HOUR_MS;
  cluster.sleptMs += 8 * HOUR_MS;
  cluster.exchange();
  assert.deepEqual(cluster.errors(), [0]);
});

test('one arbitrary clock among many never carries time out of the range of the others', () => {
  for (let seed = 1; seed <= 300; seed++) {
    const chance = new Chance(seed);
    const cluster = new World(chance.int(3, 7));
    const [arbitrary, ...others] = cluster.all;
    assert.ok(arbitrary);
    for (const other of others) other.skewMs = chance.int(-2000, 2000);
    const low = Math.min(...others.map(({ skewMs }) => skewMs));
    const high = Math.max(...others.map(({ skewMs }) => skewMs));
    cluster.exchange();
    for (let step = 0; step < 60; step++) {
      if (chance.yes(0.3)) arbitrary.skewMs = (chance.yes(0.5) ? 1 : -1) * 10 ** (chance.float() * 12);
      // Others stop and restart; the last one always remembers what was agreed.
      const machine = chance.pick(cluster.all.slice(0, -1));
      if (machine !== undefined && chance.yes(0.3)) {
        machine.isUp = !machine.isUp;
        if (machine.isUp) machine.restart();
      }
      cluster.run(STEP_MS * chance.int(1, 6));
      for (const error of cluster.errors()) assert.ok(error >= low - 1 && error <= high + 1, `seed ${seed}, step ${step}: ${error} is not within ${low} to ${high}`);
    }
  }
});
