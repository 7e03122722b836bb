/** Moves a purged context between the stages of records/retention.ts. */
import { answer, type Outcome } from '../records/outcome.ts';
import { DEFERRED_TABLES, hasReservationEnded } from '../records/retention.ts';
import type { Rows, Table, Write } from '../records/tables.ts';

export const RETENTION_DONE = answer({ ok: true, type: 'retention' });

/**
 * Moves an expired context from the deferred cleanup to the table `purging`, which is cleaned at
 * once because a client waits for it. Null if no deferred cleanup of the context is pending.
 */
export function hasten(rows: Rows, context: string): Pick<Outcome, 'writes' | 'events'> | null {
  const writes = DEFERRED_TABLES.flatMap((from) => move(rows, context, { from, to: 'purging' }));
  return writes.length === 0 ? null : { writes, events: [{ type: 'hastened', context }] };
}

export function deferCleaning(rows: Rows, context: string): Outcome {
  return { ...RETENTION_DONE, writes: move(rows, context, { from: 'expired', to: 'uncleaned' }) };
}

export function forget(rows: Rows, context: string, stampMs: number): Outcome {
  if (!hasReservationEnded(rows.get('reserved', context, ''), stampMs)) return RETENTION_DONE;
  const writes = [deletion('reserved', context), deletion('header', context)];
  return { ...RETENTION_DONE, writes };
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
