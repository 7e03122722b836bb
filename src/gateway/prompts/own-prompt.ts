/**
 * The program keeps the history: the model gets the request as it came. If that must be cut, it gets
 * some of the request's own messages as they were spelt, and never another message of the log.
 */
import { dialectOf } from '../../base/dialects.ts';
import { listBytes, WireMessage, type MessageList } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { SUMMARY_PREFIX } from '../../service/index.ts';
import { CHARS_PER_TOKEN, sizedName } from '../plan/budgets.ts';
import type { ModelCall } from '../call.ts';
import { heldOf } from '../end/held.ts';
import { itemsOf } from '../plan/history.ts';
import { isSystem, promptOf } from '../plan/named.ts';
import type { OpenTurn, OwnHistory } from '../begin/turn.ts';
import { chooseMessages, isAnswer, isCompaction, isQuestion } from './cut-request.ts';
import type { Window } from '../protocols/protocol.ts';
import type { Prompt } from './prompt.ts';

/** Each further window in the search for a cut has at most this share of the one before. */
const STEP_SHARE = 0.9;
/** Of the size that a cut aims at. It is below the window's quarter, because characters only estimate tokens. */
const OPENING_SHARE = 0.2;

interface Selection {
  /** Of the request's messages that stay. */
  readonly indexes: readonly number[];
  /** A summary and passages of the others, by the index that each precedes. */
  readonly added?: readonly { readonly message: WireMessage; readonly before: number }[];
}

/** It holds no message of the request, which may be dropped. */
interface Cut extends Selection {
  readonly bytes: number;
  /** Of the context's own window, if the cut has just its messages. */
  readonly version: number | null;
  /** Of the window that it stands for. */
  readonly usedTokens: number;
  /** Its own, as far as that window tells. */
  readonly tokens: number;
}

export class OwnPrompt implements Prompt {
  readonly #call: ModelCall;
  readonly #turn: OpenTurn;
  readonly #own: OwnHistory;
  /** Of the request's messages. */
  readonly #bytes: number;
  #cut: Cut | null = null;
  /** Of the cut. */
  #held: OwnHistory['held'];
  #isTooLong = false;
  #openingChars: number;
  /** See Receipt. */
  #freshCount: number;

  constructor(call: ModelCall, turn: OpenTurn, own: OwnHistory) {
    this.#call = call;
    this.#turn = turn;
    this.#own = own;
    this.#openingChars = OPENING_SHARE * turn.budget * CHARS_PER_TOKEN;
    this.#bytes = call.body.messageBytes;
    this.#freshCount = turn.freshCount ?? own.count;
  }

  get version(): number | null {
    if (this.#cut !== null) return this.#cut.version;
    return this.#own.isExact && this.#turn.isWindowWhole ? this.#turn.version : null;
  }

  get isWhole(): boolean {
    return this.#cut === null;
  }

  get countedTokens(): number {
    if (this.version !== null) return this.#turn.countedTokens;
    return (this.#cut?.bytes ?? this.#bytes) / CHARS_PER_TOKEN;
  }

  async prepare(): Promise<void> {
    if (!this.#mustBeCut()) return;
    const { budget } = this.#turn;
    // The request's messages may be larger than the window's, which can have shortened results.
    const cut = await this.#reduced(await this.#cutTo(null), ({ tokens }) => budget / tokens);
    if (cut !== null && cut.indexes.length < this.#own.count) this.#use(cut);
  }

  async usedTokens(): Promise<number> {
    return (this.#cut?.bytes ?? this.#bytes) / CHARS_PER_TOKEN;
  }

  async shorten(tokens: number, share: number): Promise<boolean> {
    if (this.#call.cuts === 'never') return false;
    const before = tokens * CHARS_PER_TOKEN;
    this.#openingChars = OPENING_SHARE * before * share;
    const first = this.#cut ?? (await this.#cutTo(null));
    const cut = await this.#reduced(first, ({ bytes }) => (before * share) / bytes);
    if (cut === null || cut.bytes >= before || cut.indexes.length >= this.#own.count) return false;
    this.#use(cut);
    return true;
  }

  /** Only a cut, now or earlier, is the gateway's doing. Any other refusal is for the program. */
  async dropThinking(): Promise<boolean> {
    const { count } = this.#own;
    if (!this.#mayHaveStaleThinking || this.#freshCount === 0) return false;
    this.#freshCount = 0;
    const selection = this.#cut ?? { indexes: Array.from({ length: count }, (_, i) => i) };
    this.#call.body.replace({ messages: this.#listOf(selection) });
    return true;
  }

  noteTooLong(): void {
    this.#isTooLong = true;
  }

  facts() {
    const { count, tooLongAt: before } = this.#own;
    const differs = { sent: count, kept: this.#cut?.indexes.length ?? count };
    const holds = this.#cut !== null && before !== undefined && before <= this.#bytes;
    const shown = this.#isTooLong ? this.#bytes : undefined;
    const tooLongAt = holds ? before : shown;
    return {
      tooLongAt,
      tooLongFor: tooLongAt === undefined ? undefined : sizedName(this.#call),
      freshCount: this.#mayHaveStaleThinking ? this.#freshCount + 1 : undefined,
      ...(this.version === null && { differs, held: this.#held ?? this.#own.held }),
    };
  }

  get #mayHaveStaleThinking(): boolean {
    if (this.#call.protocol.withFreshThinking === undefined) return false;
    return this.#cut !== null || this.#turn.freshCount !== undefined;
  }

  #mustBeCut(): boolean {
    const { cuts, protocol, body } = this.#call;
    const { isWindowWhole, budget } = this.#turn;
    if (cuts === 'never') return false;
    const { tooLongAt } = this.#own;
    if (tooLongAt !== undefined && this.#bytes >= tooLongAt) return true;
    if (cuts !== 'aboveBudget' || protocol.isEditedByProvider(body.fields)) return false;
    return this.#own.isExact ? !isWindowWhole : this.#bytes / CHARS_PER_TOKEN > budget;
  }

  /** Cuts further while only a share below 1 of the cut fits, and the window can be smaller. */
  async #reduced(first: Cut | null, shareThatFits: (cut: Cut) => number): Promise<Cut | null> {
    let cut = first;
    while (cut !== null && shareThatFits(cut) < 1) {
      const step = Math.min(STEP_SHARE, shareThatFits(cut));
      const shorter = await this.#cutTo(Math.max(1, Math.floor(cut.usedTokens * step)));
      if (shorter === null || shorter.usedTokens >= cut.usedTokens) break;
      cut = shorter;
    }
    return cut;
  }

  /** `budget` null: the context's. Null if the request is gone. */
  async #cutTo(budget: number | null): Promise<Cut | null> {
    const { protocol, body } = this.#call;
    const { isExact } = this.#own;
    const window = await this.#window(budget);
    const { version, used_tokens: usedTokens, dialect } = window.fields;
    const list = window.messages;
    const shown = list.length === 0 ? [] : protocol.messagesOf({ fields: {}, messages: list });
    if (body.messages.length === 0) return null;
    const alternates = dialectOf('', dialect).alternates === true;
    const request = protocol.messagesOf(body);
    const indexes = chooseMessages(request, shown, {
      isExact,
      alternates,
      openingChars: this.#openingChars,
    });
    // The summary or the passages of another history may have what the program has left out.
    const mayAdd =
      indexes.length < request.length && !alternates && isExact && !request.some(isCompaction);
    const summaryAt = mayAdd ? shown.findIndex(isSummary) : -1;
    const summary = {
      message: WireMessage.of(list[summaryAt]?.value ?? {}),
      before: promptOf(request).length,
    };
    const content = (mayAdd && window.fields.recalled?.text) || null;
    const passages = {
      message: WireMessage.of({ role: 'user', content }),
      before: request.findLastIndex(isQuestion),
    };
    const added = [...(summaryAt === -1 ? [] : [summary]), ...(content === null ? [] : [passages])];
    // The thinking of earlier turns has followed other passages.
    if (content !== null)
      this.#freshCount = Math.min(
        this.#freshCount,
        request.slice(passages.before).filter(isAnswer).length,
      );
    const bytes = listBytes(this.#listOf({ indexes, added }));
    const others = shown.filter(
      ({ parts }, i) => i !== summaryAt && parts[0]?.['text'] !== content,
    );
    const isWindow =
      isExact &&
      budget === null &&
      keysOf(indexes.flatMap((i) => request[i] ?? [])) === keysOf(others);
    const tokens = isWindow ? usedTokens : tokensBySize(bytes, window);
    return { bytes, indexes, added, version: isWindow ? version : null, usedTokens, tokens };
  }

  #listOf({ indexes, added = [] }: Selection): MessageList {
    const { protocol, body } = this.#call;
    // A system prompt that is a member of its own counts as a message.
    const first = this.#own.count - body.messages.length;
    const chosen = new Set(indexes.map((index) => index - first));
    const all = body.messages.flatMap((own, i) => {
      const ours = added.filter(({ before }) => before === first + i).map(({ message }) => message);
      return chosen.has(i) ? [...ours, own] : ours;
    });
    const kept = protocol.withFreshThinking?.(all, this.#freshCount) ?? all;
    const dropped = body.messages.filter((_, i) => !chosen.has(i));
    return protocol.validCut?.({ kept, dropped }, body) ?? kept;
  }

  #window(budget: number | null): Promise<Window> {
    return this.#own.conversation.window(this.#call.protocol.format, budget);
  }

  #use(cut: Cut): void {
    this.#cut = cut;
    const { protocol, body } = this.#call;
    const messages = this.#listOf(cut);
    const got = protocol.messagesOf({ fields: body.fields, messages });
    this.#held = heldOf(got, this.#turn.heldBefore);
    body.replace({ messages });
  }
}

function isSummary({ parts: [part] }: ItemMessage): boolean {
  return String(part?.['text']).startsWith(SUMMARY_PREFIX);
}

/** A window of the Responses API has its system prompt elsewhere. */
function keysOf(messages: readonly ItemMessage[]): string {
  return JSON.stringify(
    itemsOf(messages.filter((message) => !isSystem(message))).map(({ key }) => key),
  );
}

/** Estimates the tokens of a request with a list of this size from those of a window. */
function tokensBySize(bytes: number, { fields, messages }: Window): number {
  const { instructions, system, used_tokens: usedTokens } = fields;
  // Both have this beside their lists.
  const systemBytes = system == null ? 0 : JSON.stringify(system).length;
  const windowBytes = listBytes(messages) + systemBytes + (instructions?.length ?? 0);
  return (usedTokens * (bytes + systemBytes)) / windowBytes;
}
