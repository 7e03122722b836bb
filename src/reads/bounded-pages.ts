/**
 * Parts of the pages for the gateway, which reads only as many bytes of a log as its call justifies
 * (src/gateway/find/log-reader.ts).
 */
import { TieredRows, type ArchiveSource } from '../../archiver/index.ts';
import { seqsOf, type SeqRanges } from '../base/seq-ranges.ts';
import { decodeMessageHead, isTrimmed, RoleKind, wholeBytes } from '../contexts/index.ts';
import type { ContextHeader, LargeTexts, Rows } from '../contexts/index.ts';
import { messageRow, renderMessage, storedRow } from '../queries/index.ts';

/** A page ends after this many bytes, so that parsing it does not hold the event loop. */
export const BOUNDED_PAGE_BYTES = 8 * 1024 * 1024;

interface Log {
  readonly rows: Rows;
  readonly id: string;
  readonly header: ContextHeader;
  readonly texts: LargeTexts;
  readonly fetched: ArchiveSource;
}

interface Bound {
  readonly bytesMax: number;
  /** The page has the newest message, whatever its size. */
  readonly needsOne?: boolean;
}

/** The newest messages of `ranges` that fit the bound, oldest first. None may be trimmed. */
export function newestWithin({ rows, id, texts }: Log, ranges: SeqRanges, bound: Bound) {
  const page: { readonly seq: number; readonly json: Uint8Array }[] = [];
  let bytes = 0;
  for (const seq of seqsOf(ranges).toReversed()) {
    const json = renderMessage(seq, messageRow(storedRow(rows, id, 'message', seq)));
    bytes += wholeBytes(json, { start: 0, end: json.length });
    if (bytes > bound.bytesMax && !(bound.needsOne === true && page.length === 0)) break;
    page.push({ seq, json: texts.inline(json) });
    if (bytes > BOUNDED_PAGE_BYTES) break;
  }
  return page.toReversed();
}

/** The number of system messages with which `ranges` begins. Throws ArchiveMiss. */
export function systemCount(log: Log, ranges: SeqRanges): number {
  const seqs = seqsOf(ranges);
  const other = seqs.findIndex((seq) => headAt(log, seq)?.roleKind !== RoleKind.system);
  return other === -1 ? seqs.length : other;
}

function headAt({ rows, id, header, fetched }: Log, seq: number) {
  if (!isTrimmed(header, seq)) return messageRow(storedRow(rows, id, 'message', seq));
  const archived = new TieredRows(rows, fetched).archived(id, seq, { to: seq, bytesMax: 1 });
  return archived && decodeMessageHead(archived.rowHead);
}
