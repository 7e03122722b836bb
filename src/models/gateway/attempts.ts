/**
 * The attempts of one turn at the upstream: which window each has, whether a refusal is worth
 * another, and what their end shows about the model's size.
 */
import { ApiError } from '../../base/errors.ts';
import { pause } from '../../base/pause.ts';
import type { WindowFields, WindowParts } from '../../service/index.ts';
import { SHRINK, withoutQuotes, type Refusal, type TooLong } from '../refusal.ts';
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
      const sent = await this.#tokensIfTruncated(read);
      if (sent !== null) sizes.truncated(this.#model, { taken: read, sent });
      this.#learnFromRefusals(read);
      sizes.took(this.#model, read);
      if (sent !== null || this.#refused.length > 0) await this.#refit();
      return { wasTruncated: sent !== null };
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
    const refusal = withoutQuotes(given, refused.messages, JSON.stringify(body.fields));
    if (refusal.limit !== null && refusal.isOfModel)
      this.#parts.sizes.stated(this.#model, refusal.limit);
    const usedTokens = refused.fields.used_tokens;
    const isUncounted = protocol.hasUncounted(refused.messages);
    const share = this.#shareThatFits(refusal, usedTokens);
    if (this.#refused.push({ refusal, usedTokens, isUncounted }) > SHORTER_MAX || share <= 0)
      return false;
    const shorter = await this.#smallerWindow(Math.floor(usedTokens * share));
    this.#use(shorter);
    return shorter.messages.length < refused.messages.length;
  }

  /** Of a refused window. 0 or less: the room that the request keeps for its answer leaves none. */
  #shareThatFits({ limit, sent }: TooLong, usedTokens: number): number {
    if (limit === null) return SHRINK;
    // The input alone would fit, so the server counts the answer too.
    const countsAnswer = sent !== null && sent < limit && this.#answerTokens > 0;
    const room = countsAnswer ? limit - this.#answerTokens : budgetWithin(limit, this.#call, 0);
    const share = room / (sent ?? usedTokens);
    return share < 1 ? share : SHRINK;
  }

  get #answerTokens(): number {
    const { protocol, body } = this.#call;
    return protocol.roomOf(body.fields).answerTokens ?? 0;
  }

  /** A stated size is known already. */
  #learnFromRefusals(read: number): void {
    const last = this.#refused.at(-1);
    if (last === undefined || this.#smaller === null) return;
    const { refusal, isUncounted, usedTokens } = last;
    if (!refusal.isOfModel || refusal.limit !== null || isUncounted) return;
    const taken = read || this.#smaller.usedTokens;
    const sent = (usedTokens * taken) / this.#smaller.usedTokens;
    this.#parts.sizes.refused(this.#model, { taken, sent, answerTokens: this.#answerTokens });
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

  /** Gives the context the budget that the model's size leaves, so that the answer's append cuts to it. */
  async #refit(): Promise<void> {
    const { store, sizes } = this.#parts;
    const info = await this.#turn.conversation.info();
    if (info === null || (await store.atomicCalls()) === null) return;
    const fit = (await settingsFor(this.#call, info, sizes)).change?.fit;
    if (fit !== undefined) await store.put(this.#call.context, { fit });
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
