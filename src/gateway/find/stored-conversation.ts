/** Reads the conversation of a call: the end of its log, its window, and the answers in it. */
import type { GatewayParts } from '../parts.ts';
import { ApiError, nullIfUnreadable, nullOn } from '../../base/errors.ts';
import type { ClientName } from '../../base/fair-queue.ts';
import type { JsonObject } from '../../base/json.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { placeOfResponse } from '../../base/response-ids.ts';
import { plainId } from '../../contexts/index.ts';
import { SPELLING } from '../../providers/index.ts';
import type { Consistency } from '../../queries/index.ts';
import type {
  ContextInfo,
  ContextService,
  Reading,
  StoredMessage,
  WindowFormat,
} from '../../service/index.ts';
import { isSystem, PROMPT_MAX, promptOf, type LogEnd } from '../plan/log-changes.ts';
import type { Answer, Window } from '../protocols/protocol.ts';
import { receiptOf } from '../end/receipt.ts';

/** Messages of a first page. Further pages grow to MESSAGES_MAX. */
const FIRST_PAGE = 16;
/** Nearly all system prompts have at most so many messages. */
const SHORT_PROMPT = 3;

export const EMPTY_LOG: LogEnd = { prompt: [], messages: [], isWhole: true };

/** For `catch`: null if a conversation that a search has proposed cannot be used. */
export const nullIfGone = nullOn(
  'context_not_found',
  'context_purged',
  'context_tombstoned',
  'archive_unavailable',
  'context_lost',
);

export class StoredConversation {
  readonly context: string;
  readonly #reads: ContextService['typed'];
  readonly #windows: Reading['windows'];
  /** Once a version is known, any replica that has it may answer. */
  #reading: Reading;

  constructor(
    { store, windows }: Pick<GatewayParts, 'store' | 'windows'>,
    context: string,
    client: ClientName,
  ) {
    this.#reads = store.typed;
    this.#windows = windows;
    this.context = context;
    this.#reading = { freshness: 'linearizable', client };
  }

  /** Null if the context does not exist. Later reads see at least this state. */
  async info(consistency: Consistency = 'linearizable'): Promise<ContextInfo | null> {
    const info = await this.#reads
      .info(this.context, consistency)
      .catch(nullOn('context_not_found'));
    if (info !== null) this.reached(info.version);
    return info;
  }

  /** Null if the context is gone, or the replica that answers is of the previous release. */
  changeTimes() {
    return this.#reads
      .changeTimes(this.context, this.#reading.freshness)
      .catch(nullOn('context_not_found'));
  }

  /** Later reads see at least this version. */
  reached(version: number): void {
    this.#reading = { ...this.#reading, freshness: { afterVersion: version } };
  }

  /** `isPolling`: drafts change no version, so each poll must ask the leader. */
  openDrafts({ isPolling = false } = {}) {
    return this.#reads.openDrafts(
      this.context,
      isPolling ? 'linearizable' : this.#reading.freshness,
    );
  }

  /**
   * The system prompt, and at least `count` of the newest messages if there are so many.
   * `promptLength` is a guess that saves reading if it is right, and changes no result.
   */
  async logEnd(count: number, promptLength = SHORT_PROMPT): Promise<LogEnd> {
    const { messages, isWhole, mayHaveFiles } = await this.#newest(count);
    // The prompt is compared with its files, the other messages without.
    const prompt = isWhole && !mayHaveFiles ? promptOf(messages) : await this.#prompt(promptLength);
    const promptEnd = prompt.at(-1)?.seq ?? 0;
    const others = messages.filter(({ seq }) => seq > promptEnd);
    return { prompt, messages: others, isWhole: isWhole || others.length < messages.length };
  }

  /** `budgetTokens` null: the context's budget. */
  window(
    format: WindowFormat,
    budgetTokens: number | null = null,
    atVersion: number | null = null,
  ): Promise<Window> {
    const query = { format, budgetTokens, atVersion };
    return this.#reads.windowParts(this.context, query, {
      ...this.#reading,
      windows: this.#windows,
    });
  }

  /** The removed ones among the last MESSAGES_MAX messages; none if they are in an archive that is down. */
  async removedMessages(lastSeq: number): Promise<StoredMessage[]> {
    const fromSeq = Math.max(1, lastSeq + 1 - MESSAGES_MAX);
    const page = this.#page({ fromSeq, limit: MESSAGES_MAX, files: 'links', all: true });
    const messages = (await page.catch(nullIfUnreadable))?.messages ?? [];
    return lastContents(messages).filter(
      ({ replaced_at_version }) => replaced_at_version !== undefined,
    );
  }

  /** Null unless the message is current. */
  async message(seq: number): Promise<StoredMessage | null> {
    const [found] = (await this.#tail({ toSeq: seq, limit: 1, files: 'links' })).messages;
    return found?.seq === seq ? found : null;
  }

  /** Null if the message was erased. */
  async removedMessage(seq: number): Promise<StoredMessage | null> {
    return (await this.#currentOrRemoved(seq, seq)).at(0) ?? null;
  }

  async #currentOrRemoved(fromSeq: number, toSeq: number): Promise<StoredMessage[]> {
    const limit = toSeq - fromSeq + 1;
    const { messages } = await this.#page({ fromSeq, limit, files: 'inline', all: true });
    return lastContents(messages).filter(({ seq }) => seq <= toSeq);
  }

  /** The answer that ends with this message. */
  async answerEndingWith(last: StoredMessage): Promise<Answer> {
    const { count = 1, head = {} } = receiptOf(last) ?? {};
    const messages =
      last.replaced_at_version === undefined
        ? (await this.#tail({ toSeq: last.seq, limit: count, files: 'inline' })).messages
        : await this.#currentOrRemoved(last.seq - count + 1, last.seq);
    // An answer without messages has an empty one for its receipt.
    const own = messages.filter(
      ({ parts, metadata = {} }) => parts.length > 0 || SPELLING in metadata,
    );
    return { head, messages: own, echo: await this.#echoOf(messages.at(-1)) };
  }

  /**
   * The request's fields that a response repeats, such as `tools`. One is missing if the answer that
   * stored it was erased, or is in an archive that is down.
   */
  async #echoOf(last: StoredMessage | undefined): Promise<JsonObject> {
    const members: Record<string, unknown> = {};
    for (const [name, own] of Object.entries(receiptOf(last)?.echo ?? {})) {
      const holder =
        own.seq === undefined ? own : receiptOf(await this.#first(own.seq))?.echo?.[name];
      if (holder?.digest === own.digest && 'value' in holder) members[name] = holder.value;
    }
    return members;
  }

  /** The first content of a message, even if it was removed. */
  async #first(fromSeq: number): Promise<StoredMessage | undefined> {
    const page = this.#page({ fromSeq, limit: 1, files: 'inline', all: true });
    return (await page.catch(nullIfUnreadable))?.messages[0];
  }

  /** The last message of a response, and the seqs of its input and its output. Throws ApiError not_found. */
  async response(id: string): Promise<{ last: StoredMessage; seqs: number[] }> {
    const place = placeOfResponse(id);
    let seqs: number[] = [];
    let fromSeq = place?.context === plainId(this.context) ? place.seq : null;
    for (let limit = FIRST_PAGE; fromSeq !== null; limit = Math.min(MESSAGES_MAX, 4 * limit)) {
      const page = await this.#page({ fromSeq, limit, files: 'links' }).catch(
        nullOn('context_not_found'),
      );
      for (const message of page?.messages ?? []) {
        seqs.push(message.seq);
        const receipt = receiptOf(message);
        if (receipt?.head['id'] === id) return { last: message, seqs };
        // Copies of older answers may come first: a new system prompt moves them.
        if (receipt !== undefined) seqs = [];
      }
      fromSeq = page?.nextSeq ?? null;
    }
    throw new ApiError(
      'not_found',
      'There is no such response. It was deleted or rewound, or is of another conversation.',
    );
  }

  async #newest(count: number) {
    let messages: StoredMessage[] = [];
    let isWhole = false;
    let mayHaveFiles = false;
    for (let pageSize = MESSAGES_MAX; !isWhole && messages.length < count;) {
      const limit = Math.min(pageSize, count - messages.length);
      const toSeq = (messages[0]?.seq ?? Number.MAX_SAFE_INTEGER) - 1;
      const reading = this.#tail({ toSeq, limit, files: 'links' });
      const page = await (limit > 1 ? reading.catch(nullOn('payload_too_large')) : reading);
      if (page === null) {
        pageSize = limit >> 1;
        continue;
      }
      messages = page.messages.concat(messages);
      isWhole = page.messages.length < limit || page.messages[0]?.seq === 1;
      mayHaveFiles = page.mayHaveFiles;
    }
    return { messages, isWhole, mayHaveFiles };
  }

  async #prompt(likelyLength: number): Promise<StoredMessage[]> {
    const limit = likelyLength + 1;
    const { messages } = await this.#page({ fromSeq: 1, limit, files: 'inline' });
    const mayGoOn = messages.length === limit && limit < PROMPT_MAX && messages.every(isSystem);
    if (!mayGoOn) return promptOf(messages);
    return this.#prompt(likelyLength < SHORT_PROMPT ? SHORT_PROMPT : PROMPT_MAX - 1);
  }

  #page(range: Parameters<ContextService['typed']['page']>[1]) {
    return this.#reads.page(this.context, range, this.#reading);
  }

  #tail(range: Parameters<ContextService['typed']['tail']>[1]) {
    return this.#reads.tail(this.context, range, this.#reading);
  }
}

/** A page of all messages lists the former contents of an edited message before its last one. */
function lastContents(messages: readonly StoredMessage[]): StoredMessage[] {
  return messages.filter(({ seq }, i) => messages[i + 1]?.seq !== seq);
}
