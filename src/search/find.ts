/** GET …/find: scans one log backwards for a text. */
import type { ClientName } from '../base/fair-queue.ts';
import type { Freshness, ReadAnswer } from '../queries/index.ts';
import { scanOf, type LogInfo, type Scanner } from './scan.ts';
import type { FoundMessage, SliceSearch } from '../ranking/index.ts';

/** A request ends with `next_to_seq` after these bytes, or after this share of its timeout. */
const REQUEST_BYTES_MAX = 16 * 1024 * 1024;
const TIMEOUT_SHARE = 1 / 4;
/** Seqs of the first slice. */
const SPAN_START = 64;

export interface FindQuery extends Omit<SliceSearch, 'lines'> {
  /** Ignores later messages. */
  readonly toSeq: number | null;
}

interface FindRequest {
  readonly id: string;
  readonly freshness: Freshness;
  readonly client: ClientName;
}

/** Throws what reads throw, and ApiError overloaded. */
export async function find(
  scanner: Scanner,
  query: FindQuery,
  request: FindRequest,
): Promise<ReadAnswer> {
  const { id, freshness, client } = request;
  const stopAt = performance.now() + scanner.timeoutMs * TIMEOUT_SHARE;
  const { body, appliedIndex } = await scanner.reads.read(id, { verb: 'get' }, freshness, client);
  const scan = scanOf(JSON.parse(body.toString()) as LogInfo, { ...request, span: SPAN_START });
  const start = (scan.toSeq = Math.min(scan.toSeq, query.toSeq ?? Infinity));
  const messages: FoundMessage[] = [];
  for (let bytes = 0; scan.toSeq > 0 && messages.length < query.limit;) {
    const isSpent = bytes >= REQUEST_BYTES_MAX || performance.now() >= stopAt;
    // Each request advances, so that a client which follows next_to_seq reaches the end.
    if (isSpent && scan.toSeq < start) break;
    const lines = await scanner.step(scan);
    if (lines.length === 0) continue;
    bytes += lines.length;
    const search = { ...query, lines, limit: query.limit - messages.length };
    messages.push(...(await scanner.ask('find', search, { bytes: lines.length, client })));
  }
  const next = (messages[query.limit - 1]?.seq ?? scan.toSeq + 1) - 1;
  const answer = { messages, next_to_seq: next === 0 ? null : next };
  return { body: Buffer.from(`${JSON.stringify(answer)}\n`), appliedIndex };
}
