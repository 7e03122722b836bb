/** Moves a purged context between the stages of records/retention.ts. */
import type { Reply } from '../records/outcome.ts';
import { DEFERRED_TABLES, hasReservationEnded } from '../records/retention.ts';
import type { Rows, Table, Write } from '../records/tables.ts';
import { isVisible } from '../records/context-record.ts';
import type { Transaction } from './transaction.ts';

export const RETENTION_DONE: Reply = { ok: true, type: 'retention' };

/**
 * Moves an expired context from the deferred cleanup to the table `purging`, which is cleaned at
 * once because a client waits for it. False if no deferred cleanup of the context is pending.
 */
export function hasten(tx: Transaction): boolean {
  const { rows, context } = tx;
  const writes = DEFERRED_TABLES.flatMap((from) => move(rows, context, { from, to: 'purging' }));
  if (writes.length === 0) return false;
  tx.write(writes);
  tx.emit({ type: 'hastened', context });
  return true;
}

export function deferCleaning(tx: Transaction): Reply {
  tx.write(move(tx.rows, tx.context, { from: 'expired', to: 'uncleaned' }));
  return RETENTION_DONE;
}

export function noteOwnId(tx: Transaction): Reply {
  if (isVisible(tx.header)) tx.setHeader({ ...tx.header, hasOwnId: true });
  return RETENTION_DONE;
}

export function forget(tx: Transaction): Reply {
  const { rows, context, stampMs } = tx.existing();
  if (hasReservationEnded(rows.get('reserved', context, ''), stampMs))
    tx.write([deletion('reserved', context), deletion('header', context)]);
  return RETENTION_DONE;
}

/**
 * Removes the context from `table`. Writes nothing if the context is not listed there, because
 * replicas before FACTS_FORMAT do not have these tables.
 */
export function unlist(rows: Rows, table: 'uncleaned' | 'reserved', context: string): Write[] {
  return rows.get(table, context, '') === undefined ? [] : [deletion(table, context)];
}

function move(rows: Rows, context: string, { from, to }: Record<'from' | 'to', Table>): Write[] {
  const value = rows.get(from, context, '');
  if (value === undefined) return [];
  return [deletion(from, context), { table: to, context, key: '', value: Uint8Array.from(value) }];
}

function deletion(table: Table, context: string): Write {
  return { table, context, key: '', value: null };
}
