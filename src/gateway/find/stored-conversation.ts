/** Reads the conversation of a call: the end of its log, its window, and the answers in it. */
import type { GatewayParts } from '../parts.ts';
import { ApiError, nullIfUnreadable, nullOn } from '../../base/errors.ts';
import type { ClientName } from '../../base/fair-queue.ts';
import { stringFrom, type JsonObject } from '../../base/json.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { placeOfResponse } from '../../base/response-ids.ts';
import { plainId } from '../../contexts/index.ts';
import { SPELLING } from '../../providers/index.ts';
import type { Consistency, SourcesQuery, SummariesQuery } from '../../queries/index.ts';
import type {
  ContextInfo,
  ContextService,
  Reading,
  StoredMessage,
  WindowFormat,
} from '../../service/index.ts';
import type { Answer, Window } from '../protocols/protocol.ts';
import { receiptOf } from '../end/receipt.ts';
import { lastContents, LogReader, type RequestSize } from './log-reader.ts';

/** Size of the first page when searching for a response. Later pages grow to MESSAGES_MAX. */
const FIRST_PAGE = 16;
const PAGE_BYTES = 256 * 1024;

/** A `catch` handler for a candidate conversation: returns null if it is gone or unreadable. */
export const nullIfGone = nullOn(
  'context_not_found',
  'context_purged',
  'context_tombstoned',
  'archive_unavailable',
  'context_lost',
);

interface Reader {
  readonly client: ClientName;
  /** The request that the log is compared with. Its size bounds the reads (log-reader.ts). */
  readonly request?: RequestSize;
}

export class StoredConversation {
  readonly context: string;
  readonly #reads: ContextService['typed'];
  readonly #summaries: ContextService['summaries'];
  readonly #records: ContextService['records'];
  readonly #windows: Reading['windows'];
  readonly #request: RequestSize;
  #windowTokens = 0;
  /**
   * Options for all reads. They are linearizable until a version of the context is known. From then
   * on, any replica that has reached that version may answer.
   */
  #reading: Reading;
  /** The messages that the last window has quoted in its recalled passages. */
  #recalledSeqs: readonly number[] | undefined;

  constructor(
    { store, windows }: Pick<GatewayParts, 'store' | 'windows'>,
    context: string,
    { client, request = { bytes: 0, messages: 0 } }: Reader,
  ) {
    this.#request = request;
    this.#reads = store.typed;
    this.#summaries = store.summaries;
    this.#records = store.records;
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
    this.#windowTokens = info?.windowTokens ?? 0;
    return info;
  }

  /** Reads of the log, bounded by the request and by the window of the last `info`. */
  get log(): LogReader {
    const sizes = { request: this.#request, windowTokens: this.#windowTokens };
    return new LogReader({
      reads: this.#reads,
      context: this.context,
      reading: this.#reading,
      ...sizes,
    });
  }

  /** The times of the last erasure and the last append. Null if the context is gone. */
  changeTimes() {
    return this.#reads
      .changeTimes(this.context, this.#reading.freshness)
      .catch(nullOn('context_not_found'));
  }

  /** Whether the person has written here. The context's owner does not count. */
  hasWritten(person: string): Promise<boolean> {
    return this.#reads.hasWritten(this.context, person, this.#reading.freshness);
  }

  /** Later reads see at least this version. */
  reached(version: number): void {
    this.#reading = { ...this.#reading, freshness: { afterVersion: version } };
  }

  /**
   * The answers that are being written. With `isPolling` the read is linearizable: opening or
   * ending a draft need not raise the version, so a read by version could stay stale.
   */
  openDrafts({ isPolling = false } = {}) {
    return this.#reads.openDrafts(
      this.context,
      isPolling ? 'linearizable' : this.#reading.freshness,
    );
  }

  /** Reads the context's window. If `budgetTokens` is null, the context's own budget applies. */
  async window(
    format: WindowFormat,
    budgetTokens: number | null = null,
    options: { readonly atVersion?: number | null; readonly autoCache?: boolean | undefined } = {},
  ): Promise<Window> {
    const query = { format, budgetTokens, atVersion: null, ...options };
    const reading = { ...this.#reading, windows: this.#windows };
    const window = await this.#reads.windowParts(this.context, query, reading);
    this.#recalledSeqs = window.fields.recalled?.seqs;
    return window;
  }

  /** What the record of a request may copy from. */
  sources(query: Omit<SourcesQuery, 'toSeq'>) {
    const bounds = { toSeq: Number.MAX_SAFE_INTEGER, bytesMax: this.log.endBytes };
    const whole = { ...query, ...bounds, seqs: this.#recalledSeqs };
    return this.#records.sources(this.context, whole, this.#reading.freshness);
  }

  /** The stored summaries and their sources. */
  summaries(query: SummariesQuery) {
    return this.#summaries.stored(this.context, query, this.#reading);
  }

  /** The message at `seq`. Null if there is none, or it was removed. */
  async message(seq: number): Promise<StoredMessage | null> {
    const [found] = (await this.#tail({ toSeq: seq, limit: 1, files: 'links' })).messages;
    return found?.seq === seq ? found : null;
  }

  /** The message at `seq`, even if it was removed. Null if it was erased. */
  async removedMessage(seq: number): Promise<StoredMessage | null> {
    return (await this.#currentOrRemoved(seq, seq)).at(0) ?? null;
  }

  async #currentOrRemoved(fromSeq: number, toSeq: number): Promise<StoredMessage[]> {
    const limit = toSeq - fromSeq + 1;
    const { messages } = await this.#page({ fromSeq, limit, files: 'inline', all: true });
    return lastContents(messages).filter(({ seq }) => seq <= toSeq);
  }

  /** The answer that ends with this message. Its head gets the `repeated` members from its record. */
  async answerEndingWith(last: StoredMessage, repeated: readonly string[] = []): Promise<Answer> {
    const { count = 1, head = {} } = receiptOf(last) ?? {};
    const messages =
      last.replaced_at_version === undefined
        ? (await this.#tail({ toSeq: last.seq, limit: count, files: 'inline' })).messages
        : await this.#currentOrRemoved(last.seq - count + 1, last.seq);
    // An answer without output is stored as one empty message that only carries the receipt. Leave
    // that placeholder out.
    const own = messages.filter(
      ({ parts, metadata = {} }) => parts.length > 0 || SPELLING in metadata,
    );
    const members = {
      ...(await this.#recorded(head, repeated)),
      ...(await this.#echoOf(messages.at(-1))),
    };
    return { head: { ...head, ...members }, messages: own };
  }

  async #recorded(head: JsonObject, repeated: readonly string[]): Promise<JsonObject> {
    const names = repeated.filter((name) => name in head);
    if (names.length === 0) return {};
    const reading = this.#records.request(
      this.context,
      { id: stringFrom(head['id']), names },
      this.#reading.freshness,
    );
    return (await reading.catch(nullIfUnreadable)) ?? {};
  }

  /**
   * The repeated members of a response that 0.5.0 or an earlier release has stored. A value may be
   * in an earlier answer's receipt. The field is missing if that answer was erased, or is in an
   * archive that is down.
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

  /** A message as it was before any edit, even if it was removed since. */
  async #first(fromSeq: number): Promise<StoredMessage | undefined> {
    const page = this.#page({ fromSeq, limit: 1, files: 'inline', all: true });
    return (await page.catch(nullIfUnreadable))?.messages[0];
  }

  /**
   * The last message of a response, and the seqs of its input and its output. Throws ApiError
   * not_found.
   */
  async response(id: string): Promise<{ last: StoredMessage; seqs: number[] }> {
    const place = placeOfResponse(id);
    let seqs: number[] = [];
    let fromSeq = place?.context === plainId(this.context) ? place.seq : null;
    for (let limit = FIRST_PAGE; fromSeq !== null; limit = Math.min(MESSAGES_MAX, 4 * limit)) {
      const page = await this.#page({ fromSeq, limit, bytesMax: PAGE_BYTES, files: 'links' }).catch(
        nullOn('context_not_found'),
      );
      for (const message of page?.messages ?? []) {
        seqs.push(message.seq);
        const receipt = receiptOf(message);
        if (receipt?.head['id'] === id) return { last: message, seqs };
        // Another answer ends here, so the response's own messages start later. Older answers can
        // come first because a longer system prompt makes a turn store them again.
        if (receipt !== undefined) seqs = [];
      }
      fromSeq = page?.nextSeq ?? null;
    }
    throw new ApiError(
      'not_found',
      'There is no such response. It was deleted or rewound, or is of another conversation.',
    );
  }

  #page(range: Parameters<ContextService['typed']['page']>[1]) {
    return this.#reads.page(this.context, range, this.#reading);
  }

  #tail(range: Parameters<ContextService['typed']['tail']>[1]) {
    return this.#reads.tail(this.context, range, this.#reading);
  }
}
