/** Retries an idempotent write whose outcome is unknown, as after a leader failure. */
import { ApiError } from './errors.ts';

const REPETITIONS_MAX = 2;

export function isOutcomeUnknown(error: unknown): boolean {
  return error instanceof ApiError && error.fields['outcome'] === 'unknown';
}

/** `write` must change nothing the second time. It needs no pause: the router waits for a leader. */
export async function repeatIfUnknown<T>(
  write: () => Promise<T>,
  left = REPETITIONS_MAX,
): Promise<T> {
  try {
    return await write();
  } catch (first) {
    if (!isOutcomeUnknown(first) || left === 0) throw first;
    return repeatIfUnknown(write, left - 1).catch((later: unknown) => {
      // That a repetition was not applied says nothing about the first attempt.
      throw later instanceof ApiError && later.status >= 429 ? first : later;
    });
  }
}
