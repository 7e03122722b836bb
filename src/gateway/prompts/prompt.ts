/** The messages that the model gets in one turn. They are put into the request's body. */
import { splitMessages, type MessageList } from '../../ingest/index.ts';
import type { OpenTurn } from '../begin/turn.ts';
import type { ModelCall } from '../call.ts';
import type { PromptFacts } from '../end/receipt.ts';

/** All methods throw ApiError. */
export abstract class Prompt {
  /** Of the window; null unless the model gets the context's window as it is. */
  version: number | null;
  /** Of the last attempt. An estimate that is good only for comparing attempts. */
  tokens: number;
  /** The model has refused or truncated an attempt because of its own size. */
  isTooLong = false;
  protected readonly call: ModelCall;
  protected readonly turn: OpenTurn;
  /** See Receipt. */
  protected freshCount: number | undefined;
  /** The messages of the last attempt. Recorded while `version` is null. */
  protected record: PromptFacts = {};

  constructor(call: ModelCall, turn: OpenTurn) {
    this.call = call;
    this.turn = turn;
    this.version = turn.version;
    this.tokens = Math.max(1, turn.usedTokens);
    this.freshCount = call.protocol.withFreshThinking && turn.freshCount;
  }

  /** Before the first attempt. */
  abstract prepare(): Promise<void>;

  /** Leaves at most this share of the messages. False if they cannot be fewer. */
  abstract shorten(share: number): Promise<boolean>;

  /** Leaves out their thinking, which the model has refused. False if that is no remedy. */
  dropThinking(): boolean {
    const { protocol, body } = this.call;
    if (protocol.withFreshThinking === undefined || this.freshCount === 0) return false;
    // In its own history, only a cut is the gateway's doing. Any other refusal is for the program.
    if (this.turn.own !== undefined && this.freshCount === undefined) return false;
    this.freshCount = 0;
    body.replace({ messages: this.withFreshThinking(splitMessages(body.sentJson)) });
    return true;
  }

  /** For the answer's receipt. */
  facts(): PromptFacts {
    const freshCount = this.freshCount === undefined ? undefined : this.freshCount + 1;
    const isCut = this.call.body.isCut || undefined;
    return { freshCount, isCut, ...(this.version === null && this.record) };
  }

  protected withFreshThinking(messages: MessageList, count = this.freshCount): MessageList {
    if (count === undefined) return messages;
    return this.call.protocol.withFreshThinking?.(messages, count) ?? messages;
  }
}
