/**
 * Erasing a context. `purge` ends it in one entry: readers find none, and a header without content keeps its id from being used
 * again, except by a restore. The header does not tell the other rows (call ids and idempotency keys are the client's own words), so the leader lists
 * them and deletes them in `purge_step`s. The table `purging` lists the context until no replica has any of them.
 * An expiry takes a cheaper way: see records/retention.ts.
 */
import type { CommandOf } from '../records/commands.ts';
import { decodeConfig, newHeader } from '../records/context-record.ts';
import { hasRule } from '../records/format-rules.ts';
import type { ContextConfig, ContextHeader } from '../records/context-record.ts';
import { erasedWrite } from '../records/erasures.ts';
import { membershipOf, rootIn } from '../records/people/family.ts';
import { appLedgerOf } from '../records/calls/ledger.ts';
import { indexWrites, termFingerprints } from '../records/metadata-index.ts';
import { authorRowRemoval } from '../records/people/authors.ts';
import { refuse } from '../records/outcome.ts';
import type { Reply } from '../records/outcome.ts';
import { isIdleBefore, reservationWrite } from '../records/retention.ts';
import { listing } from '../records/tables.ts';
import type { Rows, Write } from '../records/tables.ts';
import { hasten, unlist } from './retention.ts';
import type { Transaction } from './transaction.ts';

/** Rows that one step deletes, so that no entry takes long to apply. */
export const PURGE_STEP_ROWS_MAX = 1000;

export function purge(tx: Transaction): Reply {
  const { rows, context, header } = tx.existing();
  if (header.status !== 'purged') erase(tx, 'purge');
  const complete = header.status === 'purged' && !hasten(tx) && rows.get('purging', context, '') === undefined;
  const { root, ownerHash } = tx.existing().header;
  const isNew = header.status !== 'purged' && tx.has('familyOwners') && (root ?? ownerHash) !== undefined;
  return { ok: true, type: 'purge', complete, ...(root !== undefined && { root }), ...(ownerHash !== undefined && { ownerHash }), ...(isNew && { isNew }) };
}

export function cancelCopy(tx: Transaction): Reply {
  return tx.header?.status === 'copying' ? purge(tx) : { ok: true, type: 'purge', complete: true };
}

export function purgeIdle(tx: Transaction, { updatedBefore }: CommandOf<'purge_idle'>): Reply {
  const { rows, context, header } = tx.existing();
  const purged = isIdleBefore(rows, context, { header, timeMs: updatedBefore });
  if (purged || header.status === 'purged') purge(tx);
  return { ok: true, type: 'expire', purged };
}

export function purgeStep(tx: Transaction, { context, rows }: CommandOf<'purge_step'>): Reply {
  if (rows.length > PURGE_STEP_ROWS_MAX) return refuse('invalid_command');
  const before = tx.rows;
  deleteListed(tx, rows.flatMap(({ table, key }) => (table === 'author' ? authorRowRemoval(before, context, key) : { table, context, key, value: null })));
  return { ok: true, type: 'purge_step' };
}

/** Applies the writes of one step of a purge or an erasure, which may delete the rows of calls. */
export function deleteListed(tx: Transaction, writes: readonly Write[]): void {
  tx.write(writes);
  tx.emit({ type: 'costs_dropped', keys: writes.flatMap(({ table, key, value }) => (table === 'cost' && value === null ? [key] : [])) });
}

/**
 * Drops the first PURGE_STEP_ROWS_MAX calls of a context that is purged or cleared; the later steps drop the others. For nearly
 * every context that is all of them, so its calls are never missing from the bill.
 */
export function dropCosts(tx: Transaction, { costKeys }: ContextHeader): void {
  const { from = 0, end = 0 } = costKeys ?? {};
  tx.emit({ type: 'costs_dropped', keys: Array.from({ length: Math.min(end - from, PURGE_STEP_ROWS_MAX) }, (_, i) => from + i) });
}

/** An unfinished fork was never seen, so its id can be used again. */
export function purgeDone(tx: Transaction): Reply {
  const { rows, context, header: { forkedFrom, hasOwnId }, stampMs } = tx.existing();
  tx.write([listing('purging', context, false), ...unlist(rows, 'uncleaned', context)]);
  if (forkedFrom !== null) tx.write([{ table: 'header', context, key: '', value: null }]);
  else if (hasOwnId === true) tx.write([reservationWrite(context, stampMs)]);
  return { ok: true, type: 'purge_done' };
}

/** Also of an unfinished fork or restore, whose settings `rows.config` hides. */
export function indexedConfig(rows: Rows, context: string): ContextConfig | null {
  return decodeConfig(rows.get('config', context, ''));
}

/** Ends the context. Nobody waits for the cleanup after an `expiry`. */
export function erase(tx: Transaction, cause: 'purge' | 'expiry', format = tx.format): void {
  const { rows, context, header: before, stampMs } = tx.existing();
  const labels = hasRule(format, 'unindexUnfinished') ? indexedConfig(rows, context) : (rows.config(context) ?? null);
  const version = Math.max(before.version, before.skipTo ?? 0) + 1;
  // A late repetition of the restore must not bring the context back.
  const restored = hasRule(format, 'separateLives') && before.restored !== undefined && { restored: before.restored };
  const unfinished = hasRule(format, 'ledger') && before.restoring !== undefined && { wasUnfinished: true };
  // Keys below `from` count too: the steps of an earlier `clear` may still be to come.
  const appLedger = (before.costKeys?.end ?? 0) > PURGE_STEP_ROWS_MAX ? appLedgerOf(rows, context, format) : undefined;
  const ownId = before.hasOwnId === true && { hasOwnId: true };
  // For `updatedBeforePurge`.
  const age = hasRule(format, 'stagedRetention') && { lastMessageAt: before.updatedAt };
  // Somebody waits for an erasure of messages, or for the id of an unfinished copy.
  const isAwaited = cause === 'purge' || before.erasing || before.status === 'copying';
  const stage = isAwaited || !hasRule(format, 'stagedRetention') ? 'purging' : 'expired';
  const family = labels !== null && (hasRule(format, 'familyOwners') ? membershipOf(context, before, labels) : hasRule(format, 'purgedFamily') && rootIn(labels));
  const departures = hasRule(format, 'departures') && { notesDepartures: true };
  tx.write([
    { table: 'config', context, key: '', value: null },
    listing('unarchived', context, false),
    listing('expiring', context, false),
    hasRule(format, 'purgeFingerprints') ? { table: stage, context, key: '', value: termFingerprints(context, labels, format) } : listing('purging', context, true),
    ...indexWrites(rows, context, labels, null),
    ...(before.erasedVersion > 0 && rows.get('erased', context, '') !== undefined ? [erasedWrite(context, null)] : []),
  ]);
  tx.setHeader({ ...newHeader(Math.max(stampMs, before.restored?.incarnation ?? 0)), ...restored, ...unfinished, ...ownId, ...age, ...family, ...departures, ...(appLedger !== undefined && { appLedger }), status: 'purged', version, archivedVersion: version, archivedRevision: 0, forkedFrom: before.status === 'copying' ? before.forkedFrom : null });
  tx.emit({ type: 'purged', context, version });
  dropCosts(tx, before);
}
