/**
 * The state machine: applies one command by its row in table.ts. Pure and total: every decoded command has an answer, the
 * same on every replica, and nothing throws; a refusal writes nothing.
 *
 *   entry      a fence, an invalid id or a cold context may refuse it
 *     command
 *       step   `needs`, then `run`, then AFTER_STEP
 *     AFTER_COMMAND
 *   AFTER_ENTRY
 *
 * The three lists are in consequences/order.ts. A handler enters again at `step` by `tx.step`, or at `command` by `tx.run`.
 */
import { isCold } from '../records/archive/cold.ts';
import { COMMAND_FORMAT } from '../records/commands.ts';
import type { Command } from '../records/commands.ts';
import { incarnationOf, isVisible, STAMP_MAX } from '../records/context-record.ts';
import { refuse } from '../records/outcome.ts';
import type { Outcome, Refusal, Reply } from '../records/outcome.ts';
import { isFenced } from '../records/people/erasure-fences.ts';
import type { Rows } from '../records/tables.ts';
import { plainId } from '../records/tenants.ts';
import { firstRules } from '../window/refill.ts';
import { namingLoss } from './archive/losses.ts';
import { AFTER_COMMAND, AFTER_ENTRY, AFTER_STEP } from './consequences/order.ts';
import { runSkippingVersions } from './skip-versions.ts';
import { rowOf } from './table.ts';
import { Transaction, type Applied, type Consequence, type Entry, type Runner } from './transaction.ts';

const CONTEXT_UNITS_MAX = 256;
const RUNNER: Runner = { step: runStep, command: runCommand };

export function applyEntry(stored: Rows, entry: Entry): Outcome {
  const { command, stampMs } = entry;
  const isValidStamp = Number.isSafeInteger(stampMs) && stampMs <= STAMP_MAX;
  const tx = new Transaction(stored, isValidStamp ? entry : { ...entry, stampMs: 0 }, RUNNER);
  const reply = runEntry(tx, command);
  return reply.ok ? tx.outcome(reply) : { reply: namingLoss(tx, reply), events: [], writes: [], header: null, config: null };
}

/** Applies a command that is in no log, such as a trial. */
export function apply(stored: Rows, stampMs: number, command: Command, format = COMMAND_FORMAT): Outcome {
  return applyEntry(stored, { command, stampMs, format });
}

function runEntry(tx: Transaction, command: Command): Reply {
  const row = rowOf(command);
  if (row.kind === 'group') return row.run(tx, command);
  if (isFenced(tx.stored, tx)) return refuse('write_fenced');
  if (command.context === '' || plainId(command.context).length > CONTEXT_UNITS_MAX) return refuse('invalid_command');
  const { rows: before, header } = tx;
  const refusal = isCold(header) ? row.cold(tx, header) : null;
  if (refusal !== null) return refusal;
  const reply = runCommand(tx, command);
  if (!reply.ok) return reply;
  tx.mergeWrites();
  return follow(tx, AFTER_ENTRY, { command, before }) ?? reply;
}

function runCommand(tx: Transaction, command: Command): Reply {
  const before = tx.rows;
  const reply = runStep(tx, command);
  const ownCount = tx.writes.length;
  if (!reply.ok || ownCount === before.state.writeCount) return reply;
  const refusal = follow(tx, AFTER_COMMAND, { command, before });
  if (refusal !== undefined) tx.rollBack(before);
  else if (tx.writes.length > ownCount || rowOf(command).kind === 'compound') tx.requireMerge();
  return refusal ?? reply;
}

function runStep(tx: Transaction, command: Command): Reply {
  const row = rowOf(command);
  if (row.kind === 'group') throw new Error(`${command.type} is not about one context`);
  if (row.kind === 'simple' && isOfAnotherLife(tx, command)) return refuse('context_purged');
  const answer = row.needs[tx.header?.status ?? 'absent'];
  if (answer !== 'runs') return answer;
  if (row.kind !== 'simple') return row.run(tx, command);

  const untouched = tx.rows;
  addWindowRules(tx);
  const before = tx.rows;
  let reply = runSkippingVersions(tx, command, row.run);
  if (!tx.hasSetHeader(before)) tx.rollBackHeader(untouched);
  else if (reply.ok) reply = follow(tx, AFTER_STEP, { command, before }) ?? reply;
  if (!reply.ok) tx.rollBack(untouched);
  return reply;
}

/** Runs those of the consequences that the command's row names. The first refusal ends them. */
function follow(tx: Transaction, consequences: readonly Consequence[], applied: Applied): Refusal | undefined {
  const row = rowOf(applied.command);
  for (const consequence of consequences) {
    const refusal = row.kind !== 'group' && row.followedBy.includes(consequence) ? consequence(tx, applied) : undefined;
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

function isOfAnotherLife({ header }: Transaction, command: Command): boolean {
  return command.incarnation !== undefined && command.incarnation !== (header === undefined ? 0 : incarnationOf(header));
}

/** A context from before FLOOR_FORMAT gets its window rules. They are stored only if the handler sets the header too. */
function addWindowRules(tx: Transaction): void {
  const { context, header } = tx;
  if (!tx.has('windowFloor') || !isVisible(header) || header.rules !== undefined || isCold(header)) return;
  tx.setHeader({ ...header, rules: firstRules(tx.rows, context, header) });
}
