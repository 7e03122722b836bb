/**
 * Decides which commands the change feed reports, and stores the Raft index of a context's last
 * change in its header. `updatedAt` cannot order the feed, because it is stamped before the commit.
 */
import type { Command } from '../records/commands.ts';
import { isVisible, type ContextHeader } from '../records/context-record.ts';
import { hasRule } from '../records/format-rules.ts';
import type { Outcome } from '../records/outcome.ts';
import { headerWrite, type Rows } from '../records/tables.ts';
import { isCoolingCommand } from './cooling.ts';

interface AppliedEntry {
  readonly command: Command;
  readonly outcome: Outcome;
  /** The command format in which the entry was encoded (records/format-rules.ts). */
  readonly format: number;
  /** The entry's index in the Raft log of its group. */
  readonly index: number;
}

/** Whether the feed reports the command. `stored` must be the rows from before the command. */
export function isChange(stored: Rows, command: Command, { header }: Outcome): boolean {
  if (header === null || isCoolingCommand(command)) return false;
  return isVisible(header) || isVisible(stored.header(command.context));
}

export function withChangeIndex(stored: Rows, entry: AppliedEntry): Outcome {
  const { command, outcome, format, index } = entry;
  const { context } = command;
  if (outcome.header === null) return outcome;
  const last = stored.header(context)?.changeIndex;
  // Replicas of 0.2.0 cannot decode `changeIndex`, so commands of older formats never add it.
  if (last === undefined && !hasRule(format, 'changeIndex')) return outcome;
  const changeIndex = isChange(stored, command, outcome) ? index : last;
  if (changeIndex === undefined || changeIndex === outcome.header.changeIndex) return outcome;
  const header: ContextHeader = { ...outcome.header, changeIndex };
  const writes = outcome.writes.filter(({ table }) => table !== 'header');
  writes.push(headerWrite(context, header));
  return { ...outcome, writes, header };
}
