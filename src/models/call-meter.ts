/** Measures one call of the upstream, and makes its record and its metrics. */
import { randomUUID } from 'node:crypto';
import type { ApiError } from '../base/errors.ts';
import { isObject, type JsonObject } from '../base/json.ts';
import { resultOf, withResult, type CallResult, type Usage } from '../contexts/index.ts';
import {
  isFinal,
  readCharge,
  UNFINISHED,
  usageOfResponse,
  withQuantity,
  type Quantity,
} from '../prices/index.ts';
import type { Metrics } from '../telemetry/metrics.ts';
import { answerTokens } from './rough-tokens.ts';
import type { Upstream, UpstreamAnswer, UpstreamError } from './upstream.ts';

export interface MeterParts {
  readonly upstream: Pick<Upstream, 'reader'>;
  readonly metrics: Pick<Metrics, 'modelCalled'>;
  /** Counts a call against its payer's limits. Resolves to its cost; null without a price. */
  readonly addSpending?: (payer: Payer, report: Usage) => Promise<number | null>;
  readonly hasLimit?: (payer: Payer) => boolean;
}

/** The tenant and the application whose bills have a call. */
export interface Payer {
  readonly tenant: string;
  readonly app?: string | undefined;
}

export interface MeteredCall {
  /** Prefix of the call's id. The store makes that id, because some servers repeat theirs. */
  readonly prefix: string;
  /** The model as the request names it. */
  readonly model: string;
  /** The call's prompt is not the window of a context. */
  readonly isAside: boolean;
}

export interface CallOutcome extends Pick<CallResult, 'status' | 'isRefused' | 'error'> {
  /** The part of the upstream's response that has arrived, with its usage. */
  readonly response: JsonObject;
}

export function completed(response: JsonObject): CallOutcome {
  return { status: 'completed', isRefused: false, error: null, response };
}

export function refused({ status, code, mayHaveWorked }: UpstreamError): CallOutcome {
  return { status: 'failed', isRefused: !mayHaveWorked, error: { status, code }, response: {} };
}

/** The outcome of a call that ended with this error of the store. `response` null: no answer had begun. */
export function brokenOff({ code, fields }: ApiError, response: JsonObject | null): CallOutcome {
  const paid = { isRefused: false, error: null, response: response ?? {} };
  if (code === 'upstream_failed') {
    const isRefused = response === null && fields['outcome'] !== 'unknown';
    return { ...paid, status: 'failed', isRefused, error: { status: 0, code } };
  }
  // The model may have worked until then.
  const hasRunOut = code === 'upstream_timeout' || code === 'raft_unavailable';
  return { ...paid, status: hasRunOut ? 'lost' : 'stopped' };
}

/**
 * Completes a usage that has only a total, as from a server that reranks or embeds: all is input.
 */
export function withInputTokens(response: JsonObject): JsonObject {
  const { usage } = response;
  if (!isObject(usage)) return response;
  const counts = Object.keys(usage).filter((name) => name.endsWith('_tokens'));
  if (counts.join() !== 'total_tokens') return response;
  return { ...response, usage: { ...usage, prompt_tokens: usage['total_tokens'] } };
}

export class CallMeter {
  readonly id: string;
  readonly #parts: MeterParts;
  readonly #call: MeteredCall;
  #startedAt = performance.now();
  #firstTokenMs = -1;
  #chargedUsd: number | null = null;
  #payer: Payer | null = null;
  #promptTokens = 0;
  #quantity: Quantity | null = null;
  #nanos = 0;

  constructor(parts: MeterParts, call: MeteredCall) {
    this.id = `${call.prefix}${randomUUID()}`;
    this.#parts = parts;
    this.#call = call;
  }

  get isAside(): boolean {
    return this.#call.isAside;
  }

  /** Whether a daily limit may count the call: it has an application, or its tenant has a limit. */
  get hasPayer(): boolean {
    return this.#payer !== null;
  }

  /** Whether the payer's tenant or application has a daily limit. */
  get hasLimit(): boolean {
    if (this.#payer === null) return false;
    const scopes = [this.#payer, { tenant: this.#payer.tenant }];
    return scopes.some((scope) => this.#parts.hasLimit?.(scope) === true);
  }

  get hasOutput(): boolean {
    return this.#firstTokenMs !== -1;
  }

  /** Starts the clock for the call's timings. */
  start(): void {
    this.#startedAt = performance.now();
  }

  noteOutput(): void {
    if (this.#firstTokenMs === -1) this.#firstTokenMs = this.#elapsedMs();
  }

  /** Notes the charge in an answer's header, which takes priority over one in its usage. */
  noteCharge({ chargedUsd }: Pick<UpstreamAnswer, 'chargedUsd'>): void {
    this.#chargedUsd = chargedUsd;
  }

  notePayer(tenant: string, app: string | undefined): void {
    const isCounted = app !== undefined || this.#parts.hasLimit?.({ tenant }) === true;
    this.#payer = isCounted ? { tenant, app } : null;
  }

  /** The store's own count, which stands in for a missing usage. */
  notePrompt(tokens: number): void {
    this.#promptTokens = tokens;
  }

  /** The characters, images or seconds that stand in for a missing usage. */
  noteQuantity(quantity: Quantity): void {
    this.#quantity = quantity;
  }

  /**
   * Counts the call against daily limits. Call it once, before the record is written
   * (catalog/bill/daily-spend.ts).
   */
  async spend(report: Usage): Promise<void> {
    if (this.#payer === null || resultOf(report)?.isRefused === true) return;
    const nanos = await this.#parts.addSpending?.(this.#payer, report);
    if (isFinal(report)) this.#nanos = nanos ?? 0;
  }

  /**
   * The record of a call whose usage stays unknown. After an outage it may be stored days later.
   */
  async unmeasured(): Promise<Usage> {
    const { model, isAside } = this.#call;
    const read = await this.#parts.upstream.reader;
    const fields = { id: this.id, model };
    const report = read(isAside ? fields : { ...fields, version: 0 }, isAside);
    const { details } = report;
    return details === undefined
      ? report
      : { ...report, details: { ...details, atMs: Date.now() } };
  }

  /** The call's record. `version` is the window's if a whole one was sent, else null. */
  async report({ response, ...outcome }: CallOutcome, version: number | null): Promise<Usage> {
    const { isAside } = this.#call;
    const { model, service_tier: tier, usage } = response;
    const charge = this.#chargedUsd === null ? usage : { cost: this.#chargedUsd };
    const chargedNanos = isObject(charge) && !charge[UNFINISHED] ? readCharge(charge) : undefined;
    const result = {
      ...outcome,
      firstTokenMs: this.#firstTokenMs,
      durationMs: this.#elapsedMs(),
      ...(chargedNanos !== undefined && { chargedNanos }),
    };
    const fields = {
      id: this.id,
      model: typeof model === 'string' && model !== '' ? model : this.#call.model,
      service_tier: typeof tier === 'string' ? tier : null,
      ...(version !== null && { version }),
    };
    const read = await this.#parts.upstream.reader;
    let report: Usage;
    try {
      report = withResult(read({ ...fields, usage: usageOfResponse(response) }, isAside), result);
    } catch {
      // A usage that cannot be read leaves the call unmeasured.
      report = withResult(read(fields, isAside), result);
    }
    if (outcome.isRefused || isFinal(report)) return report;
    if (this.#quantity !== null) return withQuantity(report, this.#quantity);
    const inputTokens = report.inputTokens || this.#promptTokens;
    if (this.#payer === null || inputTokens === 0) return report;
    const seen = answerTokens(response);
    // The provider's first count of output is a placeholder, and no sign that an answer was seen.
    if (seen === 0 && report.inputTokens > 0) return report;
    const counted = { inputTokens, outputTokens: Math.max(report.outputTokens, seen) };
    return withResult(report, { ...result, counted });
  }

  /**
   * Counts the call in the metrics, under the requested model's name, which its failures have too.
   * A call that the state machine records as lost is counted by its group's leader.
   */
  count(report: Usage, { wasLost } = { wasLost: false }): void {
    const { inputTokens, cachedTokens, outputTokens } = report;
    const app = this.#payer?.app;
    this.#parts.metrics.modelCalled({
      model: this.#call.model,
      status: wasLost ? null : (resultOf(report)?.status ?? 'lost'),
      inputTokens,
      cachedTokens,
      outputTokens,
      firstTokenMs: this.#firstTokenMs === -1 ? null : this.#firstTokenMs,
      ...(app !== undefined && { app: { name: app, nanos: this.#nanos } }),
    });
  }

  #elapsedMs(): number {
    return Math.round(performance.now() - this.#startedAt);
  }
}
