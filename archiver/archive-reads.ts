/**
 * Reads below hot storage. A read is synchronous: where it needs a message or a cold context's row that only the archive has, it throws ArchiveMiss;
 * the caller fetches the messages and repeats the read. Messages that were edited since they were fetched are fetched again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ApiError, PERMANENT_SECONDS } from '../src/base/errors.ts';
import { within } from '../src/base/pause.ts';
import { gaps, holds, startOf, within as rangesWithin } from '../src/base/seq-ranges.ts';
import { decodeMessageHead, hasLeft, incarnationOf, isNewest, isTrimmed, quotedId, type ContextHeader, type RowKey, type Rows, type Table } from '../src/contexts/records/index.ts';
import { joinRow, type ArchivedMessage } from './archived-rows.ts';
import { FetchedImage } from './images/fetched.ts';
import type { ImageName } from './images/image.ts';
import type { ImageMark, ImagePart, PageRange } from './images/queries.ts';
import type { ArchiveRead, ArchiveReader, ArchiveUnavailable, Life, RangeQuery } from './reader.ts';

/** Bounds of one fetch for a window. */
const BLOCK_MESSAGES_MIN = 64;
const BLOCK_MESSAGES_MAX = 2048;
const BLOCK_BYTES = 8 * 1024 * 1024;
/** Bound of all messages fetched for one read. */
const READ_BYTES_MAX = 64 * 1024 * 1024;
/** Pause before the same messages are fetched again, and how often that happens. */
const REFETCH_MS = 20;
const REFETCHES_MAX = 50;

export type ArchiveNeed =
  | { readonly what: 'messages'; readonly from: number; readonly to: number; readonly bytesMax: number }
  | ({ readonly what: 'image' } & ImageName & PageRange)
  /** The first message up to `to` with a version above `version`. */
  | { readonly what: 'seqAfter'; readonly version: number; readonly to: number };

export class ArchiveMiss extends Error {
  readonly need: ArchiveNeed;

  constructor(need: ArchiveNeed) {
    super('archived messages must be fetched first');
    this.need = need;
  }
}

/** Whether a fetched message is still what the context has. */
export type IsValid = (message: ArchivedMessage) => boolean;

/** Archived messages of one context. Each call throws ArchiveMiss where they must be fetched first, or again. */
export interface ArchiveSource {
  /** For ascending reads up to `to`; null where the page reached `bytesMax` before this message. */
  message(seq: number, range: { readonly to: number; readonly bytesMax: number }, isValid: IsValid): ArchivedMessage | null;
  /** For reads in any order: fetches messages around `seq`, from `first` up to `to`. */
  nearby(seq: number, to: number, isValid: IsValid, first?: number): ArchivedMessage;
  /** The smallest seq with a version above `version`, which must be below the version of message to + 1. */
  seqAfter(version: number, to: number): number;
}

/** Archived messages fetched for one read. */
export class ArchivePages implements ArchiveSource {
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

  /** The rows of a context as if it were hot. `get` throws ArchiveMiss. */
  over(stored: Rows): Rows {
    const get: Rows['get'] = (table, context, key) => {
      const header = stored.header(context);
      if (!hasLeft(header, table)) return stored.get(table, context, key);
      const { image, digest } = header.cold;
      const found = this.image.find(digest, { table, key });
      if ('value' in found) return found.value;
      throw new ArchiveMiss({ what: 'image', context, image, digest, ...found });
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
    throw new ArchiveMiss({ what: 'messages', from: seq, to, bytesMax: Math.max(1, bytesMax) });
  }

  nearby(seq: number, to: number, isValid: IsValid, first = 1): ArchivedMessage {
    const message = this.messages.get(seq);
    if (message !== undefined && isValid(message)) return message;
    const half = this.blockMessages / 2;
    this.blockMessages = Math.min(BLOCK_MESSAGES_MAX, this.blockMessages * 2);
    // The last block reached its byte limit before `seq`: start with it.
    const from = this.lastMiss === seq ? seq : Math.max(first, seq - half);
    this.lastMiss = seq;
    throw new ArchiveMiss({ what: 'messages', from, to: Math.min(to, seq + half), bytesMax: BLOCK_BYTES });
  }

  seqAfter(version: number, to: number): number {
    const seq = this.seqsAfter.get(version);
    if (seq === undefined) throw new ArchiveMiss({ what: 'seqAfter', version, to });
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

/** Rows of a context in hot storage and in the archive. `get` throws ArchiveMiss. */
export class TieredRows implements Rows {
  private readonly hot: Rows;
  private readonly fetched: ArchiveSource;

  constructor(hot: Rows, fetched: ArchiveSource) {
    this.hot = hot;
    this.fetched = fetched;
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
    return joinRow(this.fetched.nearby(key, to, (message) => isValid(message) && editVersion(message) <= header.version, first));
  }

  /** A trimmed message as the API returns it, for ascending reads; null where a page ends before it. */
  archived(context: string, seq: number, range: { readonly to: number; readonly bytesMax: number }, isValid = this.isNewest(context)): ArchivedMessage | null {
    return this.fetched.message(seq, { ...range, to: aroundLoss(this.hot.header(context), seq, range.to).to }, isValid);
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
function assertNotLost(rows: Rows, context: string, need: ArchiveNeed): void {
  const lost = rows.header(context)?.lost;
  if (lost?.isImage === true || (lost !== undefined && need.what === 'messages' && holds(lost.seqs, need.from))) throw contextLost(context);
}

function editVersion({ rowHead }: ArchivedMessage): number {
  return decodeMessageHead(rowHead)?.edit?.version ?? 0;
}

/** After a failed fetch: false if the context was purged, or has returned from that image. */
export function isStillNeeded(rows: Rows, context: string, need: ArchiveNeed): boolean {
  return need.what === 'image' ? rows.header(context)?.cold?.image === need.image : rows.config(context) !== undefined;
}

/** Why a fetch failed; code and message are meant for clients. */
export interface ArchiveFailure {
  readonly code: 'archive_unavailable' | 'payload_too_large';
  readonly message: string;
  readonly retryAfterSeconds: number;
}

interface ReadOptions {
  readonly context: string;
  /** performance.now() at which the archive must have answered. */
  readonly deadline: number;
  /** Pages that earlier reads have fetched. */
  readonly fetched?: ArchivePages;
  /** Called before each fetch; may throw to end the read. */
  readonly onMiss?: () => void;
  /** Awaited after a fetch: the archive may have an edit or an erasure that this replica has not applied yet. */
  readonly catchUp?: (() => Promise<unknown>) | undefined;
  /** Whether the rows may still be read. `attempt` must check it too. */
  readonly isHere?: () => boolean;
}

/** Fetches what reads miss. Without an archive (null) every fetch fails. */
export class ArchiveReads {
  private readonly reader: Pick<ArchiveReader, 'readRange' | 'firstSeqAfter' | 'readImage' | 'findMarks'> | null;

  constructor(reader: Pick<ArchiveReader, 'readRange' | 'firstSeqAfter' | 'readImage' | 'findMarks'> | null) {
    this.reader = reader;
  }

  get available(): boolean {
    return this.reader !== null;
  }

  /** Adds what `need` names to `pages`, within `timeoutMs`; null on success. */
  async fetch(life: Life, need: ArchiveNeed, pages: ArchivePages, timeoutMs: number): Promise<ArchiveFailure | null> {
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
      const found = await within(timeoutMs, this.reader.firstSeqAfter(life, need.version, need.to), TIMEOUT);
      if (found.ok) pages.addSeqAfter(need.version, found.value);
      return found.ok ? null : found;
    }
    const page = await this.page(life, need, timeoutMs);
    if (page.ok) pages.add(need.from, need.to, page.value);
    return page.ok ? null : page;
  }

  /** Repeats `attempt` on the rows of a context until all that it misses is fetched. Throws what it throws, and ApiError archive_unavailable or context_lost. */
  async read<T>(stored: Rows, attempt: (rows: Rows) => T | Promise<T>, { context, deadline, fetched = new ArchivePages(), onMiss, catchUp, isHere }: ReadOptions): Promise<T> {
    const rows = fetched.over(stored);
    let missed = '';
    let refetches = 0;
    for (;;) {
      try {
        return await attempt(rows);
      } catch (error) {
        if (!(error instanceof ArchiveMiss)) throw error;
        const { need } = error;
        assertNotLost(stored, context, need);
        onMiss?.();
        const key = JSON.stringify(need);
        // The archive may have an edit that this replica is about to apply.
        if (key !== missed) refetches = 0;
        else if (++refetches <= REFETCHES_MAX) await sleep(REFETCH_MS);
        else throw new ApiError('archive_unavailable', 'The archive has another content of a message than this replica expects. Restore Postgres and the cluster from the same backup.', {}, PERMANENT_SECONDS);
        missed = key;
        const header = stored.header(context);
        const life = { context, incarnation: header === undefined ? 0 : incarnationOf(header) };
        const failure = await this.fetch(life, need, fetched, deadline - performance.now());
        // An image never changes.
        if (failure === null && need.what !== 'image') await catchUp?.();
        // If the context was purged or its replica removed meanwhile, the next attempt says so.
        if (failure !== null && isHere?.() !== false && isStillNeeded(stored, context, need)) throw new ApiError(failure.code, failure.message, {}, failure.retryAfterSeconds);
      }
    }
  }

  image(name: ImageName, range: PageRange, timeoutMs: number): Promise<ArchiveRead<ImagePart>> {
    return this.reader === null ? Promise.resolve(OFF) : within(timeoutMs, this.reader.readImage(name, range), TIMEOUT);
  }

  /** Answers of cold contexts. Null if the archive does not answer in time. */
  async marks(marks: readonly string[], timeoutMs: number): Promise<readonly ImageMark[] | null> {
    const found = this.reader === null ? OFF : await within(timeoutMs, this.reader.findMarks(marks), TIMEOUT);
    return found.ok ? found.value : null;
  }

  /** Messages from `from` on without gaps: up to `to`, or fewer but at least one where they exceed `bytesMax`. */
  page(life: Life, range: RangeQuery, timeoutMs: number): Promise<ArchiveRead<readonly ArchivedMessage[]>> {
    return this.reader === null ? Promise.resolve(OFF) : within(timeoutMs, this.reader.readRange(life, range), TIMEOUT);
  }
}

const OFF: ArchiveUnavailable = { ok: false, code: 'archive_unavailable', message: 'The archive is off on this node, and older messages are only there. A retry does not help. Start the node with FASTPACA_ARCHIVER_ENABLED=true and the DATABASE_URL of its archive.', retryAfterSeconds: PERMANENT_SECONDS };
const TIMEOUT: ArchiveUnavailable = { ok: false, code: 'archive_unavailable', message: 'The archive (Postgres) did not answer in time, and older messages are only there. Try again later.', retryAfterSeconds: 1 };
