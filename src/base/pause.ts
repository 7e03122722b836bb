/** Sleeps that a shutdown ends, and waits with a time limit. */
import { setTimeout as sleep } from 'node:timers/promises';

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
