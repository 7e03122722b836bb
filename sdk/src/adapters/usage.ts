/** Reports the model calls of one answer, in order and in the background. */
import type { Context } from '../client/context.ts';
import type { CallOptions, Usage } from '../client/types.ts';
import { KeyedQueue } from './keyed-queue.ts';
import { ReportQueue } from './reports.ts';

const MODEL_CHARS_MAX = 256;
/** For one report with its retries. It outlasts the election of a leader. */
const REPORT_MS_MAX = 10_000;
const NAME_CHARS_MAX = 256;

/** The body of `context.usage`. A field that is null or undefined is left out. */
export type Report = {
  readonly [Field in Exclude<keyof Usage, 'usage'>]?: Usage[Field] | null | undefined;
} & {
  readonly [Field in 'id' | 'provider' | 'service_tier']?: string | null | undefined;
} & { readonly usage?: object | null | undefined };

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
    await context.usage(body as unknown as Usage, { signal }).finally(() => {
      if (!signal.aborted) return;
      this.#expired.set(context.id, signal);
      void this.after(context, async () => this.#expired.delete(context.id));
    });
  }
}

/** The provider's counts for one call. */
export interface ModelCall {
  /** All of them: those read from the cache and those written to it too. */
  readonly inputTokens?: number | null | undefined;
  readonly outputTokens?: number | null | undefined;
  readonly cachedTokens?: number | null | undefined;
  readonly cacheWriteTokens?: number | null | undefined;
  readonly model?: string | null | undefined;
  /** Time of the call, in RFC 3339. Default: now. */
  readonly at?: string | undefined;
  /**
   * `false`: the input was not just the window, as with a whole history, a sub-agent's prompt or
   * tools that the provider runs. Later steps never calibrate.
   */
  readonly calibrate?: boolean | undefined;
}

export interface UsageOptions {
  /** `false`: model calls are not reported to the costs of the context. */
  readonly reportUsage?: boolean | undefined;
  /** Gets the reports that are under way, on platforms that stop a function after its response. */
  readonly waitUntil?: ((work: Promise<unknown>) => void) | undefined;
}

export interface UsageReporterOptions {
  /** Of the window that the first call was sent. Default: the newest, and no call calibrates. */
  readonly version?: number | undefined;
  /** Number of the first call, if the answer began elsewhere. Default: 0. */
  readonly step?: number | undefined;
  /** Gets the error of each report that failed. Default: `console.error`. */
  readonly onError?: ((error: unknown) => unknown) | undefined;
}

export class UsageReporter {
  readonly #context: Context;
  readonly #options: UsageReporterOptions;
  readonly #queue = new ReportQueue();
  #version: number | undefined;
  #step: number;
  #sending: Promise<unknown> = Promise.resolve();

  constructor(context: Context, options: UsageReporterOptions = {}) {
    this.#context = context;
    this.#options = options;
    this.#version = options.version;
    this.#step = options.step ?? 0;
  }

  /** Reports the next call of the answer. A call without input tokens only takes its step. */
  add(call: ModelCall): void {
    const step = this.#step++;
    if (countOf(call.inputTokens) === 0) return;
    const context = this.#context;
    const told = this.#options.version === undefined ? { ...call, calibrate: false } : call;
    this.#sending = this.#queue
      .send(context, async (limit) => {
        this.#version ??= (await context.info(limit)).version;
        await reportCall(context, { ...told, version: this.#version, step }, limit);
      })
      .catch(this.#options.onError ?? console.error)
      // The handler is the application's, and may throw.
      .catch(console.error);
  }

  /** Resolves when all reports were answered or have failed. Never rejects. */
  async settled(): Promise<void> {
    await this.#sending;
  }
}

/** Sends one report. Equal ones count once, so each call needs its own version or step. */
export async function reportCall(
  context: Context,
  { version, step = 0, ...call }: ModelCall & { readonly version: number; readonly step?: number },
  limit: CallOptions,
): Promise<void> {
  const input = countOf(call.inputTokens);
  if (input === 0) return;
  const cached = Math.min(input, countOf(call.cachedTokens));
  const written = Math.min(input - cached, countOf(call.cacheWriteTokens));
  const report = {
    version,
    input_tokens: input,
    cached_tokens: cached,
    output_tokens: countOf(call.outputTokens),
    ...(call.model && { model: call.model.slice(0, MODEL_CHARS_MAX) }),
    ...(written > 0 && { cache_write_tokens: written }),
    ...(call.at && { at: call.at }),
    ...(step > 0 && { step }),
    ...(step === 0 && call.calibrate === false && { calibrate: false }),
  };
  await context.usage(report, limit);
}

function countOf(tokens: number | null | undefined): number {
  return Number.isFinite(tokens) ? Math.max(0, Math.round(Number(tokens))) : 0;
}
