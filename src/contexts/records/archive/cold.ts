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
 *   C1  An image has exactly the rows of its context. Any write ends the phase `copying`, and `cool`
 *       needs that phase and the image's number (commands/cooling.ts).
 *   C2  No row leaves before Postgres has had the image for the grace (src/jobs/cooling.ts).
 *   C3  A row that has left never reads as absent. Apply answers `image_needed`, reads go through
 *       `ArchivePages.over`, and anything else throws (src/replication/machine.ts).
 *   C4  What returns matches the digest in the header (archiver/images/image.ts).
 *   C5  An erasure is complete only after the images that had its content are deleted, and no late
 *       write adds one (src/jobs/erasure.ts, archiver/images/writer.ts).
 *   C6  Nothing leaves for an archive that has lost what it acknowledged (archiver/positions/watch.ts).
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
/** More calls would take too long to pack, or to move to the ledger. They stay as they are. */
const PACKED_CALLS_MAX = 999;

export type ColdHeader = ContextHeader & { readonly cold: NonNullable<ContextHeader['cold']> };

/** Whether the image stands for the context's rows. Any of them may be gone from the nodes. */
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
  // `cool` deletes these itself, and the last `thaw` reads those that earlier ones have brought.
  if (table === 'marked') return false;
  // Early calls have their model from a revision.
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

/** The highest number of an image that a context of the group has left for; 0 if none has. */
export function newestImage(rows: Pick<Rows, 'get'>): number {
  return NEWEST_IMAGE.decode(rows.get('newestImage', '', '')) ?? 0;
}

export function newestImageWrite(image: number): Write {
  return { table: 'newestImage', context: '', key: '', value: NEWEST_IMAGE.encode(image) };
}
