/** The messages that the model gets in one turn. They are put into the request's body. */
import { listBytes, splitMessages, type MessageList } from '../../ingest/index.ts';
import type { OpenTurn } from '../begin/turn.ts';
import type { ModelCall } from '../call.ts';
import { checksumsOf } from '../end/sent-checksums.ts';
import type { PromptFacts, Recipe } from '../end/receipt.ts';
import { CHARS_PER_TOKEN } from '../plan/budgets.ts';
import { withoutPrefill } from '../protocols/contents.ts';
import { pausedPrompt, type PausedTurn } from './paused-turns.ts';

export type Source = Pick<Recipe, 'window' | 'cut' | 'history'>;

/** All methods throw ApiError. */
export abstract class Prompt {
  /** The estimated tokens of the last attempt, accurate enough only to compare attempts. */
  tokens: number;
  /** An attempt was refused or truncated because it exceeded the model's own limit of tokens. */
  isTooLong = false;
  /** The window's version. Null unless the chosen messages are the context's window. */
  version: number | null;
  /** The paused turn that this call resumes, and whose prompt the model gets again. */
  resumed: PausedTurn | undefined;
  protected readonly call: ModelCall;
  protected readonly turn: OpenTurn;
  /** The number of newest answers whose thinking is still valid. See Receipt. */
  protected freshCount: number | undefined;
  /**
   * Receipt members that describe the messages of the last attempt. They are stored only if
   * `version` is null, since a version already identifies the messages.
   */
  protected record: PromptFacts = {};
  /**
   * The window and cut rules that produced the last attempt. Empty if the whole request was sent.
   */
  protected source: Source = {};

  constructor(call: ModelCall, turn: OpenTurn) {
    this.call = call;
    this.turn = turn;
    this.version = turn.version;
    this.tokens = Math.max(1, turn.usedTokens);
    this.freshCount = call.protocol.withFreshThinking && turn.previous?.freshCount;
  }

  /** Chooses the messages of the first attempt. */
  abstract prepare(): Promise<void>;

  /**
   * Rebuilds the prompt that the model got before the pause, and appends the partial answer from
   * the request.
   */
  async resume(paused: PausedTurn): Promise<void> {
    const { protocol, body } = this.call;
    const before = await pausedPrompt(this.call, paused, this.turn.unstoredPrompt);
    const answer = body.messages.slice(withoutPrefill(body.messages).length);
    const messages = [...before.messages, ...answer];
    const fields = { ...body.fields, ...before.fields };
    const got = protocol.messagesOf({ fields, messages });
    const sent = Math.max(got.length, protocol.messagesOf(body).length);
    body.replace({ ...before, messages });
    this.resumed = paused;
    this.source = paused.recipe;
    this.version = null;
    this.tokens = listBytes(messages) / CHARS_PER_TOKEN;
    this.record = {
      differs: { sent, kept: got.length },
      held: checksumsOf(got, this.turn.recording),
    };
    // The program merges the paused and the resumed output into one answer, so the count from
    // before the pause applies. `facts` adds one for that answer.
    this.freshCount = paused.recipe.freshCount;
  }

  /** The recipe of the last attempt, before any omission. */
  get recipe(): Omit<Recipe, 'leftOut'> {
    return { ...this.source, count: this.turn.requestCount, freshCount: this.freshCount };
  }

  /** Shortens the prompt to at most `share` of its tokens. False if it cannot be shortened. */
  abstract shorten(share: number): Promise<boolean>;

  /** Drops all thinking after the model has refused it. False if that cannot help. */
  dropThinking(): boolean {
    const { protocol, body } = this.call;
    if (protocol.withFreshThinking === undefined || this.freshCount === 0) return false;
    // If the program's own history was sent unchanged, the gateway did not invalidate the thinking.
    // The program then gets the refusal, as it would without the gateway.
    if (this.turn.own !== undefined && this.freshCount === undefined && !body.isPartial)
      return false;
    this.freshCount = 0;
    body.replace({ messages: this.withFreshThinking(splitMessages(body.chosenJson)) });
    return true;
  }

  /** The counts of the request's messages and of the chosen ones, once they are known. */
  get differs(): PromptFacts['differs'] {
    return this.record.differs;
  }

  /** The members that the prompt adds to the answer's receipt. */
  facts(): PromptFacts {
    const freshCount = this.freshCount === undefined ? undefined : this.freshCount + 1;
    return {
      freshCount,
      isCut: this.call.body.isPartial || undefined,
      ...(this.version === null && this.record),
    };
  }

  /** The checksums of these messages and of their system prompt. */
  checksumsOf(messages: MessageList): PromptFacts['held'] {
    const { protocol, body } = this.call;
    return checksumsOf(protocol.messagesOf({ fields: body.fields, messages }), this.turn.recording);
  }

  withFreshThinking(messages: MessageList): MessageList {
    const count = this.freshCount;
    if (count === undefined || this.resumed !== undefined) return messages;
    return this.call.protocol.withFreshThinking?.(messages, count) ?? messages;
  }
}
