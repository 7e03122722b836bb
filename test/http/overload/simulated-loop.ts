/** The event loop of a node in simulated time. Work moves its clock by `spend`. */
import type { Scheduler } from '../../../src/http/admission-door.ts';

export class SimulatedLoop implements Scheduler {
  #now = 0;
  #immediates: (() => void)[] = [];
  #timers: { readonly at: number; readonly work: () => void }[] = [];

  now(): number {
    return this.#now;
  }

  afterTurn(work: () => void): void {
    this.#immediates.push(work);
  }

  after(ms: number, work: () => void): void {
    this.#timers.push({ at: this.#now + ms, work });
  }

  spend(ms: number): void {
    this.#now += ms;
  }

  /** Runs the timers that are due, and then the immediates. */
  turn(): void {
    const due = this.#timers.filter(({ at }) => at <= this.#now);
    this.#timers = this.#timers.filter(({ at }) => at > this.#now);
    for (const { work } of due) work();
    for (const work of this.#immediates.splice(0)) work();
  }
}
