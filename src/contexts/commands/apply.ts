/**
 * The state machine: applies one command to the rows of one context. Pure and total: every decoded command has an answer, the
 * same on every replica, and nothing throws; a refusal writes nothing.
 */
import { append, edit, patchMessage } from './append.ts';
import { ackArchived, isPending } from '../records/archive/archive-marks.ts';
import { applyArchiving, isArchiveCommand, type ArchiveCommand } from './archiving.ts';
import { attach, referenceWrites } from '../records/attachments.ts';
import { beginCall, endCall } from './calls.ts';
import { applyCooling, endingCopy, isCoolingCommand, refusalOfCold, type CoolingCommand } from './cooling.ts';
import { mayHaveEffects, withEffects } from './effects-on-calls.ts';
import { applyLoss, isLossCommand, namingLoss, withoutImage, type LossCommand } from './losses.ts';
import { addToLedger } from '../records/calls/ledger.ts';
import { Transaction, type StepCommand } from './transaction.ts';
import { heldByOther, newClaim } from '../records/claims.ts';
import { isCold } from '../records/archive/cold.ts';
import { COMMAND_FORMAT } from '../records/commands.ts';
import type { Command, CommandOf } from '../records/commands.ts';
import { compact } from './compact.ts';
import { incarnationOf, isVisible, STAMP_MAX, withRules, writtenAt } from '../records/context-record.ts';
import { CALL_FORMAT, hasRule } from '../records/format-rules.ts';
import type { ContextHeader } from '../records/context-record.ts';
import { clear, eraseDone, eraseRows } from './erase-messages.ts';
import { eraseAuthor, purgeOwned } from './people/erase-person.ts';
import { withPeople } from './people/note-people.ts';
import { forgetDepartures, withDepartures } from './people/note-departures.ts';
import { withSkeletons } from './people/skeletons.ts';
import { callerIn } from '../records/people/callers.ts';
import { isFenced, setFence } from '../records/people/erasure-fences.ts';
import { copy } from './fork.ts';
import { addToDraft, endDraft, finishDraft, openDraft, stopDraft } from './drafts.ts';
import { answer, refuse } from '../records/outcome.ts';
import type { Outcome, Target } from '../records/outcome.ts';
import { expire } from './when-a-ttl-expires.ts';
import { purge, purgeDone, purgeIdle, purgeStep } from './purge.ts';
import { changeSettings, create } from './put.ts';
import { firstRules } from '../window/refill.ts';
import { restore } from './restore.ts';
import { restoreMessages } from './restore-messages.ts';
import { deferCleaning, forget, RETENTION_DONE } from './retention.ts';
import { skipVersions } from './skip-versions.ts';
import { summarise, withSummaryState } from './summarise.ts';
import { headerWrite, listing } from '../records/tables.ts';
import type { Rows } from '../records/tables.ts';
import { plainId } from '../records/tenants.ts';
import { refusalOfTombstoned, tombstone, undelete } from './tombstone.ts';
import { reportUsage } from './usage-reports.ts';
import { mayWithdraw, withWithdrawals } from './withdrawn-questions.ts';
import { withWrites } from '../window/window-items.ts';

const CONTEXT_UNITS_MAX = 256;
/** Each adds what a command means for the people in its context. */
const FOLLOW_UPS = [withSkeletons, withPeople, withDepartures];

/**
 * Applies `command`. `stampMs` is the cluster's time when it was proposed, in milliseconds since the epoch; a context's time
 * never runs backwards. `format`: that of the encoded command.
 */
export function apply(stored: Rows, stampMs: number, command: Command, format = COMMAND_FORMAT): Outcome {
  if (isArchiveCommand(command)) return applyArchiving(stored, validStamp(stampMs), command);
  if (command.type === 'fence') return setFence(stored, validStamp(stampMs), command);
  if (command.type === 'forget_departures') return forgetDepartures(stored, command.context, validStamp(stampMs));
  if (isFenced(stored, command)) return refuse('write_fenced');
  const entry = { command, stampMs: validStamp(stampMs), format };
  const decided = applyToContext(stored, stampMs, command, format);
  return FOLLOW_UPS.reduce((outcome, follow) => follow(stored, { ...entry, outcome }), decided);
}

function applyToContext(stored: Rows, stampMs: number, command: Exclude<Command, ArchiveCommand | { type: 'fence' | 'forget_departures' }>, format: number): Outcome {
  const { context } = command;
  if (context === '' || plainId(context).length > CONTEXT_UNITS_MAX) return refuse('invalid_command');
  if (isCoolingCommand(command)) return applyCooling(stored, validStamp(stampMs), command);
  if (isLossCommand(command)) return applyLoss(stored, validStamp(stampMs), command);
  const before = stored.header(context);
  if (before === undefined || (before.cold ?? before.lost) === undefined) return applyToRows(stored, stampMs, command, format);
  const emptied = withoutImage(stored, command, validStamp(stampMs));
  if (emptied !== null) {
    const tx = new Transaction(stored, { context, stampMs: validStamp(stampMs), apply: (rows, step) => applyToRows(rows, stampMs, step, format) });
    tx.addWithHeader(emptied);
    const reply = tx.run({ ...command, type: 'clear' });
    return reply.ok ? tx.outcome(reply) : answer(reply);
  }
  const refusal = refusalOfCold(before, command, format);
  if (refusal) return refusal;
  const outcome = namingLoss(applyToRows(stored, stampMs, command, format), before);
  return endingCopy(outcome, context, { before, stampMs: validStamp(stampMs) });
}

type RowsCommand = Exclude<Command, CoolingCommand | ArchiveCommand | LossCommand | { type: 'fence' | 'forget_departures' }>;

/** `sparesNamed`: the command is a step of a person's erasure, which does not end other people's drafts. */
function applyToRows(stored: Rows, stampMs: number, command: RowsCommand, format: number, sparesNamed = false): Outcome {
  const stepsSpareNamed = command.type === 'erase_author' && hasRule(format, 'draftsOfAllAskers');
  const begin = (): Transaction => new Transaction(stored, {
    context: command.context,
    stampMs: validStamp(stampMs),
    apply: (rows, step) => applyToRows(rows, stampMs, step, format, stepsSpareNamed),
  });
  if (command.type === 'erase_author') return eraseAuthor(begin(), command, format);
  const outcome = applyWithEffects(stored, stampMs, command, format);
  return hasRule(format, 'withdrawnQuestions') && mayWithdraw(command, outcome) ? withWithdrawals(begin(), outcome, { format, sparesNamed }) : outcome;
}

function applyWithEffects(stored: Rows, stampMs: number, command: Exclude<RowsCommand, { type: 'erase_author' }>, format: number): Outcome {
  const { context } = command;
  const begin = (): Transaction => new Transaction(stored, { context, stampMs: validStamp(stampMs), apply: (rows, step) => applyStep(rows, stampMs, step, { format: CALL_FORMAT, commandFormat: format }) });
  if (command.type === 'call_begin') return beginCall(begin(), command, format);
  if (command.type === 'call_end') return endCall(begin(), command, format);
  if (command.type === 'ledger_add') return addToLedger(stored, command);
  const outcome = applyStep(stored, stampMs, command, { format, commandFormat: format });
  return mayHaveEffects(command, outcome) ? withEffects(begin(), { command, outcome, format }) : outcome;
}

function validStamp(stampMs: number): number {
  return Number.isSafeInteger(stampMs) && stampMs <= STAMP_MAX ? stampMs : 0;
}

interface Formats {
  /** Of the step. The steps of a model call keep CALL_FORMAT. */
  readonly format: number;
  /** Of the command that the step belongs to. */
  readonly commandFormat: number;
}

function applyStep(stored: Rows, stampMs: number, command: StepCommand, { format, commandFormat }: Formats): Outcome {
  const { context } = command;
  const before = stored.header(context);
  if (command.incarnation !== undefined && command.incarnation !== (before === undefined ? 0 : incarnationOf(before))) return refuse('context_purged');
  // An ack is for many contexts, and changes none of their windows.
  const isUpgrade = hasRule(format, 'windowFloor') && command.type !== 'ack_archived' && isVisible(before) && before.rules === undefined && !isCold(before);
  const header = isUpgrade ? { ...before, rules: firstRules(stored, context, before) } : before;
  const rows = isUpgrade ? withHeader(stored, context, header) : stored;
  const decided = decideInLife(rows, Math.max(validStamp(stampMs), header === undefined ? 0 : writtenAt(header)), command, { header, format, commandFormat });
  const outcome = withSummaryState({ rows, context }, hasRule(format, 'lastMessageTime') ? keepingPlace(decided, before) : decided);
  const writes = [...outcome.writes];
  if (outcome.header !== null && (outcome.header.mayHaveAttachments || hasRule(format, 'writeBeforeFiles'))) {
    const references = referenceWrites(rows, command, writes);
    if (references === null) return answer({ ok: false, code: 'attachment_missing', incarnation: incarnationOf(outcome.header), erasedVersion: header?.erasedVersion ?? 0 });
    writes.push(...references);
  }
  const isNewlyPending = outcome.header !== null && isPending(outcome.header) && (header === undefined || !isPending(header));
  if (isNewlyPending) writes.push(listing('unarchived', context, true));
  const changed = outcome.headers ?? (outcome.header === null ? [] : [[context, outcome.header] as const]);
  for (const [id, next] of changed) writes.push(headerWrite(id, next));
  return { ...outcome, writes };
}

/** Stores the time that `lastMessageAt` took from `updatedAt`, before a write without a message changes it. */
function keepingPlace(outcome: Outcome, before: ContextHeader | undefined): Outcome {
  const { header } = outcome;
  if (header === null || header.lastMessageAt !== undefined || !isVisible(header) || !isVisible(before)) return outcome;
  return header.updatedAt === before.updatedAt ? outcome : { ...outcome, header: { ...header, lastMessageAt: before.updatedAt } };
}

/** The rows with another header, and without the cache of message heads. The command's own change of the header stores it. */
export function withHeader(rows: Rows, context: string, header: ContextHeader | undefined): Rows {
  return {
    header: (id) => (id === context ? header : rows.header(id)),
    config: (id) => rows.config(id),
    get: (table, id, key) => rows.get(table, id, key),
    ids: (id) => rows.ids?.(id),
  };
}

interface Situation extends Formats {
  readonly header: ContextHeader | undefined;
}

/** Only a command that makes a version skips those of an earlier life, so it is decided twice. */
function decideInLife(rows: Rows, stampMs: number, command: StepCommand, { header, format, commandFormat }: Situation): Outcome {
  if (header?.status !== 'active' || (header.skipTo ?? 0) <= header.version) return decide(rows, stampMs, command, { header, format, commandFormat });
  const { context } = command;
  const trial = decide(withHeader(rows, context, header), stampMs, command, { header, format, commandFormat });
  if (trial.header === null || trial.header.version === header.version || trial.header.status === 'purged') return trial;
  const skipped = skipVersions(header, command, stampMs);
  const after = { ...withHeader(rows, context, skipped.header), get: withWrites(rows, [skipped.write]).get };
  const outcome = decide(after, stampMs, skipped.command, { header: skipped.header, format, commandFormat });
  return outcome.reply.ok ? { ...outcome, writes: [skipped.write, ...outcome.writes] } : outcome;
}

function decide(rows: Rows, stampMs: number, command: StepCommand, { header, format, commandFormat }: Situation): Outcome {
  const { context } = command;
  if (command.type === 'ack_archived') return ackArchived(rows, command, stampMs);
  if (command.type === 'expire') return expire(rows, context, header, { stampMs, format });
  if (command.type === 'copy') return copy(rows, { stampMs, format }, command, header);
  if (command.type === 'restore') return restore(rows, { stampMs, format }, command, header);
  if (header === undefined) {
    if (command.type === 'append' && command.create !== null) return createAndAppend(rows, stampMs, { ...command, create: command.create }, format);
    return command.type === 'put' ? create(rows, stampMs, command, format) : refuse('context_not_found');
  }
  const isPurged = header.status === 'purged';
  switch (command.type) {
    case 'purge':
      return purge(rows, context, header, { stampMs, format });
    case 'cancel_copy':
      return header.status === 'copying' ? purge(rows, context, header, { stampMs, format }) : answer({ ok: true, type: 'purge', complete: true });
    case 'erase_rows':
      return isVisible(header) ? eraseRows(rows, header, command) : refuse('invalid_command');
    case 'erase_done':
      return isVisible(header) ? eraseDone(rows, header, command, format) : refuse('invalid_command');
    case 'purge_step':
      return isPurged ? purgeStep(rows, command) : refuse('invalid_command');
    case 'purge_done':
      return isPurged ? purgeDone(rows, context, header, stampMs) : refuse('invalid_command');
    case 'purge_idle':
      return purgeIdle(rows, command, header, { stampMs, format });
    case 'purge_owned':
      return purgeOwned(rows, command, { header, stampMs, format });
    case 'repeat_history':
      // note-people.ts follows only a command that writes.
      return { ...answer({ ok: true, type: 'repeat_history' }), header: isVisible(header) && header.lastSeq === command.lastSeq ? header : null };
    case 'purge_defer':
      return deferCleaning(rows, context);
    case 'own_id':
      return isVisible(header) ? { ...RETENTION_DONE, header: { ...header, hasOwnId: true } } : RETENTION_DONE;
    case 'forget':
      return isPurged ? forget(rows, context, stampMs) : refuse('invalid_command');
  }
  if (command.type === 'attach' && header.restoring !== undefined) return refuse('context_exists');
  if (command.type === 'attach' && (header.status === 'active' || header.status === 'copying')) return attach(rows, header, stampMs, command);
  if (header.status === 'copying') {
    if (command.type === 'put' || command.type === 'append') return refuse('context_exists');
    return answer({ ok: false, code: 'context_not_found', isTaken: true });
  }
  const config = rows.config(context);
  if (isPurged || config === undefined) return refuse('context_purged');
  const target: Target = { rows, context, header, config, stampMs, format, commandFormat };
  // A repeated append to a tombstoned context still gets its first answer, and a second tombstone is none.
  if (command.type === 'append') return append(target, command);
  if (command.type === 'draft_finish') return finishDraft(target, command);
  if (command.type === 'draft_end') return endDraft(target, command);
  if (command.type === 'tombstone') return tombstone(target);
  if (command.type === 'undelete') return undelete(target);
  if (command.type === 'model_call' && header.rules !== undefined) return reportUsage(target, hasRule(commandFormat, 'callers') ? { ...command, ...callerIn(target, command.origin) } : command);
  const refusal = refusalOfTombstoned(target, command);
  if (refusal !== null) return refusal;
  switch (command.type) {
    case 'put':
      return changeSettings(target, command, commandFormat);
    case 'compact':
      return compact(target, command);
    case 'summarise':
      return summarise(target, command);
    case 'claim':
      return claim(target, command);
    case 'usage':
    case 'model_call':
      return reportUsage(target, command);
    case 'cache_marks':
      return { ...answer({ ok: true, type: 'cache_marks' }), header: withRules(header, { hasHourMarks: command.isHour }) };
    case 'edit':
      return edit(target, command);
    case 'patch_message':
      return patchMessage(target, command);
    case 'restore_messages':
      return restoreMessages(target, command);
    case 'clear':
      return clear(target, command);
    case 'draft_open':
      return openDraft(target, command);
    case 'draft_add':
      return addToDraft(target, command);
    case 'draft_stop':
      return stopDraft(target, command);
    case 'attach':
      return refuse('invalid_command');
  }
}

function createAndAppend(rows: Rows, stampMs: number, command: CommandOf<'append'> & { readonly create: object }, format: number): Outcome {
  const { context, create: settings } = command;
  const created = create(rows, stampMs, { type: 'put', context, settings, ifConfigRevision: -1, mustExist: false }, format);
  const { header, config, writes } = created;
  if (header === null || config === null) return created;
  const after: Rows = { header: () => header, config: () => config, get: withWrites(rows, writes).get };
  const outcome = append({ rows: after, context, header, config, stampMs, format }, command);
  return outcome.reply.ok ? { ...outcome, writes: [...writes, ...outcome.writes], config } : outcome;
}

function claim({ header, stampMs }: Target, command: CommandOf<'claim'>): Outcome {
  const next = newClaim(command, stampMs);
  if (next === undefined) return refuse('invalid_command');
  const held = heldByOther(header.claim, stampMs, command.token);
  if (held !== null) return answer({ ok: false, code: 'claim_held', expiresAt: held.expiresAt });
  const outcome = answer({ ok: true, type: 'claim', expiresAt: next?.expiresAt ?? 0 });
  return next === null && header.claim === null ? outcome : { ...outcome, header: { ...header, updatedAt: stampMs, claim: next } };
}
