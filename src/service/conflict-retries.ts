/**
 * Repeats a compare-and-set that has lost to another write. The losers of one context take turns on
 * each node, so that their attempts grow with their number, and not with its square.
 */
import { ApiError } from '../base/errors.ts';
import { FairQueue } from '../base/fair-queue.ts';
import type { Requester } from './people.ts';

/** Longer than the wait for a quorum: each lost attempt shows that another write has succeeded. */
const WAIT_MS_MAX = 60_000;
const NOT_APPLIED = { outcome: 'not_applied' } as const;

export class Races {
  /** Its clients are contexts. */
  readonly #losers = new FairQueue({
    what: 'simultaneous changes of settings',
    running: 1024,
    runningPerClient: 1,
    waiting: 16_384,
    waitingPerClient: 4096,
    fields: NOT_APPLIED,
  });

  /** `attempt` resolves to null if it has lost. Throws its errors, and ApiError overloaded. */
  async run<T>(context: string, attempt: () => Promise<T | null>, from?: Requester): Promise<T> {
    const deadline = performance.now() + WAIT_MS_MAX;
    const repeat = async (): Promise<T> => {
      // A client that has given up may have sent a newer change, which this one must not undo.
      while (performance.now() < deadline && from?.hasLeft?.() !== true) {
        const result = await attempt();
        if (result !== null) return result;
      }
      throw new ApiError(
        'overloaded',
        'Other clients keep changing the settings of this context. Nothing was applied. Retry later.',
        NOT_APPLIED,
      );
    };
    return (await attempt()) ?? this.#losers.run(() => context, repeat);
  }
}
