/**
 * The attempts of one turn at the upstream: which window each has, whether a refusal is worth
 * another, and what their end shows about the model's size.
 */
import { ApiError } from '../../base/errors.ts';
import { pause } from '../../base/pause.ts';
import { readReport, type WindowFields, type WindowParts } from '../../service/index.ts';
import { SHRINK, statedLimit, type Refusal, type TooLong } from '../refusal.ts';
import type { OpenTurn } from './begin.ts';
import { budgetWithin, sizedName } from './budgets.ts';
import type { ModelCall } from './call.ts';
import type { GatewayParts } from './parts.ts';
import { settingsFor } from './settings.ts';

/** Enough to come from the largest guess down to the smallest model. */
const SHORTER_MAX = 12;
/** The pauses after refusals of a crowded server. Each is up to twice as long, so that callers part. */
const CROWDED_MS = [250, 500, 1000, 2000, 4000];
/** A model that has read fewer tokens may have had the others in its cache. */
const TRUNCATED_TOKENS_MIN = 1024;
/** Below this share of the tokens that it was sent, a model has not read them all. */
const READ_SHARE_MIN = 0.9;

/** A window that was refused as too long. */
interface Refused {
  readonly refusal: TooLong;
  readonly usedTokens: number;
  /** The store cannot tell the tokens of all that it has. */
  readonly isUncounted: boolean;
}

export class Attempts {
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #turn: OpenTurn;
  readonly #model: string;
  #version: number;
  /** The budget and the size of a window that is smaller than the context's. */
  #smaller: { readonly budget: number; readonly usedTokens: number } | null = null;
  readonly #refused: Refused[] = [];
  #pauses = 0;

  constructor(parts: GatewayParts, call: ModelCall, turn: OpenTurn) {
    this.#parts = parts;
    this.#call = call;
    this.#turn = turn;
    this.#model = sizedName(call);
    this.#version = turn.version;
  }

  /** Of the window. */
  get version(): number {
    return this.#version;
  }

  /** False: the model gets less than the context's window, so its usage says nothing about that. */
  get hasWholeWindow(): boolean {
    return this.#smaller === null;
  }

  /** Puts the window into the request, unless it holds all that the request has. Throws ApiError. */
  async prepareFirst(): Promise<void> {
    const { wholeCount, isWindowWhole, budget } = this.#turn;
    if (wholeCount !== null && isWindowWhole) return;
    let window = await this.#window();
    if (window.fields.token_budget > budget && window.fields.used_tokens > budget) {
      window = await this.#smallerWindow(budget);
    }
    this.#version = window.fields.version;
    if (wholeCount === null || !windowHolds(window.fields, wholeCount)) this.#use(window);
  }

  /** False if no other attempt can help, or if the store fails. The program then gets the refusal. */
  async prepareNext(refusal: Refusal, signal: AbortSignal): Promise<boolean> {
    try {
      if (refusal.kind === 'tooLong') return await this.#shorten(refusal);
      return refusal.kind === 'crowded' && (await this.#waitForRoom(signal));
    } catch (error) {
      if (error instanceof ApiError) return false;
      throw error;
    }
  }

  /** The model has answered. `read`: the input tokens of its usage; 0 if it has none. */
  async learn(read: number): Promise<{ wasTruncated: boolean }> {
    const { sizes } = this.#parts;
    try {
      const dropped = await this.#tokensIfTruncated(read);
      if (dropped !== null) sizes.tookOnly(this.#model, { taken: read, sent: dropped });
      const refused = this.#learnFromRefusals(read);
      sizes.took(this.#model, read);
      if (dropped !== null || refused !== null) await this.#refit(refused);
      return { wasTruncated: dropped !== null };
    } catch (error) {
      // The answer must not fail for this. The next call fits the context.
      if (error instanceof ApiError) return { wasTruncated: false };
      throw error;
    }
  }

  async #waitForRoom(signal: AbortSignal): Promise<boolean> {
    const ms = CROWDED_MS[this.#pauses++];
    if (ms === undefined || !(await pause(ms * (1 + Math.random()), signal))) return false;
    if (!this.#call.body.isWhole) this.#use(await this.#window());
    return true;
  }

  async #shorten(given: TooLong): Promise<boolean> {
    const { protocol, body } = this.#call;
    const refused = await this.#window();
    const limit = statedLimit(given, refused.messages, JSON.stringify(body.fields));
    const refusal = { ...given, limit, sent: limit === null ? null : given.sent };
    const { sent, isOfModel } = refusal;
    if (limit !== null && isOfModel) this.#parts.sizes.stated(this.#model, limit);
    const usedTokens = refused.fields.used_tokens;
    const isUncounted = protocol.hasUncounted(refused.messages);
    if (this.#refused.push({ refusal, usedTokens, isUncounted }) > SHORTER_MAX) return false;
    const room = limit === null ? Infinity : budgetWithin(limit, this.#call, 0);
    const share = room / (sent ?? usedTokens);
    const shorter = await this.#smallerWindow(
      Math.floor(usedTokens * (share < 1 ? share : SHRINK)),
    );
    this.#use(shorter);
    return shorter.messages.length < refused.messages.length;
  }

  /** Returns the provider's tokens of the window that was refused first; null unless the model was the cause. */
  #learnFromRefusals(read: number): number | null {
    const first = this.#refused[0];
    const last = this.#refused.at(-1);
    if (!first || !last?.refusal.isOfModel || this.#smaller === null) return null;
    const taken = read || this.#smaller.usedTokens;
    const scale = taken / this.#smaller.usedTokens;
    if (last.refusal.limit === null && !last.isUncounted) {
      this.#parts.sizes.tookOnly(this.#model, { taken, sent: last.usedTokens * scale });
    }
    return first.refusal.sent ?? Math.ceil(first.usedTokens * scale);
  }

  /** Null unless it is sure that the model has read fewer tokens than it was sent. Ollama does that silently. */
  async #tokensIfTruncated(read: number): Promise<number | null> {
    const { protocol, body } = this.#call;
    if (read < TRUNCATED_TOKENS_MIN || read >= READ_SHARE_MIN * this.#turn.countedTokens)
      return null;
    const { fields, messages } = await this.#window();
    // Our own count would not do: tokenizers differ, and templates leave out reasoning.
    const least =
      fields.version === this.#version ? protocol.leastTokensOf(body.fields, messages) : 0;
    return read < READ_SHARE_MIN * least ? least : null;
  }

  /** Gives the context the budget that the model's size leaves, and the size of the window that was refused. */
  async #refit(refusedTokens: number | null): Promise<void> {
    const { store, sizes } = this.#parts;
    const { context } = this.#call;
    const info = await this.#turn.conversation.info();
    if (info === null || (await store.atomicCalls()) === null) return;
    const fit = (await settingsFor(this.#call, info, sizes)).change?.fit;
    if (fit !== undefined) await store.put(context, { fit });
    if (refusedTokens === null) return;
    const size = {
      version: this.#version,
      input_tokens: Math.min(refusedTokens, 1e9),
      refused: true,
    };
    await store.usage(context, await readReport(size));
  }

  async #smallerWindow(tokens: number): Promise<WindowParts> {
    const budget = Math.max(1, tokens);
    const window = await this.#turn.conversation.window(this.#call.protocol.format, budget);
    this.#smaller = { budget, usedTokens: Math.max(1, window.fields.used_tokens) };
    return window;
  }

  #window(): Promise<WindowParts> {
    return this.#turn.conversation.window(
      this.#call.protocol.format,
      this.#smaller?.budget ?? null,
    );
  }

  #use(window: WindowParts): void {
    const { protocol, body } = this.#call;
    body.replace(protocol.withWindow(body.fields, window));
  }
}

/** Whether the window has `count` messages of the log, and nothing else. */
function windowHolds({ segments, truncated }: WindowFields, count: number): boolean {
  if (truncated || segments.some(({ type }) => type !== 'live')) return false;
  return segments.reduce((sum, { from_seq, to_seq }) => sum + to_seq - from_seq + 1, 0) >= count;
}
