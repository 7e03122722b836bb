/** Sleep of background loops, which a shutdown ends. */
import { setTimeout as sleep } from 'node:timers/promises';

/** Never rejects. False if `signal` has ended it. */
export function pause(ms: number, signal: AbortSignal): Promise<boolean> {
  return sleep(Math.max(0, ms), true, { signal }).catch(() => false);
}
