/** Cuts synchronous work into slices, one for each turn of the event loop. */
import { setImmediate } from 'node:timers/promises';

/** All users share one slice: `while (slices.isOver) await slices.next()`. */
export class TimeSlices {
  readonly #ms: number;
  #end = 0;
  #turn: Promise<void> | null = null;

  constructor(ms: number) {
    this.#ms = ms;
  }

  get isOver(): boolean {
    return performance.now() > this.#end;
  }

  next(): Promise<void> {
    return (this.#turn ??= setImmediate().then(() => {
      this.#turn = null;
      this.#end = performance.now() + this.#ms;
    }));
  }
}
