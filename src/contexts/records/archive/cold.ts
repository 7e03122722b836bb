/**
 * Cold contexts. The archive has their rows as one image; nodes keep header, settings, index
 * entries and the calls' counts (packed-calls.ts). `header.cold` has the phase:
 *
 *        cool_begin           cool            cool_sweep          thaw             last thaw
 *   hot ───────────► copying ──────► leaving ───────────► cold ───────► returning ───────────► hot
 *    ▲      any write   │               └───────── thaw ───────────────────▲
 *    └──────────────────┘
 *
 * Invariants, and what enforces them:
 *
 *   C1  An image has exactly the rows of its context. Any write ends the phase `copying`, and
 *       `cool` needs that phase and the image's number (commands/archive/cooling.ts).
 *   C2  No row leaves until Postgres has had the image for a grace period (src/jobs/cooling.ts).
 *   C3  A row that has left never reads as absent. Apply answers `image_needed`, reads go through
 *       `ArchivePages.over`, and anything else throws (src/replication/machine.ts).
 *   C4  Rows that a thaw brings back match the header's digest (archiver/images/image.ts).
 *   C5  An erasure is complete only after the images that had its content are deleted, and no late
 *       write adds one (src/jobs/erasure.ts, archiver/images/writer.ts).
 *   C6  No row leaves the nodes while the archive lacks writes that it has acknowledged
 *       (archiver/positions/watch.ts).
 *   C7  Only an erasure deletes an image that a header names (archiver/images/store.ts).
 */
import { row, UINT } from '../../../base/codec.ts';
import { countOf } from '../../../base/seq-ranges.ts';
import { trimmedRanges } from './archive-marks.ts';
import { isVisible, writtenAt, type ContextHeader } from '../context-record.ts';
import { listAside } from '../draft-rows.ts';
import { lacksCalls } from '../calls/model-calls.ts';
import { IMAGE_TABLES, type Rows, type Table, type Write } from '../tables.ts';

/** Rows that one command deletes or brings back. */
export const IMAGE_STEP_ROWS_MAX = 1000;
/**
 * The most model calls that cooling packs (packed-calls.ts). More would take too long to pack, or
 * to move to the ledger, so such a context keeps its `cost` rows on the nodes.
 */
const PACKED_CALLS_MAX = 999;

export type ColdHeader = ContextHeader & { readonly cold: NonNullable<ContextHeader['cold']> };

/** Whether the archive's image is the authoritative copy. The nodes may then lack any row. */
export function isCold(header: ContextHeader | null | undefined): header is ColdHeader {
  return header?.cold !== undefined && header.cold.phase !== 'copying';
}

/** Whether the sweep has ended and no thaw has begun, so that cooling has nothing left to do. */
export function isFullyCold(header: ContextHeader): boolean {
  return header.cold?.phase === 'cold';
}

/** Whether the header names this image, in any phase. */
export function hasImage(
  header: ContextHeader | null | undefined,
  image: number,
): header is ColdHeader {
  return header?.cold?.image === image;
}

/** Whether the rows of this table are to be read from the image. */
export function hasLeft(header: ContextHeader | undefined, table: Table): header is ColdHeader {
  if (!isCold(header) || !IMAGE_TABLES.includes(table)) return false;
  // `marked` is always read from the node: `cool` deletes its rows itself, and the last `thaw`
  // command rebuilds the mark index from the rows that earlier pages have restored.
  if (table === 'marked') return false;
  // `revision` rows stay or leave together with `cost` rows: a call in an old format names no
  // model, which is then looked up in the revision of the settings.
  if (table !== 'cost' && table !== 'revision') return true;
  const { from = 0, end = 0 } = header.costKeys ?? {};
  return end - from - 1 <= PACKED_CALLS_MAX;
}

/** Stamp of the last write, report or return from the archive. */
export function idleSince(header: ContextHeader): number {
  return Math.max(writtenAt(header), header.callMarks?.reportedAt ?? 0, header.warmedAt ?? 0);
}

/** Whether no work on the context is under way, and the archive's tables have all of it. */
export function mayCool(rows: Pick<Rows, 'get'>, context: string, header: ContextHeader): boolean {
  if (!isVisible(header) || header.erasing || isCold(header)) return false;
  if (rows.get('unarchived', context, '') !== undefined || lacksCalls(header)) return false;
  return rows.get('draft', context, '') === undefined && listAside(rows, context).length === 0;
}

/** Whether the rows of a hot context include as many messages and calls as its header counts. */
export function hasPromisedRows(
  header: ContextHeader,
  rows: readonly Pick<Write, 'table'>[],
): boolean {
  const count = (name: Table): number => rows.filter(({ table }) => table === name).length;
  const { from = 0, end = 0 } = header.costKeys ?? {};
  return (
    count('message') >= header.lastSeq - countOf(trimmedRanges(header)) &&
    count('cost') >= end - from
  );
}

const NEWEST_IMAGE = row(UINT);

/** The highest image number with which a context of this group has gone cold; 0 if none has. */
export function newestImage(rows: Pick<Rows, 'get'>): number {
  return NEWEST_IMAGE.decode(rows.get('newestImage', '', '')) ?? 0;
}

export function newestImageWrite(image: number): Write {
  return { table: 'newestImage', context: '', key: '', value: NEWEST_IMAGE.encode(image) };
}
