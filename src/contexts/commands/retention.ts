/** Moves a purged context between the stages of records/retention.ts. */
import { answer, type Outcome } from '../records/outcome.ts';
import { DEFERRED_TABLES, hasReservationEnded } from '../records/retention.ts';
import type { Rows, Table, Write } from '../records/tables.ts';

export const RETENTION_DONE = answer({ ok: true, type: 'retention' });

/** Turns an expiry into a purge that somebody waits for. Null if nothing of an expiry is left. */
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

/** No write unless the table lists the context: replicas before FACTS_FORMAT lack the table. */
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
