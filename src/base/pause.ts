/** Sleeps that a shutdown ends, and waits with a time limit. */
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';

/** Never rejects. False if `signal` has ended it. */
export function pause(ms: number, signal: AbortSignal): Promise<boolean> {
  return sleep(Math.max(0, ms), true, { signal }).catch(() => false);
}

/** The result of `work`, or `late` after `ms`. The work goes on in the background then. */
export async function within<T>(ms: number, work: Promise<T>, late: T): Promise<T> {
  const timer = new AbortController();
  try {
    return await Promise.race([work, sleep(Math.max(0, ms), late, { signal: timer.signal })]);
  } finally {
    timer.abort();
  }
}

/** Waits for a whole poll of the sockets. One immediate may run before the next poll, so it takes two. */
export async function yieldToIo(): Promise<void> {
  await setImmediate();
  await setImmediate();
}

/**
 * Slices the work of one call on a large text. Unlike time-slices.ts it needs no clock, and never
 * delays a call with less than a slice of text.
 */
export class ByteSlices {
  static readonly BYTES = 1024 * 1024;
  #spent = 0;

  /** Call it after each step, with the bytes that the step has read. */
  async spend(bytes: number): Promise<void> {
    this.#spent += bytes;
    if (this.#spent < ByteSlices.BYTES) return;
    this.#spent = 0;
    await yieldToIo();
  }
}
