/**
 * Lets recalls take turns on a node with few cores. While all cores are busy, a write waits for a
 * tick of the kernel at each change of thread.
 */

/** After this, a long recall or one that waits for the archive goes on beside the next. */
export const TURN_MS_MAX = 250;
/** Pause before a waiting recall starts, as a share of the last turn. */
const REST_SHARE = 1 / 2;

export class Turns {
  #last: Promise<void> | null = null;

  /** Waits for the turns before. Returns a function to call once when the recall has ended. */
  async take(): Promise<() => void> {
    const before = this.#last;
    const { promise: own, resolve: pass } = Promise.withResolvers<void>();
    this.#last = own;
    await before;
    const start = performance.now();
    const limit = setTimeout(pass, TURN_MS_MAX);
    return () => {
      clearTimeout(limit);
      if (this.#last === own) pass();
      else setTimeout(pass, Math.min(performance.now() - start, TURN_MS_MAX) * REST_SHARE);
    };
  }
}
