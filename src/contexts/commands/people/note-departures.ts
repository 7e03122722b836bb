/**
 * Records the people who had a share in a context before a command and have none after it, so that
 * their change feeds can report the loss (records/people/departures.ts).
 */
import { isVisible } from '../../records/context-record.ts';
import type { Reply } from '../../records/outcome.ts';
import { personInKey } from '../../records/people/authors.ts';
import { shareOf } from '../../records/people/what-an-erasure-takes.ts';
import { departuresWrite } from '../../records/people/departures.ts';
import { namesIn, ownershipOf } from '../../records/people/ownership.ts';
import type { Write } from '../../records/tables.ts';
import { RETENTION_DONE } from '../retention.ts';
import { indexedConfig } from '../purge.ts';
import type { Transaction } from '../transaction.ts';

export function noteDepartures(tx: Transaction): void {
  const { stored, context, stampMs, writes } = tx;
  if (!writes.some(mayEndShare)) return;
  const header = stored.header(context);
  // The author rows of a purged context are deleted later, by its purge steps. Those record
  // departures only if the purge has set `notesDepartures`.
  const isNoted = isVisible(header) ? tx.has('departures') : header?.notesDepartures === true;
  if (!isNoted) return;

  const before = stored.config(context);
  const named = before ? [ownershipOf(before).owner, namesIn(before.metadataText).user] : [];
  const authors = writes.filter(removesAuthor).map(({ key }) => personInKey(key));
  const { rows } = tx;
  const config = indexedConfig(rows, context);
  const departed = [...named, ...authors].filter(
    (person) => person !== '' && shareOf(rows, { context, config }, person) === 'none',
  );
  if (departed.length > 0) tx.write([departuresWrite(stored, { context, stampMs }, departed)]);
}

export function forgetDepartures(tx: Transaction): Reply {
  tx.write([departuresWrite(tx.rows, tx, [])]);
  return RETENTION_DONE;
}

function mayEndShare(write: Write): boolean {
  return write.table === 'config' || removesAuthor(write);
}

function removesAuthor(write: Write): boolean {
  return write.table === 'author' && write.value === null;
}
