/**
 * Stages of a purged context. At most one of these tables lists it:
 *
 *   expire ─► expired ── purge_defer ─► uncleaned ─┐
 *                │ purge, restore           │      ├─ purge_done ─► reserved ── forget ─► no row
 *   purge ──► purging ◄─────────────────────┘      │
 *                └─────────────────────────────────┘
 *
 *   purging     somebody waits: rows, archive and files are cleaned at once (src/jobs/erasure.ts)
 *   expired     its rows and the archive's are being deleted (src/jobs/expired-rows.ts)
 *   uncleaned   files may still have its bytes (src/jobs/sweeper.ts)
 *   reserved    only an id that the store chose; any other keeps its header for ever
 */
import { row, UINT } from '../../base/codec.ts';
import type { ListedHeader } from './context-record.ts';
import { listDrafts } from './draft-rows.ts';
import type { Rows, Write } from './tables.ts';

/** In the order of the stages. Their rows are those of `purging`. */
export const DEFERRED_TABLES = ['expired', 'uncleaned'] as const;

/**
 * A purged header refuses retries, and its row in the archive refuses late flushes. This outlasts
 * both. It counts from `purge_done`, for which every node that had the context has answered. It is
 * also the life of a cursor of the feed, which reports a purge by that header.
 */
export const RESERVED_MS = 2 * 86_400_000;
const RESERVED_UNTIL = row(UINT);

export function reservationWrite(context: string, stampMs: number): Write {
  const value = RESERVED_UNTIL.encode(stampMs + RESERVED_MS);
  return { table: 'reserved', context, key: '', value };
}

export function hasReservationEnded(reserved: Uint8Array | undefined, nowMs: number): boolean {
  const until = RESERVED_UNTIL.decode(reserved);
  return until !== null && until <= nowMs;
}

/** Whether a purge by age takes the context. An answer that is being written counts as a write. */
export function isIdleBefore(
  rows: Pick<Rows, 'get'>,
  context: string,
  { header, timeMs }: { readonly header: ListedHeader; readonly timeMs: number },
): boolean {
  if (header.status === 'purged' || header.status === 'copying') return false;
  return header.updatedAt < timeMs && listDrafts(rows, context).open.length === 0;
}

/** The last `updatedAt` of a purged context while it was readable; 0 before FACTS_FORMAT. */
export function updatedBeforePurge(header: ListedHeader): number {
  return header.lastMessageAt ?? 0;
}
