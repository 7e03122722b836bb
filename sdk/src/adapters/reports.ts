/** Order, time limit and steps of usage reports. */
import type { Context } from '../client/context.ts';
import type { CallOptions, ContextInfo } from '../client/types.ts';
import { KeyedQueue } from './keyed-queue.ts';

/** For one report with its retries. It outlasts the election of a leader. */
const REPORT_MS_MAX = 10_000;

export function reportLimit(): { readonly signal: AbortSignal } {
  return { signal: AbortSignal.timeout(REPORT_MS_MAX) };
}

/**
 * Sends the reports of each context in order. A report that runs out of time fails those that wait
 * behind it, so that a dead store delays a process once, not once for each call.
 */
export class ReportQueue {
  readonly #queue = new KeyedQueue();
  readonly #expired = new Map<string, AbortSignal>();

  send(context: Context, report: (limit: CallOptions) => Promise<void>): Promise<void> {
    return this.after(context, async () => {
      this.#expired.get(context.id)?.throwIfAborted();
      const limit = reportLimit();
      await report(limit).finally(() => {
        if (!limit.signal.aborted) return;
        this.#expired.set(context.id, limit.signal);
        void this.after(context, async () => this.#expired.delete(context.id));
      });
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
