/** Order and steps of usage reports, for adapters whose reports need further requests. */
import type { Context } from '../client/context.ts';
import type { CallOptions, ContextInfo } from '../client/types.ts';
import { KeyedQueue } from './keyed-queue.ts';
import { reportLimit } from './usage.ts';

/**
 * Sends the reports of each context in order. A report that runs out of time fails all that wait,
 * so that a dead store delays a process once, not once for each call.
 */
export class ReportQueue {
  readonly #queue = new KeyedQueue();
  #lastExpired: AbortSignal | undefined;

  send(context: Context, report: (limit: CallOptions) => Promise<void>): Promise<void> {
    const expiredBefore = this.#lastExpired;
    return this.after(context, async () => {
      if (this.#lastExpired !== expiredBefore) this.#lastExpired?.throwIfAborted();
      const limit = reportLimit();
      try {
        await report(limit);
      } finally {
        if (limit.signal.aborted) this.#lastExpired = limit.signal;
      }
    });
  }

  /** Runs a task after the context's reports. */
  after<T>(context: Context, task: () => Promise<T>): Promise<T> {
    return this.#queue.run(context.id, task);
  }
}

/** A run that saved nothing had the same version as the next, and equal reports count once. */
export async function firstFreeStep(
  context: Context,
  { version, last_usage }: Pick<ContextInfo, 'version' | 'last_usage'>,
): Promise<number> {
  if ((last_usage?.version ?? -1) < version) return 0;
  return (await context.costs({ limit: 1, ...reportLimit() })).total.calls;
}
