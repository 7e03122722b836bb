/** Reports the model calls of one answer, in order and in the background. */
import type { Context } from '../client/context.ts';
import type { CallOptions } from '../client/types.ts';
import { ReportQueue } from './reports.ts';

const MODEL_CHARS_MAX = 256;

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
