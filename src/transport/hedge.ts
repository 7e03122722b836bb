/** A read from two sources, where a slow one is not taken for a failed one. */

interface Fallback<T> {
  readonly afterMs: number;
  /** True for an error that the other source may not have. Any other error is the result. */
  readonly isTransient: (error: unknown) => boolean;
  readonly read: () => Promise<T>;
}

/**
 * The earlier result of `first` and the fallback, which starts when `first` fails or has taken
 * `afterMs`. If both fail, the error is the fallback's.
 */
export function hedge<T>(first: Promise<T>, fallback: Fallback<T>): Promise<T> {
  const { afterMs, isTransient, read } = fallback;
  let second: Promise<T> | undefined;
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => {
      second = read();
      second.then(resolve, (error: unknown) => {
        if (!isTransient(error)) reject(error);
      });
    }, afterMs);
    first
      .finally(() => clearTimeout(timer))
      .catch((error: unknown) => {
        if (!isTransient(error)) throw error;
        return second ?? read();
      })
      .then(resolve, reject);
  });
}
