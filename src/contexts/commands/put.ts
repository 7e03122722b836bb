/** `put`: creates a context or changes its settings. The window is not touched: the next append applies them. */
import { needsCompaction } from '../records/budget.ts';
import { equalBytes } from '../../base/codec.ts';
import type { CommandOf, Put } from '../records/commands.ts';
import { DEFAULT_CONFIG } from '../records/default-settings.ts';
import { encodeConfig, NEW_RULES, newHeader, REFILL_DUE, validConfig, withRules, withSettings } from '../records/context-record.ts';
import { CALL_FORMAT, hasRule } from '../records/format-rules.ts';
import type { ContextConfig, ContextHeader } from '../records/context-record.ts';
import { indexWrites } from '../records/metadata-index.ts';
import { withContributors, withMetadata } from '../records/people/contributions.ts';
import { refuse, windowEvent } from '../records/outcome.ts';
import type { Reply, Target } from '../records/outcome.ts';
import { mayLeaveRoom } from '../window/refill.ts';
import { listing } from '../records/tables.ts';
import type { Write } from '../records/tables.ts';
import { revisionWrite } from '../records/window-history.ts';
import type { Transaction } from './transaction.ts';

export function put(tx: Transaction, command: CommandOf<'put'>): Reply {
  const { settings, ifConfigRevision, mustExist } = command;
  if (tx.header !== undefined) return changeSettings(tx, command);
  if (mustExist) return refuse('context_not_found');
  return ifConfigRevision > 0 ? { ok: false, code: 'revision_conflict', expected: ifConfigRevision, found: 0 } : create(tx, settings);
}

/**
 * Stores the settings that a write of messages carries, as a step of that write, so that its refusal takes them back.
 * Returns the write without them. If the settings have changed since they were read, it goes on with those.
 */
export function renewSettings<C extends { readonly renewal?: Put }>(tx: Transaction, { renewal, ...write }: C): Omit<C, 'renewal'> {
  if (renewal !== undefined && tx.step({ type: 'put', context: tx.context, ...renewal }).ok) tx.requireMerge();
  return write;
}

export function create(tx: Transaction, settings: CommandOf<'put'>['settings']): Reply {
  const { rows, context, stampMs } = tx;
  const config = configAfter(tx, DEFAULT_CONFIG, settings);
  if (!validConfig(config)) return refuse('invalid_command');
  const header = { ...newHeader(stampMs), ...(tx.has('windowFloor') ? { rules: NEW_RULES } : {}) };
  tx.write([...configWrites(context, header, config, 0), ...indexWrites(rows, context, null, config)]);
  tx.setHeader(header);
  tx.setConfig(config);
  return { ok: true, type: 'put', created: true };
}

function changeSettings(tx: Transaction, { settings, ifConfigRevision, mustExist }: CommandOf<'put'>): Reply {
  const target = tx.target();
  const { rows, context, header: before, config, stampMs, format } = target;
  const { configRevision, window } = before;
  const expectsNone = hasRule(format, 'putIfAbsent') && ifConfigRevision === 0 && !mustExist;
  if (expectsNone || (ifConfigRevision >= 0 && ifConfigRevision !== configRevision)) return { ok: false, code: 'revision_conflict', expected: ifConfigRevision, found: configRevision };
  const next = configAfter(tx, config, settings);
  if (!validConfig(next)) return refuse('invalid_command');
  const reply = { ok: true, type: 'put', created: false } as const;
  if (equalBytes(encodeConfig({ dialect: '', ...config }), encodeConfig({ dialect: '', ...next }))) return reply;
  const header: ContextHeader = { ...refitted(target, next), configRevision: configRevision + 1, updatedAt: stampMs };
  const wasDue = needsCompaction(config, window.tokens, header);
  const event = windowEvent(context, header, next, wasDue);
  // A new budget is an event only where it makes compaction due, or no longer due.
  if (event.needsCompaction !== wasDue) tx.emit(event);
  const indexed = equalBytes(config.metadataText, next.metadataText) ? [] : indexWrites(rows, context, config, next);
  tx.write([...configWrites(context, header, next, config.ttlSeconds), ...indexed]);
  tx.setHeader(header);
  tx.setConfig(next);
  return reply;
}

/** The format by whose rules the settings change. */
function settingsFormat(tx: Transaction): number {
  return tx.command.type === 'call_begin' && !tx.has('settingsOfCalls') ? CALL_FORMAT : tx.format;
}

/** Without `setBy`, only `givenBudget` can record that somebody has chosen the default budget. */
function configAfter(tx: Transaction, config: ContextConfig, settings: Partial<ContextConfig>): ContextConfig {
  const { tokenBudget } = DEFAULT_CONFIG;
  const isChosen = hasRule(settingsFormat(tx), 'chosenDefaultBudget') && settings.setBy === undefined && settings.tokenBudget === tokenBudget;
  const { metadataText = config.metadataText, contributors, ...others } = settings;
  const next = { ...withSettings(config, others), ...(isChosen && { givenBudget: tokenBudget }) };
  // Only a step of a person's erasure brings the contributors.
  return contributors === undefined ? withMetadata(next, { metadataText, person: tx.contributor }) : withContributors(next, { metadataText, contributors });
}

/** Settings that may leave room make a refill due. Reports of the former model say nothing about the next one. */
function refitted(target: Target, next: ContextConfig): ContextHeader {
  const { header, config: before } = target;
  if (header.rules === undefined) return header;
  const isDue = header.rules.cutTokens > 0 && mayLeaveRoom(target, next);
  return { ...withRules(header, isDue ? REFILL_DUE : {}), reports: next.model === before.model ? header.reports : [] };
}

/** Rows of the settings; `ttlBefore`: the ttl until now. */
export function configWrites(context: string, header: ContextHeader, config: ContextConfig, ttlBefore: number): Write[] {
  const writes: Write[] = [{ table: 'config', context, key: '', value: encodeConfig(config) }, revisionWrite(context, header, config)];
  const expires = config.ttlSeconds > 0;
  if (expires !== ttlBefore > 0) writes.push(listing('expiring', context, expires));
  return writes;
}
