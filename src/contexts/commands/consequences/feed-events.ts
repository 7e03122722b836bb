/**
 * Decides which commands the change feed reports, and stores the Raft index of a context's last
 * change in its header. `updatedAt` cannot order the feed, because it is stamped before the commit.
 */
import { isVisible } from '../../records/context-record.ts';
import type { Transaction } from '../transaction.ts';

export function reportToFeed(tx: Transaction): void {
  const { newHeader: header, index } = tx;
  if (header === null || index === undefined) return;
  const former = tx.stored.header(tx.context);
  const isChange = isVisible(header) || isVisible(former);
  if (isChange) tx.report();
  const last = former?.changeIndex;
  // Replicas of 0.2.0 cannot decode `changeIndex`, so commands of older formats never add it.
  if (last === undefined && !tx.has('changeIndex')) return;
  const changeIndex = isChange ? index : last;
  if (changeIndex === undefined || changeIndex === header.changeIndex) return;
  tx.dropWrites('header');
  tx.storeHeader({ ...header, changeIndex });
}
