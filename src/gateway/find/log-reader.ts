/**
 * Reads as much of a log as one call may: at most four times the bytes of its request and its
 * window, plus 1 MiB. Without that bound, a small request would load a log of any size.
 *
 *   the log's end, which the request is compared with    2 × request + 2 × window + 512 KiB
 *   the place where it begins, if the end lacks that     request + 128 KiB
 *   removed messages, which the request may repeat       request + window + 256 KiB
 *   the window itself, with the system prompt            window
 *
 * The first message of each read counts as one that fits, because a plan needs it.
 */
import { nullIfUnreadable, nullOn } from '../../base/errors.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { BOUNDED_PAGE_BYTES } from '../../reads/index.ts';
import type { ContextService, Reading, StoredMessage } from '../../service/index.ts';
import { CHARS_PER_TOKEN } from '../plan/budgets.ts';
import { PROMPT_MAX, promptOf, SEARCHED_MAX, type LogEnd } from '../plan/log-changes.ts';

const KIB = 1024;
/** A stored message has times, counts and a receipt, which the request's message lacks. */
const STORED_FIELDS_BYTES = 512;
/** An item that the request gives only by its id stands for a stored one of up to this size. */
const REFERENCE_BYTES = 64 * KIB;
/** No read exceeds the request's own bytes by more, so that it fits a small heap. */
const EXTRA_BYTES_MAX = 16 * KIB * KIB;

export interface RequestSize {
  readonly bytes: number;
  readonly messages: number;
  /** The number of its messages that are only an id (plan/item-references.ts). */
  readonly references?: number;
}

/** The part of a log that has been read, and its size. */
export interface ReadLog extends LogEnd {
  readonly bytes: number;
  /** The next older message exceeds the bound. */
  readonly isFull: boolean;
}

export const EMPTY_LOG: ReadLog = {
  prompt: [],
  messages: [],
  isWhole: true,
  bytes: 0,
  isFull: false,
};

interface Source {
  readonly reads: ContextService['typed'];
  readonly context: string;
  readonly reading: Reading;
  readonly request: RequestSize;
  readonly windowTokens: number;
}

export class LogReader {
  readonly #source: Source;

  constructor(source: Source) {
    this.#source = source;
  }

  /** The bound of the log's end. */
  get endBytes(): number {
    return this.#bound(2, 2, 512);
  }

  /** The system prompt, and the newest `count` messages as far as they fit the bound. */
  async end(count: number): Promise<ReadLog> {
    const { mayHaveFiles, ...end } = await this.#newest({ ...EMPTY_LOG, isWhole: false }, count);
    // The system prompt is compared including file contents, so it is read again with its files
    // inline if it may have any. The other messages are compared without file contents.
    const prompt = end.isWhole && !mayHaveFiles ? promptOf(end.messages) : await this.#prompt();
    return behindPrompt({ ...end, prompt });
  }

  /** Adds older messages, until there are `count` or the bound is reached. */
  async extend(log: ReadLog, count: number): Promise<ReadLog> {
    const { mayHaveFiles: _, ...end } = await this.#newest(log, count);
    return behindPrompt(end);
  }

  /**
   * As `extend`. If a bound ends it above `fromSeq`, it adds the messages from there on, and marks
   * the unread ones in between. `fromSeq` null: it only marks them.
   */
  async search(read: ReadLog, count: number, fromSeq: number | null): Promise<ReadLog> {
    const log = await this.extend(read, Math.min(count, SEARCHED_MAX));
    if (log.isWhole || !(log.isFull || count >= SEARCHED_MAX)) return log;
    const firstSeq = log.messages[0]?.seq ?? 0;
    const promptEnd = log.prompt.at(-1)?.seq ?? 0;
    const from = Math.max(fromSeq ?? firstSeq, promptEnd + 1);
    const older = await this.#upwards(from, firstSeq - 1);
    const messages = [...older.messages, ...log.messages];
    if (older.isAll && from === promptEnd + 1) return { ...log, messages, isWhole: true };
    const lastRead = older.isAll ? undefined : older.messages.at(-1);
    return { ...log, messages, unreadAfter: lastRead?.seq ?? 0 };
  }

  /**
   * The newest removed messages among the last MESSAGES_MAX seqs. Empty if they are in the archive
   * and the archive is down.
   */
  async removed(lastSeq: number): Promise<StoredMessage[]> {
    const { reads, context, reading } = this.#source;
    const fromSeq = Math.max(1, lastSeq + 1 - MESSAGES_MAX);
    const range = { fromSeq, limit: MESSAGES_MAX, files: 'links', all: true } as const;
    const bound = { only: 'removed', bytesMax: this.#bound(1, 1, 256) } as const;
    const page = await reads.page(context, { ...range, ...bound }, reading).catch(nullIfUnreadable);
    return lastContents(page?.messages ?? []).filter(
      ({ replaced_at_version }) => replaced_at_version !== undefined,
    );
  }

  #bound(requests: number, windows: number, kib: number): number {
    const { request, windowTokens } = this.#source;
    const referenced = REFERENCE_BYTES * (request.references ?? 0);
    const asStored = request.bytes + STORED_FIELDS_BYTES * request.messages + referenced;
    const bytes = requests * asStored + windows * windowTokens * CHARS_PER_TOKEN + kib * KIB;
    return Math.min(bytes, request.bytes + EXTRA_BYTES_MAX);
  }

  async #newest(log: ReadLog, count: number) {
    const { reads, context, reading } = this.#source;
    let { messages, isWhole, isFull, bytes } = log;
    let mayHaveFiles = false;
    for (let pageSize = MESSAGES_MAX; !isWhole && !isFull && messages.length < count;) {
      const limit = Math.min(pageSize, count - messages.length);
      const toSeq = (messages[0]?.seq ?? Number.MAX_SAFE_INTEGER) - 1;
      const range = { toSeq, limit, bytesMax: this.endBytes - bytes, files: 'links' } as const;
      const tail = reads.tail(context, range, reading);
      // The archive reads upwards, so it cannot end a page at the bound.
      const page = await (limit > 1 ? tail.catch(nullOn('payload_too_large')) : tail);
      if (page === null) {
        pageSize = Math.ceil(limit / 4);
        continue;
      }
      messages = page.messages.concat(messages);
      bytes += page.bytes;
      isWhole = (page.messages.length < limit && !page.isShort) || messages[0]?.seq === 1;
      isFull = page.messages.length === 0 || bytes >= this.endBytes;
      mayHaveFiles = page.mayHaveFiles;
    }
    return { prompt: log.prompt, messages, isWhole, isFull, bytes, mayHaveFiles };
  }

  /** The first messages from `fromSeq` to `toSeq`. `isAll`: they all fit the bound. */
  async #upwards(fromSeq: number, toSeq: number) {
    const { reads, context, reading } = this.#source;
    let messages: StoredMessage[] = [];
    let next = fromSeq <= toSeq ? fromSeq : null;
    for (let bytesMax = this.#bound(1, 0, 128); next !== null;) {
      const range = { fromSeq: next, toSeq, limit: MESSAGES_MAX, bytesMax };
      const page = await reads.page(context, { ...range, files: 'links' }, reading);
      messages = messages.concat(page.messages);
      next = page.nextSeq;
      const endsAtBound = page.messages.length < MESSAGES_MAX && bytesMax <= BOUNDED_PAGE_BYTES;
      bytesMax -= page.bytes;
      if (endsAtBound || bytesMax <= 0) break;
    }
    return { messages, isAll: next === null };
  }

  async #prompt(): Promise<StoredMessage[]> {
    const { reads, context, reading } = this.#source;
    const range = { fromSeq: 1, limit: PROMPT_MAX, only: 'system', files: 'inline' } as const;
    return promptOf((await reads.page(context, range, reading)).messages);
  }
}

/** Takes the system prompt out of the log's `messages`. */
function behindPrompt(log: ReadLog): ReadLog {
  const promptEnd = log.prompt.at(-1)?.seq ?? 0;
  const isWhole = log.isWhole || (log.messages[0]?.seq ?? 0) <= promptEnd + 1;
  return { ...log, messages: log.messages.filter(({ seq }) => seq > promptEnd), isWhole };
}

/**
 * Keeps only the latest content of each message. A page read with `all` lists an edited message
 * once for each content that it has had, oldest first.
 */
export function lastContents(messages: readonly StoredMessage[]): StoredMessage[] {
  return messages.filter(({ seq }, i) => messages[i + 1]?.seq !== seq);
}
