/**
 * Reads below hot storage. A read is synchronous: where it needs a message or a cold context's row that only the archive has, it throws ColdMiss;
 * the caller fetches the messages and repeats the read. Messages that were edited since they were fetched are fetched again.
 */
import { ApiError, PERMANENT_SECONDS } from '../src/base/errors.ts';
import { within } from '../src/base/pause.ts';
import { gaps, holds, startOf, within as rangesWithin } from '../src/base/seq-ranges.ts';
import { decodeMessageHead, hasLeft, isNewest, isTrimmed, quotedId, type ContextHeader, type RowKey, type Rows, type Table } from '../src/contexts/records/index.ts';
import { joinRow, type ArchivedMessage } from './archived-rows.ts';
import { FetchedImage } from './images/fetched.ts';
import type { ImageName } from './images/image.ts';
import type { ImageMark, ImagePart, PageRange } from './images/queries.ts';
import type { ArchiveRead, ArchiveReader, ArchiveUnavailable, RangeQuery } from './reader.ts';

/** Bounds of one fetch for a window. */
const BLOCK_MESSAGES_MIN = 64;
const BLOCK_MESSAGES_MAX = 2048;
const BLOCK_BYTES = 8 * 1024 * 1024;
/** Bound of all messages fetched for one read. */
const READ_BYTES_MAX = 64 * 1024 * 1024;

export type ColdNeed =
  | { readonly what: 'messages'; readonly from: number; readonly to: number; readonly bytesMax: number }
  | ({ readonly what: 'image' } & ImageName & PageRange)
  /** The first message up to `to` with a version above `version`. */
  | { readonly what: 'seqAfter'; readonly version: number; readonly to: number };

export class ColdMiss extends Error {
  readonly need: ColdNeed;

  constructor(need: ColdNeed) {
    super('archived messages must be fetched first');
    this.need = need;
  }
}

/** Whether a fetched message is still what the context has. */
export type IsValid = (message: ArchivedMessage) => boolean;

/** Archived messages of one context. Each call throws ColdMiss where they must be fetched first, or again. */
export interface ColdSource {
  /** For ascending reads up to `to`; null where the page reached `bytesMax` before this message. */
  message(seq: number, range: { readonly to: number; readonly bytesMax: number }, isValid: IsValid): ArchivedMessage | null;
  /** For reads in any order: fetches messages around `seq`, from `first` up to `to`. */
  nearby(seq: number, to: number, isValid: IsValid, first?: number): ArchivedMessage;
  /** The smallest seq with a version above `version`, which must be below the version of message to + 1. */
  seqAfter(version: number, to: number): number;
}

/** Archived messages fetched for one read. */
export class ColdPages implements ColdSource {
  readonly image: FetchedImage;
  private readonly messages = new Map<number, ArchivedMessage>();
  private readonly seqsAfter = new Map<number, number>();
  /** Messages that begin a new page because the one before was full. */
  private readonly pageStarts = new Set<number>();
  private bytes = 0;
  private blockMessages = BLOCK_MESSAGES_MIN;
  private lastMiss = 0;

  constructor(image = new FetchedImage()) {
    this.image = image;
  }

  /** The rows of a context as if it were hot. `get` throws ColdMiss. */
  over(stored: Rows): Rows {
    const get: Rows['get'] = (table, context, key) => {
      const header = stored.header(context);
      if (!hasLeft(header, table)) return stored.get(table, context, key);
      const { image, digest } = header.cold;
      const found = this.image.find(digest, { table, key });
      if ('value' in found) return found.value;
      throw new ColdMiss({ what: 'image', context, image, digest, ...found });
    };
    return { header: (context) => stored.header(context), config: (context) => stored.config(context), get };
  }

  get isFull(): boolean {
    return this.bytes > READ_BYTES_MAX;
  }

  message(seq: number, { to, bytesMax }: { readonly to: number; readonly bytesMax: number }, isValid: IsValid): ArchivedMessage | null {
    const message = this.messages.get(seq);
    if (message !== undefined && isValid(message)) return message;
    if (message === undefined && this.pageStarts.has(seq)) return null;
    throw new ColdMiss({ what: 'messages', from: seq, to, bytesMax: Math.max(1, bytesMax) });
  }

  nearby(seq: number, to: number, isValid: IsValid, first = 1): ArchivedMessage {
    const message = this.messages.get(seq);
    if (message !== undefined && isValid(message)) return message;
    const half = this.blockMessages / 2;
    this.blockMessages = Math.min(BLOCK_MESSAGES_MAX, this.blockMessages * 2);
    // The last block reached its byte limit before `seq`: start with it.
    const from = this.lastMiss === seq ? seq : Math.max(first, seq - half);
    this.lastMiss = seq;
    throw new ColdMiss({ what: 'messages', from, to: Math.min(to, seq + half), bytesMax: BLOCK_BYTES });
  }

  seqAfter(version: number, to: number): number {
    const seq = this.seqsAfter.get(version);
    if (seq === undefined) throw new ColdMiss({ what: 'seqAfter', version, to });
    return seq;
  }

  add(from: number, to: number, messages: readonly ArchivedMessage[]): void {
    for (const message of messages) {
      this.bytes += message.body.length - (this.messages.get(message.seq)?.body.length ?? 0);
      this.messages.set(message.seq, message);
    }
    const end = from + messages.length;
    if (end <= to) this.pageStarts.add(end);
  }

  addSeqAfter(version: number, seq: number): void {
    this.seqsAfter.set(version, seq);
  }
}

/** Rows of a context in hot storage and in the archive. `get` throws ColdMiss. */
export class TieredRows implements Rows {
  private readonly hot: Rows;
  private readonly cold: ColdSource;

  constructor(hot: Rows, cold: ColdSource) {
    this.hot = hot;
    this.cold = cold;
  }

  header(context: string): ContextHeader | undefined {
    return this.hot.header(context);
  }

  config(context: string): ReturnType<Rows['config']> {
    return this.hot.config(context);
  }

  get(table: Table, context: string, key: RowKey): Uint8Array | undefined {
    const row = this.hot.get(table, context, key);
    if (row !== undefined || table !== 'message' || typeof key !== 'number') return row;
    const header = this.hot.header(context);
    if (header === undefined || key < 1 || !isTrimmed(header, key)) return undefined;
    // Former contents of an edit that this replica has not applied yet are not here either.
    const isValid = this.isNewest(context);
    const { first, to } = aroundLoss(header, key, header.trimmedSeq);
    return joinRow(this.cold.nearby(key, to, (message) => isValid(message) && editVersion(message) <= header.version, first));
  }

  /** A trimmed message as the API returns it, for ascending reads; null where a page ends before it. */
  archived(context: string, seq: number, range: { readonly to: number; readonly bytesMax: number }, isValid = this.isNewest(context)): ArchivedMessage | null {
    return this.cold.message(seq, { ...range, to: aroundLoss(this.hot.header(context), seq, range.to).to }, isValid);
  }

  private isNewest(context: string): IsValid {
    return ({ seq, rowHead }) => isNewest(this.hot, context, seq, decodeMessageHead(rowHead) ?? {});
  }
}

/** Bounds a fetch around `seq`, so that it does not mix lost messages with readable ones. */
function aroundLoss(header: ContextHeader | undefined, seq: number, to: number): { first: number; to: number } {
  const lost = header?.lost?.seqs;
  if (lost === undefined) return { first: 1, to };
  if (holds(lost, seq)) return { first: seq, to: seq };
  return { first: startOf(gaps(lost, 1, seq + 1), seq), to: (rangesWithin(lost, seq, to + 1)[0] ?? to + 1) - 1 };
}

export function contextLost(context: string): ApiError {
  return new ApiError('context_lost', `The archive has lost the conversation ${quotedId(context)}, or the messages of it that this request needs. A retry does not help. Any other messages of it stay readable. Purge it only to restore it from a backup, or to give those up too.`);
}

/** Throws ApiError context_lost if an operator has accepted the loss of what a read misses. */
export function assertNotLost(rows: Rows, context: string, need: ColdNeed): void {
  const lost = rows.header(context)?.lost;
  if (lost?.isImage === true || (lost !== undefined && need.what === 'messages' && holds(lost.seqs, need.from))) throw contextLost(context);
}

function editVersion({ rowHead }: ArchivedMessage): number {
  return decodeMessageHead(rowHead)?.edit?.version ?? 0;
}

/** After a failed fetch: false if the context was purged, or has returned from that image. */
export function isStillNeeded(rows: Rows, context: string, need: ColdNeed): boolean {
  return need.what === 'image' ? rows.header(context)?.cold?.image === need.image : rows.config(context) !== undefined;
}

/** Why a fetch failed; code and message are meant for clients. */
export interface ColdFailure {
  readonly code: 'archive_unavailable' | 'payload_too_large';
  readonly message: string;
  readonly retryAfterSeconds: number;
}

/** Fetches what reads miss. Without an archive (null) every fetch fails. */
export class ColdReads {
  private readonly reader: Pick<ArchiveReader, 'readRange' | 'firstSeqAfter' | 'readImage' | 'findMarks'> | null;

  constructor(reader: Pick<ArchiveReader, 'readRange' | 'firstSeqAfter' | 'readImage' | 'findMarks'> | null) {
    this.reader = reader;
  }

  get available(): boolean {
    return this.reader !== null;
  }

  /** Adds what `need` names to `pages`, within `timeoutMs`; null on success. */
  async fetch(context: string, need: ColdNeed, pages: ColdPages, timeoutMs: number): Promise<ColdFailure | null> {
    if (this.reader === null) return OFF;
    if (need.what === 'image') {
      const part = await this.image(need, need, timeoutMs);
      if (part.ok) pages.image.add(need.digest, need.from, part.value);
      return part.ok ? null : part;
    }
    if (pages.isFull) {
      return { code: 'payload_too_large', message: `This answer needs more than ${READ_BYTES_MAX} bytes from the archive. Request fewer tokens (budget_tokens) or a later version.`, retryAfterSeconds: 0 };
    }
    if (need.what === 'seqAfter') {
      const found = await within(timeoutMs, this.reader.firstSeqAfter(context, need.version, need.to), TIMEOUT);
      if (found.ok) pages.addSeqAfter(need.version, found.value);
      return found.ok ? null : found;
    }
    const page = await this.page(context, need, timeoutMs);
    if (page.ok) pages.add(need.from, need.to, page.value);
    return page.ok ? null : page;
  }

  /** Runs a short read that needs no trimmed message, on rows that may be cold. Throws ApiError archive_unavailable. */
  async withImage<T>(stored: Rows, read: (rows: Rows) => T, deadline: number): Promise<T> {
    const fetched = new ColdPages();
    for (;;) {
      try {
        return read(fetched.over(stored));
      } catch (error) {
        if (!(error instanceof ColdMiss) || error.need.what !== 'image') throw error;
        const { context } = error.need;
        assertNotLost(stored, context, error.need);
        const failure = await this.fetch(context, error.need, fetched, deadline - performance.now());
        if (failure !== null && isStillNeeded(stored, context, error.need)) throw new ApiError(failure.code, failure.message, {}, failure.retryAfterSeconds);
      }
    }
  }

  image(name: ImageName, range: PageRange, timeoutMs: number): Promise<ArchiveRead<ImagePart>> {
    return this.reader === null ? Promise.resolve(OFF) : within(timeoutMs, this.reader.readImage(name, range), TIMEOUT);
  }

  /** Answers of cold contexts. None if the archive does not answer in time. */
  async marks(marks: readonly string[], timeoutMs: number): Promise<readonly ImageMark[]> {
    const found = this.reader === null ? OFF : await within(timeoutMs, this.reader.findMarks(marks), TIMEOUT);
    return found.ok ? found.value : [];
  }

  /** Messages from `from` on without gaps: up to `to`, or fewer but at least one where they exceed `bytesMax`. */
  page(context: string, range: RangeQuery, timeoutMs: number): Promise<ArchiveRead<readonly ArchivedMessage[]>> {
    return this.reader === null ? Promise.resolve(OFF) : within(timeoutMs, this.reader.readRange(context, range), TIMEOUT);
  }
}

const OFF: ArchiveUnavailable = { ok: false, code: 'archive_unavailable', message: 'The archive is off on this node, and older messages are only there. A retry does not help. Start the node with FASTPACA_ARCHIVER_ENABLED=true and the DATABASE_URL of its archive.', retryAfterSeconds: PERMANENT_SECONDS };
const TIMEOUT: ArchiveUnavailable = { ok: false, code: 'archive_unavailable', message: 'The archive (Postgres) did not answer in time, and older messages are only there. Try again later.', retryAfterSeconds: 1 };
