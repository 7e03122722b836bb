/** The messages that the model gets in one turn. They are put into the request's body. */
import { splitMessages, type MessageList } from '../../ingest/index.ts';
import type { OpenTurn } from '../begin/turn.ts';
import type { ModelCall } from '../call.ts';
import { checksumsOf } from '../end/sent-checksums.ts';
import type { PromptFacts } from '../end/receipt.ts';

/** All methods throw ApiError. */
export abstract class Prompt {
  /** The estimated size of the last attempt, good only for comparing attempts. */
  tokens: number;
  /** The model has refused or truncated an attempt because of its own size. */
  isTooLong = false;
  /** The window's version. Null unless the chosen messages are the context's window. */
  version: number | null;
  protected readonly call: ModelCall;
  protected readonly turn: OpenTurn;
  /** The number of newest answers whose thinking is still valid. See Receipt. */
  protected freshCount: number | undefined;
  /** The messages of the last attempt. Recorded while `version` is null. */
  protected record: PromptFacts = {};

  constructor(call: ModelCall, turn: OpenTurn) {
    this.call = call;
    this.turn = turn;
    this.version = turn.version;
    this.tokens = Math.max(1, turn.usedTokens);
    this.freshCount = call.protocol.withFreshThinking && turn.previous?.freshCount;
  }

  /** Chooses the messages of the first attempt. */
  abstract prepare(): Promise<void>;

  /** Leaves at most this share of the messages. False if they cannot be fewer. */
  abstract shorten(share: number): Promise<boolean>;

  /** Drops all thinking after the model has refused it. False if that cannot help. */
  dropThinking(): boolean {
    const { protocol, body } = this.call;
    if (protocol.withFreshThinking === undefined || this.freshCount === 0) return false;
    // If the program's own history was sent unchanged, the program gets the refusal.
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
      mayLackTask: this.call.body.mayLackTask || undefined,
      ...(this.version === null && this.record),
    };
  }

  /** The checksums of these messages and of their system prompt. */
  checksumsOf(messages: MessageList): PromptFacts['held'] {
    const { protocol, body } = this.call;
    return checksumsOf(protocol.messagesOf({ fields: body.fields, messages }), this.turn.recording);
  }

  withFreshThinking(messages: MessageList, count = this.freshCount): MessageList {
    if (count === undefined) return messages;
    return this.call.protocol.withFreshThinking?.(messages, count) ?? messages;
  }
}
