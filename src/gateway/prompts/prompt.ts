/** The messages that the model gets in one turn. They are put into the request's body. */
import { splitMessages, type MessageList } from '../../ingest/index.ts';
import type { OpenTurn } from '../begin/turn.ts';
import type { ModelCall } from '../call.ts';
import { checksumsOf } from '../end/sent-checksums.ts';
import type { PromptFacts } from '../end/receipt.ts';
import type { Choice } from '../protocols/protocol.ts';

/** `kept` has notes in place of refused contents. `dropped`: the messages that had those. */
interface Omission extends Choice {
  /** For the record, in which a message counts as sent if its text was. */
  readonly withFiles: MessageList;
  readonly counts: PromptFacts['leftOut'];
}

/** All methods throw ApiError. */
export abstract class Prompt {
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
  /** Null unless the chosen messages are the context's window. */
  protected windowVersion: number | null;
  /** Takes the place of `record` while contents are left out. */
  #omissionRecord: PromptFacts | null = null;

  constructor(call: ModelCall, turn: OpenTurn) {
    this.call = call;
    this.turn = turn;
    this.windowVersion = turn.version;
    this.tokens = Math.max(1, turn.usedTokens);
    this.freshCount = call.protocol.withFreshThinking && turn.previous?.freshCount;
  }

  /** Of the window; null unless the model gets the context's window as it is. */
  get version(): number | null {
    return this.#omissionRecord === null ? this.windowVersion : null;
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
    if (this.turn.own !== undefined && this.freshCount === undefined && !body.isPartial)
      return false;
    this.freshCount = 0;
    body.replace({ messages: this.withFreshThinking(splitMessages(body.chosenJson)) });
    return true;
  }

  /** Null: the next attempt has the chosen messages as they are. */
  omit(omission: Omission | null): void {
    const { protocol, body } = this.call;
    this.#omissionRecord = null;
    if (omission === null) return body.omit(null);
    const kept = this.withFreshThinking(omission.kept);
    body.omit(protocol.validCut?.({ kept, dropped: omission.dropped }, body) ?? kept);
    const differs = this.record.differs ?? { sent: kept.length, kept: kept.length };
    this.#omissionRecord = {
      differs,
      held: this.held(omission.withFiles),
      leftOut: omission.counts,
    };
  }

  /** For the answer's receipt. */
  facts(): PromptFacts {
    const freshCount = this.freshCount === undefined ? undefined : this.freshCount + 1;
    const record = this.#omissionRecord ?? this.record;
    return {
      freshCount,
      isCut: this.call.body.isPartial || undefined,
      ...(this.version === null && record),
    };
  }

  /** The record of these messages, and of the system prompt that goes with them. */
  protected held(messages: MessageList): PromptFacts['held'] {
    const { protocol, body } = this.call;
    return checksumsOf(protocol.messagesOf({ fields: body.fields, messages }), this.turn.recording);
  }

  protected withFreshThinking(messages: MessageList, count = this.freshCount): MessageList {
    if (count === undefined) return messages;
    return this.call.protocol.withFreshThinking?.(messages, count) ?? messages;
  }
}
