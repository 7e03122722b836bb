/** Retries of the writes that store what a model was paid for. They outlast an election. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ApiError } from '../base/errors.ts';

const ATTEMPTS = 5;
const PAUSE_MS = 1000;

/** Retries `write` after transient errors. It must be idempotent. */
export async function persist<T>(write: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await write();
    } catch (error) {
      const isTransient = error instanceof ApiError && error.status >= 429;
      if (!isTransient || attempt === ATTEMPTS) throw error;
      await sleep(PAUSE_MS, null, { ref: false });
    }
  }
}
