/** Sends the adapters' reports of model calls in the background. The server reads the usage. */
import type { Context } from '../client/context.ts';
import type { Usage } from '../client/types.ts';
import { KeyedQueue } from './keyed-queue.ts';

/** For one report with its retries. It outlasts the election of a leader. */
const REPORT_MS_MAX = 10_000;
const NAME_CHARS_MAX = 256;

/** The body of `context.usage`. A field that is null or undefined is left out. */
export type Report = {
  readonly [Field in keyof Usage]?:
    | (Field extends 'usage' ? object : Usage[Field])
    | null
    | undefined;
};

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
    // Some gateways wrap the provider's id in a long one, whose end tells the calls apart.
    const id = report.id?.slice(-NAME_CHARS_MAX);
    const fields = Object.entries({ ...report, id, model: report.model?.slice(0, NAME_CHARS_MAX) });
    const body = Object.fromEntries(fields.filter(([, value]) => value != null));
    const signal = AbortSignal.timeout(REPORT_MS_MAX);
    await context.usage(body, { signal }).finally(() => {
      if (!signal.aborted) return;
      this.#expired.set(context.id, signal);
      void this.after(context, async () => this.#expired.delete(context.id));
    });
  }
}
