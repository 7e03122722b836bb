/**
 * Side effects of other commands on model calls, applied in the same Raft entry:
 *
 *   a call's draft expires or is ended   the call is recorded as lost or stopped
 *   an erasure or a purge                ends the open calls, whose answers may repeat erased text
 *   an erasure or a purge                deletes marks that may hash erased text (answer-marks.ts)
 *   an erasure of messages               also erases their copies (copies.ts)
 *   cost rows are deleted                their calls are added to the ledger (ledger.ts)
 */
import { seqsOf, type SeqRanges } from '../../base/seq-ranges.ts';
import { unmarkWrites } from '../records/answer-marks.ts';
import { hasLeft } from '../records/archive/cold.ts';
import { removalOf, type CommandOf } from '../records/commands.ts';
import { hasRule } from '../records/format-rules.ts';
import { copiesOf } from '../records/turns/copies.ts';
import { listAside, listDrafts, readDraft } from '../records/draft-rows.ts';
import { appLedgerOf, ledgerWrites } from '../records/calls/ledger.ts';
import { CALL_ROW } from '../records/calls/model-calls.ts';
import { billedCalls } from '../records/calls/packed-calls.ts';
import { answer, type Outcome, type Reply } from '../records/outcome.ts';
import { Removals } from '../records/past-messages.ts';
import type { RowKey, Write } from '../records/tables.ts';
import { discardCall, recordUnfinished, unlistCallAside } from './calls.ts';
import { erasuresOf } from '../records/erasures.ts';
import { eraseFurther } from './erase-messages.ts';
import { PURGE_STEP_ROWS_MAX } from './purge.ts';
import type { StepCommand, Transaction } from './transaction.ts';

interface Applied {
  readonly command: StepCommand;
  readonly outcome: Outcome;
  readonly format: number;
}

/** Whether `withEffects` may have work to do. Runs on every append, so it reads no row. */
export function mayHaveEffects({ type }: StepCommand, outcome: Outcome): boolean {
  if (outcome.writes.length === 0) return false;
  if (type === 'draft_end' || type === 'draft_finish') return true;
  return type === 'purge_step' || type === 'erase_rows' || isErasure(outcome);
}

function isErasure({ events }: Outcome): boolean {
  return events.some(({ type }) => type === 'erasing' || type === 'purged');
}

/**
 * Adds the side effects to a command's outcome. Those on calls, copies and marks do not depend on
 * the command's format: such rows exist only once every replica supports them, and from then on a
 * command encoded in an older format must affect them too.
 */
export function withEffects(tx: Transaction, { command, outcome, format }: Applied): Outcome {
  tx.add(outcome);
  const ownCount = tx.writeCount;
  if (command.type === 'draft_end' || command.type === 'draft_finish') recordEndedCall(tx, command);
  const isOfMessages = command.type === 'edit' || command.type === 'append';
  if (isOfMessages) {
    const reply = eraseCopies(tx, { withSummaries: command.type === 'append' });
    if (reply !== null) return answer(reply);
  }
  if (hasRule(format, 'ledger') && tx.header?.wasUnfinished !== true) {
    moveToLedger(tx, deletedCosts(tx, outcome), format);
  }
  if (isErasure(outcome)) {
    endOpenCalls(tx, format);
    // A mark hashes no message after its answer, so the marks of answers before the first erased
    // message can stay. Commands of earlier formats delete all marks.
    const fromSeq = isOfMessages && hasRule(format, 'sparedMarks') ? firstErasedSeq(tx) : 0;
    tx.add({ writes: unmarkWrites(tx.rows, tx.context, fromSeq) });
  }
  // If nothing was added, return the original outcome: `tx.outcome` regroups the writes. Replicas
  // compare a hash of their writes, so the order must be the same as on earlier releases.
  return tx.writeCount === ownCount ? outcome : tx.outcome(outcome.reply);
}

/** The first message that this edit or append erases. */
function firstErasedSeq({ stored, rows, context }: Transaction): number {
  const added = erasuresOf(rows, context).slice(erasuresOf(stored, context).length);
  return Math.min(...added.map(({ fromSeq }) => fromSeq));
}

function recordEndedCall(
  tx: Transaction,
  { draft: id }: CommandOf<'draft_end' | 'draft_finish'>,
): void {
  const before = readDraft(tx.stored, tx.context, id);
  if (before?.call === undefined || before.state !== 'open') return;
  const hasExpired = readDraft(tx.rows, tx.context, id)?.state === 'expired';
  unlistCallAside(tx, id);
  recordUnfinished(tx, before.call, { status: hasExpired ? 'lost' : 'stopped' });
}

function endOpenCalls(tx: Transaction, format: number): void {
  const { stored, context } = tx;
  for (const id of [...listDrafts(stored, context).open, ...listAside(stored, context)]) {
    const report = readDraft(stored, context, id)?.call;
    if (report === undefined) continue;
    discardCall(tx, id);
    recordUnfinished(tx, report, {
      status: 'stopped',
      appLedger: appLedgerOf(stored, context, format),
    });
  }
}

/**
 * Removes and erases the copies of the messages that were just erased. Returns the refusal if a
 * copy cannot be removed, else null. `withSummaries`: also erase the summaries made since each
 * copy, as an erasing rewind does.
 */
function eraseCopies(tx: Transaction, { withSummaries }: { withSummaries: boolean }): Reply | null {
  const { context } = tx;
  const erased = erasuresOf(tx.rows, context).at(-1);
  if (erased === undefined) return null;
  const copies = copiesOf(tx.rows, context, [erased.fromSeq, erased.endSeq]);
  const removals = new Removals(tx.rows, context);
  const current = seqsOf(copies).filter((seq) => removals.versionOf(seq) === 0);
  for (const seq of current) {
    const reply = tx.run({ type: 'edit', context, ...removalOf(seq) });
    if (!reply.ok) return reply;
  }
  const ranges = rangesIn(copies);
  if (ranges.length > 0) tx.addWithHeader(eraseFurther(tx.target(), ranges, withSummaries));
  return null;
}

function rangesIn(seqs: SeqRanges): { fromSeq: number; endSeq: number }[] {
  return Array.from({ length: seqs.length / 2 }, (_, i) => ({
    fromSeq: seqs[2 * i] ?? 0,
    endSeq: seqs[2 * i + 1] ?? 0,
  }));
}

/**
 * The keys of the cost rows to move to the ledger. For a step of an erasure, these are the rows
 * that the step deletes. A purge or a clear moves the first PURGE_STEP_ROWS_MAX rows itself. For
 * nearly every context that is all of them, so its calls are never missing from the bill.
 */
function deletedCosts({ stored, context, header }: Transaction, { writes }: Outcome): RowKey[] {
  const { from = 0, end = 0 } = stored.header(context)?.costKeys ?? {};
  const areCostsGone = from < end && header?.costKeys?.from !== from;
  if (!areCostsGone)
    return writes.flatMap(({ table, key, value }) =>
      table === 'cost' && value === null ? [key] : [],
    );
  return Array.from({ length: Math.min(end - from, PURGE_STEP_ROWS_MAX) }, (_, i) => from + i);
}

function moveToLedger(tx: Transaction, keys: readonly RowKey[], format: number): void {
  const { stored, context } = tx;
  const costs = billedCalls(stored, context);
  const isPacked = hasLeft(stored.header(context), 'cost');
  const calls = keys.flatMap((key) => {
    const call = (
      isPacked ? costs.at(Number(key)) : CALL_ROW.decode(stored.get('cost', context, key))
    )?.call;
    // One `cost` row holds the context's totals and not a call. Skip it.
    return call === undefined ? [] : { ...call, contextModel: costs.modelOf(call) };
  });
  const deletions = keys.map((key): Write => ({ table: 'cost', context, key, value: null }));
  if (isPacked) deletions.push({ table: 'packedCalls', context, key: '', value: null });
  const appLedger = calls.length === 0 ? undefined : appLedgerOf(stored, context, format);
  tx.add({ writes: [...deletions, ...ledgerWrites(tx.rows, { context, appLedger }, calls)] });
}
