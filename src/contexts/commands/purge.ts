/**
 * Erasing a context. `purge` ends it in one entry: readers find none, and a header without content keeps its id from being used
 * again, except by a restore. The header does not tell the other rows (call ids and idempotency keys are the client's own words), so the leader lists
 * them and deletes them in `purge_step`s. The table `purging` lists the context until no replica has any of them.
 * An expiry takes a cheaper way: see records/retention.ts.
 */
import { textOf } from '../../base/codec.ts';
import { asObject, parseOr } from '../../base/json.ts';
import type { CommandOf } from '../records/commands.ts';
import { decodeConfig, newHeader } from '../records/context-record.ts';
import { hasRule } from '../records/format-rules.ts';
import type { ContextConfig, ContextHeader } from '../records/context-record.ts';
import { erasedWrite } from '../records/erasures.ts';
import { appLedgerOf } from '../records/calls/ledger.ts';
import { indexWrites, termFingerprints } from '../records/metadata-index.ts';
import { authorRowRemoval } from '../records/people/authors.ts';
import { answer, refuse } from '../records/outcome.ts';
import type { Outcome, Reply, Target } from '../records/outcome.ts';
import { isIdleBefore, reservationWrite } from '../records/retention.ts';
import { listing } from '../records/tables.ts';
import type { Rows } from '../records/tables.ts';
import { hasten, unlist } from './retention.ts';

/** Rows that one step deletes, so that no entry takes long to apply. */
export const PURGE_STEP_ROWS_MAX = 1000;

/** Metadata that names the first context of a gateway's chat. */
export const ROOT_FIELD = 'root_context';
/** No control characters, which mark tenants. Without the flag `u`, it counts as `apply` does. */
const ROOT = /^[^\0-\x1f\x7f-\x9f]{1,256}$/;

/** Stamp and format of a command. */
export type Proposal = Pick<Target, 'stampMs' | 'format'>;

export function purge(rows: Rows, context: string, header: ContextHeader, proposal: Proposal): Outcome {
  if (header.status !== 'purged') return erase(rows, context, header, proposal, { ok: true, type: 'purge', complete: false });
  const hastened = hasten(rows, context);
  const complete = hastened === null && rows.get('purging', context, '') === undefined;
  return { ...answer({ ok: true, type: 'purge', complete, ...(header.root !== undefined && { root: header.root }) }), ...hastened };
}

export function purgeIdle(rows: Rows, { context, updatedBefore }: CommandOf<'purge_idle'>, header: ContextHeader, proposal: Proposal): Outcome {
  const purged = isIdleBefore(rows, context, { header, timeMs: updatedBefore });
  const reply = { ok: true, type: 'expire', purged } as const;
  return purged || header.status === 'purged' ? { ...purge(rows, context, header, proposal), reply } : answer(reply);
}

/** For a purged context. */
export function purgeStep(stored: Rows, { context, rows }: CommandOf<'purge_step'>): Outcome {
  if (rows.length > PURGE_STEP_ROWS_MAX) return refuse('invalid_command');
  return { ...answer({ ok: true, type: 'purge_step' }), writes: rows.flatMap(({ table, key }) => (table === 'author' ? authorRowRemoval(stored, context, key) : { table, context, key, value: null })) };
}

/** For a purged context. An unfinished fork was never seen, so its id can be used again. */
export function purgeDone(rows: Rows, context: string, { forkedFrom, hasOwnId }: ContextHeader, stampMs: number): Outcome {
  const writes = [listing('purging', context, false), ...unlist(rows, 'uncleaned', context)];
  if (forkedFrom !== null) writes.push({ table: 'header', context, key: '', value: null });
  else if (hasOwnId === true) writes.push(reservationWrite(context, stampMs));
  return { ...answer({ ok: true, type: 'purge_done' }), writes };
}

/** Also of an unfinished fork or restore, whose settings `rows.config` hides. */
export function indexedConfig(rows: Rows, context: string): ContextConfig | null {
  return decodeConfig(rows.get('config', context, ''));
}

/** Clients write metadata, and anything but an id could name a context of another tenant. */
function rootIn(config: ContextConfig | null): { root: string } | null {
  const root = config && asObject(parseOr(textOf(config.metadataText), null))[ROOT_FIELD];
  return typeof root === 'string' && ROOT.test(root) && root.isWellFormed() ? { root } : null;
}

export function erase(rows: Rows, context: string, before: ContextHeader, { stampMs, format }: Proposal, reply: Extract<Reply, { type: 'purge' | 'expire' }>): Outcome {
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
  const isAwaited = reply.type === 'purge' || before.erasing || before.status === 'copying';
  const stage = isAwaited || !hasRule(format, 'stagedRetention') ? 'purging' : 'expired';
  const family = hasRule(format, 'purgedFamily') && rootIn(labels);
  const departures = hasRule(format, 'departures') && { notesDepartures: true };
  return {
    reply: reply.type === 'purge' ? { ...reply, ...family } : reply,
    events: [{ type: 'purged', context, version }],
    writes: [
      { table: 'config', context, key: '', value: null },
      listing('unarchived', context, false),
      listing('expiring', context, false),
      hasRule(format, 'purgeFingerprints') ? { table: stage, context, key: '', value: termFingerprints(context, labels) } : listing('purging', context, true),
      ...indexWrites(rows, context, labels, null),
      ...(before.erasedVersion > 0 && rows.get('erased', context, '') !== undefined ? [erasedWrite(context, null)] : []),
    ],
    header: { ...newHeader(Math.max(stampMs, before.restored?.incarnation ?? 0)), ...restored, ...unfinished, ...ownId, ...age, ...family, ...departures, ...(appLedger !== undefined && { appLedger }), status: 'purged', version, archivedVersion: version, archivedRevision: 0, forkedFrom: before.status === 'copying' ? before.forkedFrom : null },
    config: null,
  };
}
