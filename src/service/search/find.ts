/**
 * GET …/find: scans one log backwards for a text. It reads the slices of an export, which every
 * replica serves from hot storage or the archive, and searches them on a worker thread.
 */
import { FairQueue, ServiceThread, type ClientName } from '../../ingest/index.ts';
import type { FoundMessage, SliceSearch } from './find-worker.ts';
import type { Freshness, ReadAnswer } from '../queries.ts';
import type { ContextReads } from '../reads.ts';
import { decodeSlice } from '../replica-reads.ts';

/** A request ends with `next_to_seq` after these bytes, or after this share of its timeout. */
const REQUEST_BYTES_MAX = 16 * 1024 * 1024;
const TIMEOUT_SHARE = 1 / 4;
/** Seqs of the first slice. Their number doubles after each slice below SMALL_SLICE_BYTES. */
const SPAN_START = 64;
const SMALL_SLICE_BYTES = 96 * 1024;
/** The most messages that a slice has. */
const SPAN_MAX = 256;

export interface FindQuery extends Pick<SliceSearch, 'also' | 'range'> {
  readonly text: string;
  readonly limit: number;
  /** Ignores later messages. */
  readonly toSeq: number | null;
}

interface Scan {
  readonly id: string;
  readonly query: FindQuery;
  readonly freshness: Freshness;
  readonly client: ClientName;
  readonly messages: FoundMessage[];
  /** The newest seq that is not searched yet; 0 at the end. */
  toSeq: number;
  span: number;
  bytes: number;
}

export class Finder {
  private readonly reads: ContextReads;
  private readonly timeoutMs: number;
  /** Entered for each slice, so that a long scan does not delay a short one. */
  private readonly queue = new FairQueue({
    what: 'searches',
    running: 4,
    runningPerClient: 2,
    waiting: 1024,
    waitingPerClient: 256,
  });
  private readonly thread = new ServiceThread<SliceSearch, FoundMessage[]>(
    new URL('./find-worker.ts', import.meta.url),
    'fastpaca-find',
  );

  constructor(reads: ContextReads, timeoutMs: number) {
    this.reads = reads;
    this.timeoutMs = timeoutMs;
  }

  /** Throws what reads throw, and ApiError overloaded. */
  async find(
    id: string,
    query: FindQuery,
    freshness: Freshness,
    client: ClientName,
  ): Promise<ReadAnswer> {
    const stopAt = performance.now() + this.timeoutMs * TIMEOUT_SHARE;
    const { body, appliedIndex } = await this.reads.read(id, { verb: 'get' }, freshness, client);
    const info = JSON.parse(body.toString()) as Record<
      'version' | 'last_seq' | 'message_count',
      number
    >;
    const start = info.message_count === 0 ? 0 : Math.min(query.toSeq ?? Infinity, info.last_seq);
    const scan: Scan = {
      id,
      query,
      // Saves a barrier for each slice.
      freshness: freshness === 'stale' ? freshness : { afterVersion: info.version },
      client,
      messages: [],
      toSeq: start,
      span: SPAN_START,
      bytes: 0,
    };
    while (scan.toSeq > 0 && scan.messages.length < query.limit) {
      const isSpent = scan.bytes >= REQUEST_BYTES_MAX || performance.now() >= stopAt;
      // Each request advances, so that a client which follows next_to_seq reaches the end.
      if (isSpent && scan.toSeq < start) break;
      const leave = await this.queue.enterWithin(this.timeoutMs, client);
      await this.step(scan).finally(leave);
    }
    const answer = { messages: scan.messages, next_to_seq: scan.toSeq === 0 ? null : scan.toSeq };
    return { body: Buffer.from(`${JSON.stringify(answer)}\n`), appliedIndex };
  }

  private async step(scan: Scan): Promise<void> {
    const { id, query, freshness, client, messages, toSeq } = scan;
    const fromSeq = Math.max(1, toSeq - scan.span + 1);
    const range = { fromSeq, toSeq, afterVersion: null, lastSeq: null };
    const { body } = await this.reads.read(id, { verb: 'slice', query: range }, freshness, client);
    const { lines, nextSeq } = decodeSlice(body);
    scan.bytes += lines.length;
    if (nextSeq !== null) {
      // Slices ascend, so a full one lacks the newest messages of its range.
      scan.span = Math.min(nextSeq - fromSeq, Math.ceil((toSeq - fromSeq) / 2));
      return;
    }
    const search = { ...query, lines, limit: query.limit - messages.length };
    if (lines.length > 0) messages.push(...(await this.thread.ask(search)));
    scan.toSeq = (messages[query.limit - 1]?.seq ?? fromSeq) - 1;
    if (lines.length < SMALL_SLICE_BYTES) scan.span = Math.min(SPAN_MAX, scan.span * 2);
  }
}
