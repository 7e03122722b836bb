/** The attempts of one turn at the upstream: whether a refusal is worth another, and what their end shows about the model's size. */
import { ApiError } from '../../base/errors.ts';
import { pause } from '../../base/pause.ts';
import { SHRINK, withoutQuotes, type Refusal, type TooLong } from '../../models/index.ts';
import { budgetWithin, sizedName } from '../plan/budgets.ts';
import type { ModelCall } from '../call.ts';
import type { GatewayParts } from '../parts.ts';
import { OwnPrompt } from '../prompts/own-prompt.ts';
import type { Prompt } from '../prompts/prompt.ts';
import { WindowPrompt } from '../prompts/window-prompt.ts';
import { settingsFor } from '../plan/settings.ts';
import type { OpenTurn } from '../begin/turn.ts';

/** Enough to come from the largest guess down to the smallest model. */
const SHORTER_MAX = 12;
/** The pauses after refusals of a crowded server. Each is up to twice as long, so that callers part. */
const CROWDED_MS = [250, 500, 1000, 2000, 4000];
/** A model that has read fewer tokens may have had the others in its cache. */
const TRUNCATED_TOKENS_MIN = 1024;
/** Below this share of the tokens that it was sent, a model has not read them all. */
const READ_SHARE_MIN = 0.9;

/** Messages that were refused as too long. */
interface Refused {
  readonly refusal: TooLong;
  readonly usedTokens: number;
  /** The store cannot tell the tokens of all that it has. */
  readonly isUncounted: boolean;
}

export class Attempts {
  readonly prompt: Prompt;
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #turn: OpenTurn;
  readonly #model: string;
  readonly #refused: Refused[] = [];
  readonly #leastTokens: () => number;
  #pauses = 0;

  constructor(parts: GatewayParts, call: ModelCall, turn: OpenTurn) {
    this.prompt =
      turn.own === undefined ? new WindowPrompt(call, turn) : new OwnPrompt(call, turn, turn.own);
    this.#parts = parts;
    this.#call = call;
    this.#turn = turn;
    this.#model = sizedName(call);
    this.#leastTokens = call.body.measure(call.protocol.leastTokensOf);
  }

  /** False if no other attempt can help, or if the store fails. The program then gets the refusal. */
  async prepareNext(refusal: Refusal, signal: AbortSignal): Promise<boolean> {
    try {
      if (refusal.kind === 'tooLong') return await this.#shorten(refusal);
      if (refusal.kind === 'staleThinking') return await this.prompt.dropThinking();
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
      const sent = this.#tokensIfTruncated(read);
      if (sent !== null && sizes.truncated(this.#model, { taken: read, sent })) this.#noteTooLong();
      await this.#learnFromRefusals(read);
      sizes.took(this.#model, read);
      if (this.prompt instanceof OwnPrompt && this.prompt.isWhole && sent === null)
        sizes.noteTaken(this.#model, this.#call.body.messageBytes);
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
    return ms !== undefined && pause(ms * (1 + Math.random()), signal);
  }

  async #shorten(given: TooLong): Promise<boolean> {
    const { protocol, body } = this.#call;
    const usedTokens = await this.prompt.usedTokens();
    const refusal = withoutQuotes(given, body.sentJson, JSON.stringify(body.fields));
    if (refusal.isOfModel) this.#noteTooLong();
    if (!body.isWhole) return false;
    if (refusal.limit !== null && refusal.isOfModel)
      this.#parts.sizes.stated(this.#model, refusal.limit);
    const isUncounted = protocol.hasUncounted(body.sentJson);
    const count = this.#refused.push({ refusal, usedTokens, isUncounted });
    const share = this.#shareThatFits(refusal, usedTokens);
    return count <= SHORTER_MAX && share > 0 && this.prompt.shorten(usedTokens, share);
  }

  #noteTooLong(): void {
    if (this.#turn.own !== undefined)
      this.#parts.sizes.noteTooLong(this.#model, this.#call.body.messageBytes);
    this.prompt.noteTooLong();
  }

  /** Of the refused messages. 0 or less: the room that the request keeps for its answer leaves none. */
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
  async #learnFromRefusals(read: number): Promise<void> {
    const last = this.#refused.at(-1);
    if (last === undefined) return;
    const { refusal, isUncounted, usedTokens } = last;
    if (!refusal.isOfModel || refusal.limit !== null || isUncounted) return;
    const tokens = await this.prompt.usedTokens();
    const taken = read || tokens;
    const sent = (usedTokens * taken) / tokens;
    this.#parts.sizes.refused(this.#model, { taken, sent, answerTokens: this.#answerTokens });
  }

  /** Null unless it is sure that the model has read fewer tokens than it was sent. Ollama does that silently. */
  #tokensIfTruncated(read: number): number | null {
    const { protocol, body } = this.#call;
    if (protocol.isEditedByProvider(body.fields)) return null;
    if (read < TRUNCATED_TOKENS_MIN || read >= READ_SHARE_MIN * this.prompt.countedTokens)
      return null;
    // Our own count would not do: tokenizers differ, and templates leave out reasoning.
    const least = this.#leastTokens();
    return read < READ_SHARE_MIN * least ? least : null;
  }

  /** Gives the context the budget that the model's size leaves, so that the answer's append cuts to it. */
  async #refit(): Promise<void> {
    const { store, sizes } = this.#parts;
    const info = await this.#turn.conversation.info();
    if (info === null) return;
    const fit = (await settingsFor(this.#call, info, sizes, { wasRefused: true })).change?.fit;
    if (fit !== undefined) await store.put(this.#turn.conversation.context, { fit });
  }
}
