/** The slice of time for long work, against a simulated event loop. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { JOBS, TimeSlices } from '../../src/base/time-slices.ts';

const STEP_MS = 0.25;

class SimulatedLoop {
  readonly slices = new TimeSlices(this);
  readonly #used = new Map<string, number>();
  #ms = 0;
  #turn = Promise.withResolvers<void>();

  now(): number {
    return this.#ms;
  }

  nextTurn(): Promise<void> {
    return this.#turn.promise;
  }

  usedBy(client: string): number {
    return this.#used.get(client) ?? 0;
  }

  /** `awaits`: settled promises that it awaits before each step. */
  async work(client: string, { steps = 100_000, awaits = 0 } = {}): Promise<void> {
    for (let step = 0; step < steps; step++) {
      if (this.slices.isOver) await this.slices.next(client);
      for (let i = 0; i < awaits; i++) await Promise.resolve();
      this.#ms += STEP_MS;
      this.#used.set(client, this.usedBy(client) + STEP_MS);
    }
  }

  /** Ordinary calls take `callsMs` of each turn. Returns the longest slice. */
  async play(turns: number, callsMs = 0): Promise<number> {
    let longest = 0;
    for (let turn = 0; turn < turns; turn++) {
      this.#ms += callsMs;
      const start = this.#ms;
      this.#turn.resolve();
      this.#turn = Promise.withResolvers();
      await setImmediate();
      longest = Math.max(longest, this.#ms - start);
    }
    return longest;
  }
}

test('all long work together takes one slice of a turn', async () => {
  const loop = new SimulatedLoop();
  for (let i = 0; i < 100; i++) void loop.work(`client-${i}`, { awaits: 20 });
  void loop.work(JOBS);
  assert.equal(await loop.play(50), 1);
});

test('a client with many requests gets as much time as a client with one', async () => {
  const loop = new SimulatedLoop();
  for (let i = 0; i < 50; i++) void loop.work('many');
  void loop.work('one', { awaits: 3 });
  await loop.play(100);
  assert.deepEqual([loop.usedBy('many'), loop.usedBy('one')], [50, 50]);
});

test('jobs get the rest of a slice after the clients', async () => {
  const loop = new SimulatedLoop();
  void loop.work(JOBS);
  void loop.work('a', { steps: 2, awaits: 3 });
  void loop.work('b', { steps: 1 });
  await loop.play(1);
  assert.deepEqual([loop.usedBy('a'), loop.usedBy('b'), loop.usedBy(JOBS)], [0.5, 0.25, 0.25]);
});

test('jobs get a quarter of the slices beside any number of clients', async () => {
  const loop = new SimulatedLoop();
  for (let i = 0; i < 100; i++) void loop.work(`client-${i}`);
  void loop.work(JOBS);
  await loop.play(100);
  assert.equal(loop.usedBy(JOBS), 25);
});

test('long work gets a third of a saturated node, in slices of at most 10 ms', async () => {
  const loop = new SimulatedLoop();
  void loop.work(JOBS);
  await loop.play(10, 12);
  assert.equal(loop.usedBy(JOBS), loop.now() / 3);
  assert.equal(await loop.play(10, 500), 10);
});

test('idle time does not lengthen the next slice', async () => {
  const loop = new SimulatedLoop();
  void loop.work('a', { steps: 1 });
  await loop.play(3, 1000);
  void loop.work('a');
  assert.equal(await loop.play(3), 1);
});

test('no work follows a step that has used up the slice', async () => {
  const loop = new SimulatedLoop();
  void loop.slices.next('a').then(() => loop.slices.useUp());
  void loop.work('b');
  assert.deepEqual([await loop.play(1), await loop.play(1)], [0, 1]);
});
