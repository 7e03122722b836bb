/** Runs the tasks of a simulation one step at a time, in a seeded order and in virtual time. */
import { setImmediate } from 'node:timers/promises';
import { seededRandom } from '../../raft/sim/clock.ts';

const STEP_MS_MAX = 20;

export class Scheduler {
  now = 1_800_000_000_000;
  readonly random: () => number;
  readonly #parked: { readonly at: number; readonly resume: () => void }[] = [];

  constructor(seed: number) {
    this.random = seededRandom(seed);
  }

  chance(probability: number): boolean {
    return this.random() < probability;
  }

  below(end: number): number {
    return Math.floor(this.random() * end);
  }

  pick<T>(items: readonly T[]): T {
    const item = items[this.below(items.length)];
    if (item === undefined) throw new Error('there is nothing to pick');
    return item;
  }

  /** Any other task may run before this resolves, and any fault may happen. */
  pause(ms = 0): Promise<void> {
    return new Promise((resume) => this.#parked.push({ at: this.now + ms, resume }));
  }

  /** Resumes one task, and lets it run until it pauses again. */
  async step(): Promise<void> {
    this.now += 1 + this.below(STEP_MS_MAX);
    const due = this.#parked.filter(({ at }) => at <= this.now);
    if (due.length === 0) return;
    const task = this.pick(due);
    this.#parked.splice(this.#parked.indexOf(task), 1);
    task.resume();
    await setImmediate();
  }
}
