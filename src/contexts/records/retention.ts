/**
 * Stages of a purged context. At most one of these tables lists it:
 *
 *   expire ─► expired ── purge_defer ─► uncleaned ─┐
 *                │ purge, restore           │      ├─ purge_done ─► reserved ── forget ─► no row
 *   purge ──► purging ◄─────────────────────┘      │
 *                └─────────────────────────────────┘
 *
 *   purging     a client waits, so rows, archive and files are cleaned now (src/jobs/erasure.ts)
 *   expired     its rows and the archive's are being deleted (src/jobs/expired-rows.ts)
 *   uncleaned   the storage engine's files may still hold its bytes (src/jobs/sweeper.ts)
 *   reserved    only its header is left, until RESERVED_MS has passed. This stage is for ids that
 *               the store generated; an id that a client chose keeps its header for ever
 */
import { row, UINT } from '../../base/codec.ts';
import type { ListedHeader } from './context-record.ts';
import { listDrafts } from './draft-rows.ts';
import type { Rows, Write } from './tables.ts';

/** The tables of deferred cleanup, in stage order. Their rows have the format of `purging`. */
export const DEFERRED_TABLES = ['expired', 'uncleaned'] as const;

/**
 * How long the header of a purged context is kept. The header refuses retried writes, and its row
 * in the archive refuses late flushes, so this must outlast both. The time counts from
 * `purge_done`, when every node that had the context has confirmed the purge.
 *
 * Cursors of the change feed expire after the same time, because the feed needs the header to
 * report the purge.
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

/** Whether a purge of contexts idle since `timeMs` applies. An open draft counts as activity. */
export function isIdleBefore(
  rows: Pick<Rows, 'get'>,
  context: string,
  { header, timeMs }: { readonly header: ListedHeader; readonly timeMs: number },
): boolean {
  if (header.status === 'purged' || header.status === 'copying') return false;
  return header.updatedAt < timeMs && listDrafts(rows, context).open.length === 0;
}

/**
 * The `updatedAt` that a purged context had before its purge, which stores it in `lastMessageAt`. 0
 * for a purge before FACTS_FORMAT.
 */
export function updatedBeforePurge(header: ListedHeader): number {
  return header.lastMessageAt ?? 0;
}
