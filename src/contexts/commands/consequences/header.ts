/** Completes and stores the header that the handler of a simple command has set. */
import { isPending } from '../../records/archive/archive-marks.ts';
import { isVisible } from '../../records/context-record.ts';
import { listing } from '../../records/tables.ts';
import type { Applied, Transaction } from '../transaction.ts';

/**
 * Listings sort by `lastMessageAt`, which is `updatedAt` until a header stores it. So it is stored
 * before a write without a message changes `updatedAt`.
 */
export function keepPlaceInListings(tx: Transaction, { before }: Applied): void {
  const { header } = tx;
  if (!isVisible(header) || header.lastMessageAt !== undefined) return;
  const former = before.header(tx.context);
  if (!tx.has('lastMessageTime') || !isVisible(former)) return;
  if (header.updatedAt !== former.updatedAt)
    tx.setHeader({ ...header, lastMessageAt: former.updatedAt });
}

/** Adds the context to the archive's backlog, unless it was there already. */
export function listForArchive(tx: Transaction, { before }: Applied): void {
  const { context, header } = tx;
  const former = before.header(context);
  const wasPending = former !== undefined && isPending(former);
  if (header !== undefined && isPending(header) && !wasPending)
    tx.write([listing('unarchived', context, true)]);
}

export function writeHeader(tx: Transaction): void {
  if (tx.header !== undefined) tx.storeHeader(tx.header);
}
