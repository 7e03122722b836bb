/** Runs the tasks of a simulation one step at a time, in a seeded order and in virtual time. */
import { slices } from '../../../src/base/time-slices.ts';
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

  /**
   * Makes a step for each `yield`, and lets its task run until it pauses again. A step makes no
   * promise, because the test runner tracks every promise at a high cost.
   */
  run(steps: Iterator<void>): Promise<void> {
    // The end of a slice depends on real time, and would change the order of the tasks.
    Object.defineProperty(slices, 'isOver', { value: false, configurable: true });
    return new Promise<void>((resolve, reject) => {
      const proceed = (): void => {
        try {
          while (!steps.next().done) if (this.#step()) return void setImmediate(proceed);
          resolve();
        } catch (error) {
          reject(error);
        }
      };
      proceed();
    }).finally(() => Reflect.deleteProperty(slices, 'isOver'));
  }

  /** Resumes one task. False if none is due. */
  #step(): boolean {
    this.now += 1 + this.below(STEP_MS_MAX);
    const due = this.#parked.filter(({ at }) => at <= this.now);
    if (due.length === 0) return false;
    const task = this.pick(due);
    this.#parked.splice(this.#parked.indexOf(task), 1);
    task.resume();
    return true;
  }
}
