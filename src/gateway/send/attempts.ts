/**
 * The attempts to send one turn to the model. Prepares a retry after a refusal, and learns the
 * model's size (its limit of tokens) from the results.
 */
import { nullOn } from '../../base/errors.ts';
import { reasonOf } from '../../base/jobs/job.ts';
import type { JsonObject } from '../../base/json.ts';
import { pause, within } from '../../base/pause.ts';
import { listBytes, splitMessages, type MessageList } from '../../ingest/index.ts';
import { isTruncated, SHRINK, withoutQuotes } from '../../models/index.ts';
import type { CallOutcome, Refusal, SizeKey, TooLong } from '../../models/index.ts';
import { budgetWithin, fallbackOf, sizeKeyOf, type TrialFit } from '../plan/budgets.ts';
import type { ModelCall } from '../call.ts';
import type { PromptFacts, Recipe } from '../end/receipt.ts';
import { Omissions } from '../omit/omissions.ts';
import type { GatewayParts } from '../parts.ts';
import { OwnPrompt } from '../prompts/own-prompt.ts';
import { pauseKey } from '../prompts/paused-turns.ts';
import type { Prompt } from '../prompts/prompt.ts';
import { WindowPrompt } from '../prompts/window-prompt.ts';
import { settingsFor } from '../plan/settings.ts';
import { hasUncounted } from '../protocols/contents.ts';
import type { OpenTurn } from '../begin/turn.ts';

/**
 * The most times that one turn's prompt is shortened. It is enough to get from a million tokens
 * down to a small local model.
 */
const SHORTER_MAX = 12;
/**
 * The largest share of the prompt that the first and the second shortening may keep, whatever token
 * counts the server reports. Later shortenings keep at most SHRINK, so that wrong counts cannot
 * stall the search.
 */
const SHARES_MAX = [1, 0.9];
/**
 * Backoff delays after refusals by an overloaded server. Jitter lengthens each by up to 100%, so
 * that callers do not retry together.
 */
const CROWDED_MS = [250, 500, 1000, 2000, 4000];
const REFIT_WAIT_MS = 1000;
const SAMPLE_BYTES = 1024 * 1024;

/** For `catch`: returns null if a past window can no longer be read, as after an erasure. */
const nullIfWindowGone = nullOn(
  'invalid_request',
  'context_not_found',
  'context_purged',
  'context_tombstoned',
);

export class Attempts {
  readonly prompt: Prompt;
  readonly omissions: Omissions;
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #turn: OpenTurn;
  readonly #model: SizeKey;
  /** The size of the messages that were sent. */
  readonly #measured: () => { readonly sent: number; readonly bytes: number };
  #pauses = 0;
  #shortenings = 0;
  /** The tokens of the last refused attempt, if the refusal stated no limit. */
  #refusedTokens: number | null = null;
  #isFitDue = false;
  #wasTruncated = false;

  constructor(parts: GatewayParts, call: ModelCall, turn: OpenTurn) {
    this.prompt =
      turn.own === undefined ? new WindowPrompt(call, turn) : new OwnPrompt(call, turn, turn.own);
    const { omissions: memory, logger } = parts;
    this.omissions = new Omissions({ call, turn, prompt: this.prompt, memory, logger });
    this.#parts = parts;
    this.#call = call;
    this.#turn = turn;
    this.#model = sizeKeyOf(call);
    this.#measured = call.body.measure((messages) => ({
      sent:
        this.#guarded(() =>
          call.protocol.leastTokensOf(
            call.body.isHeavy ? newestOf(messages) : messages,
            call.body.fields,
          ),
        ) || 0,
      bytes: listBytes(messages),
    }));
  }

  /** The window's version. Null unless the model gets the context's window unchanged. */
  get version(): number | null {
    return this.omissions.isActive ? null : this.prompt.version;
  }

  /** Chooses the messages of the first attempt. Throws ApiError. */
  async prepare(): Promise<void> {
    const { paused } = this.#turn;
    if (paused !== undefined) await this.prompt.resume(paused).catch(nullIfWindowGone);
    if (this.prompt.resumed === undefined) await this.prompt.prepare();
  }

  /**
   * The members that the attempts add to the receipt of this response. Call it only once, because
   * it also records a paused turn and the contents that the model has refused.
   */
  finish(response: JsonObject): PromptFacts {
    const recipe = this.#notePause(response);
    return {
      ...this.prompt.facts(),
      ...this.omissions.finish(response),
      ...(recipe && { recipe }),
    };
  }

  /**
   * If the response pauses the turn, records how its prompt was built (the recipe), and caches that
   * under the resume token. Returns the recipe for the receipt, unless its window belongs to
   * another context: a receipt cannot say which context is meant.
   */
  #notePause(response: JsonObject): Recipe | undefined {
    const { protocol } = this.#call;
    const token = protocol.resumeTokenIn?.(response);
    if (token === undefined && !protocol.isPaused?.(response)) return undefined;
    const { resumed } = this.prompt;
    const recipe = resumed?.recipe ?? { ...this.prompt.recipe, leftOut: this.omissions.indexes };
    const { context } = (resumed ?? this.#turn.own ?? this.#turn).conversation;
    if (token !== undefined)
      this.#parts.pauses.set(pauseKey(this.#call, token), { recipe, context });
    return context === this.#turn.conversation.context ? recipe : undefined;
  }

  /**
   * Prepares another attempt. Returns false if no retry can help or the store fails. The program
   * then gets the refusal.
   */
  async prepareNext(refusal: Refusal, signal: AbortSignal): Promise<boolean> {
    const mayHelp = await this.#remedy(refusal, signal);
    if (mayHelp && this.#call.body.isWhole) this.omissions.apply();
    return mayHelp;
  }

  async #remedy(refusal: Refusal, signal: AbortSignal): Promise<boolean> {
    if (this.prompt.resumed !== undefined && refusal.kind !== 'crowded') {
      // The remedies below change the messages, but a resume token is valid only with the messages
      // of the paused request.
      if (this.#call.protocol.resumeTokenIn?.(this.#call.body.fields) !== undefined) return false;
      this.prompt.resumed = undefined;
    }
    if (refusal.kind === 'content') return this.omissions.afterRefusal(refusal);
    if (refusal.kind === 'tooLong') return this.#shorten(refusal).catch(this.#warn);
    if (refusal.kind === 'staleThinking') return this.prompt.dropThinking();
    const ms = refusal.kind === 'crowded' ? CROWDED_MS[this.#pauses++] : undefined;
    return ms !== undefined && pause(ms * (1 + Math.random()), signal);
  }

  /**
   * Learns the model's size from `read`, the input tokens that the upstream reported (0 if
   * unknown). Never throws.
   */
  learn(read: number): { wasTruncated: boolean } {
    return { wasTruncated: this.#guarded(() => this.#learn(read)) };
  }

  /**
   * Adjusts the context's budget to the model size that this turn has revealed, or takes back the
   * trial fit of a failed call. Call it after the answer is stored. Never rejects.
   */
  async refit({ status }: CallOutcome): Promise<void> {
    const failed = status === 'failed' ? this.#turn.trial : undefined;
    if (!this.#isFitDue && failed === undefined) return;
    await within(REFIT_WAIT_MS, this.#refit(failed).catch(this.#warn), undefined);
  }

  #learn(read: number): boolean {
    const { sizes } = this.#parts.upstream;
    const { context } = this.#turn.conversation;
    this.#wasTruncated = this.#seemsTruncated(read);
    const reading = this.#wasTruncated && { taken: read, ...this.#measured() };
    if (reading && sizes.truncated(this.#model, context, reading)) this.prompt.isTooLong = true;
    if (this.#refusedTokens !== null) {
      const taken = read || this.prompt.tokens;
      const sent = (this.#refusedTokens * taken) / this.prompt.tokens;
      sizes.refused(this.#model, { taken, sent }, this.#answerTokens);
    }
    sizes.took(this.#model, read);
    this.#isFitDue = this.#wasTruncated || this.#shortenings > 0;
    return this.#wasTruncated;
  }

  async #shorten(given: TooLong): Promise<boolean> {
    const { body } = this.#call;
    if (!body.isWhole) return false;
    const refusal = withoutQuotes(given, ...body.memberJsons);
    const { isOfModel, limit } = refusal;
    this.prompt.isTooLong ||= isOfModel;
    if (isOfModel && limit !== null) {
      this.#parts.upstream.sizes.stated(this.#model, limit);
      this.#isFitDue = true;
    }
    const revealsSize = isOfModel && limit === null && !hasUncounted(splitMessages(body.sentJson));
    this.#refusedTokens = revealsSize ? this.prompt.tokens : null;
    const share = Math.min(this.#shareThatFits(refusal), SHARES_MAX[this.#shortenings] ?? SHRINK);
    return ++this.#shortenings <= SHORTER_MAX && share > 0 && this.prompt.shorten(share);
  }

  /**
   * The share of the refused prompt that should fit the model. 0 or less if the tokens reserved for
   * the answer take up the whole limit.
   */
  #shareThatFits({ limit, sent }: TooLong): number {
    if (limit === null) return SHRINK;
    const answerTokens = this.#answerTokens;
    // The input alone is below the limit, so the server must be counting the tokens reserved for
    // the answer too.
    const countsAnswer = sent !== null && sent < limit && answerTokens > 0;
    const room = countsAnswer ? limit - answerTokens : budgetWithin(limit, this.#call, 0);
    // vLLM stops counting tokens at its limit, and not every version says so. A reported total
    // within one token of the limit is thus only a lower bound, and our own estimate is used.
    const isCounted = sent !== null && Math.abs(sent + answerTokens - limit) > 1;
    const share = room / (isCounted ? sent : this.prompt.tokens);
    return share < 1 ? share : SHRINK;
  }

  get #answerTokens(): number {
    const { protocol, body } = this.#call;
    return protocol.roomOf(body.fields).answerTokens ?? 0;
  }

  /** Whether the server may have truncated the prompt without an error, as Ollama does. */
  #seemsTruncated(read: number): boolean {
    const { protocol, body } = this.#call;
    if (protocol.isEditedByProvider(body.fields)) return false;
    const counted = this.version === null ? this.prompt.tokens : this.#turn.countedTokens;
    return isTruncated(read, counted, () => this.#measured().sent);
  }

  async #refit(failed: TrialFit | undefined): Promise<void> {
    const { store, upstream } = this.#parts;
    const info = await this.#turn.conversation.info();
    if (info === null) return;
    const cause = { wasRefused: true, isOfModel: this.prompt.isTooLong || this.#wasTruncated };
    const learnt = this.#isFitDue
      ? (await settingsFor(this.#call, info, upstream.sizes, cause)).change?.fit
      : undefined;
    const change = learnt ? { fit: learnt } : failed && fallbackOf(failed, info);
    if (change !== undefined && Object.keys(change).length > 0)
      await store.putPlanned(this.#turn.conversation.context, change);
  }

  #guarded<T>(work: () => T): T | false {
    try {
      return work();
    } catch (error) {
      return this.#warn(error);
    }
  }

  readonly #warn = (error: unknown): false => {
    const fields = { type: 'call_not_fitted', reason: reasonOf(error) };
    this.#parts.logger.warn(fields, "a call could not be fitted to its model's size");
    return false;
  };
}

/** The last messages, of about SAMPLE_BYTES. They bound the tokens of a list that is too heavy to parse again. */
function newestOf(messages: MessageList): MessageList {
  let bytes = 0;
  const older = messages.findLastIndex(({ json }) => (bytes += json.length) > SAMPLE_BYTES);
  return messages.slice(older + 1);
}
