/** Sends the adapters' reports of model calls in the background. The server reads the usage. */
import { randomId, type Context } from '../client/context.ts';
import type { Usage } from '../client/types.ts';
import { KeyedQueue } from './keyed-queue.ts';

/** For one report with its retries. It outlasts the election of a leader. */
const REPORT_MS_MAX = 10_000;

/** The body of `context.usage`, whose fields may be undefined. */
export type Report = {
  readonly [Field in keyof Usage]?: (Field extends 'usage' ? object : Usage[Field]) | undefined;
};

/** Marks the counts of a stream that has not ended. The store keeps them, and gives them no price. */
export function asUnfinished(usage: Report['usage']): Report['usage'] {
  return usage && { ...usage, unfinished: true };
}

export interface UsageOptions {
  /** `false`: model calls are not reported to the costs of the context. */
  readonly reportUsage?: boolean | undefined;
  /** Gets the reports that are under way, on platforms that stop a function after its response. */
  readonly waitUntil?: ((work: Promise<unknown>) => void) | undefined;
}

interface ReportsOptions extends UsageOptions {
  /** Gets the error of each report that failed. Default: `console.error`. */
  readonly onError?: ((error: unknown) => unknown) | undefined;
}

/**
 * Sends the reports of each context in order. A report that runs out of time fails those that wait
 * behind it, so that a dead store delays a process once, not once for each call.
 */
export class Reports {
  readonly #options: ReportsOptions;
  readonly #queue = new KeyedQueue();
  readonly #expired = new Map<string, AbortSignal>();

  constructor(options: ReportsOptions = {}) {
    this.#options = options;
  }

  /** Never throws: a report does not fail a run. */
  send(context: Context, report: Report): void {
    const { reportUsage, waitUntil, onError = console.error } = this.#options;
    if (reportUsage === false) return;
    // Both handlers are the application's, and may throw.
    const sending = this.after(context, () => this.#post(context, report).catch(onError));
    const work = sending.catch(console.error);
    void (async () => waitUntil?.(work))().catch(console.error);
  }

  /** Runs a task after the context's reports. */
  after<T>(context: Context, task: () => Promise<T>): Promise<T> {
    return this.#queue.run(context.id, task);
  }

  /** Resolves when the context's reports were answered or have failed. Never rejects. */
  settled(context: Context): Promise<void> {
    return this.after(context, async () => undefined);
  }

  async #post(context: Context, report: Report): Promise<void> {
    this.#expired.get(context.id)?.throwIfAborted();
    // Only an id makes a report safe to repeat. The Agents SDK has a constant for a missing one.
    const id = report.id && report.id !== 'FAKE_ID' ? report.id : randomId();
    const signal = AbortSignal.timeout(REPORT_MS_MAX);
    await context.usage({ ...report, id } as Usage, { signal }).finally(() => {
      if (!signal.aborted) return;
      this.#expired.set(context.id, signal);
      void this.after(context, async () => this.#expired.delete(context.id));
    });
  }
}
