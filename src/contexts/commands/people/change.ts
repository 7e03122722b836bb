/** An applied client command, with helpers that tell who sent it and whose messages it stored. */
import { asks, type Kind } from '../../../messages/turns.ts';
import type { Command } from '../../records/commands.ts';
import { encodeConfig } from '../../records/context-record.ts';
import type { ContextConfig, ContextHeader } from '../../records/context-record.ts';
import { hasRule } from '../../records/format-rules.ts';
import { kindOfRow, knownKindOf } from '../../records/turns/message-kinds.ts';
import { decodeMessageRow, namesPeople, type MessageRow } from '../../records/message.ts';
import { indexWrites } from '../../records/metadata-index.ts';
import type { Outcome, Target } from '../../records/outcome.ts';
import { carriedBy, personOf, type Ownership } from '../../records/people/ownership.ts';
import type { Rows, Table, Write } from '../../records/tables.ts';

const MESSAGE_TABLES: ReadonlySet<Table> = new Set(['message', 'former', 'replacement']);
/**
 * How many messages after the system prompt `hadQuestion` searches. A context with more messages is
 * assumed to have a question.
 */
const GREETINGS_MAX = 16;

export interface Applied {
  readonly command: Command;
  readonly outcome: Outcome;
  readonly stampMs: number;
  /** The format in which the command was encoded (records/format-rules.ts). */
  readonly format: number;
}

export interface Change extends Applied {
  /** The rows before the command. */
  readonly stored: Rows;
  /** Absent for a new context. */
  readonly headerBefore: ContextHeader | undefined;
  /** Absent also for an unfinished fork or restore. */
  readonly configBefore: ContextConfig | undefined;
  /** After the command. */
  readonly header: ContextHeader;
  readonly config: ContextConfig;
}

/**
 * The stored rows with `writes` applied on top. `withWrites` cannot be used here: it matches rows
 * by table and key only, and the rows of different index terms differ only in their `context`.
 */
export function after(stored: Rows, writes: readonly Write[]): Pick<Rows, 'get'> {
  return {
    get(table, context, key) {
      const last = writes.findLast(
        (w) => w.table === table && w.context === context && w.key === key,
      );
      return last === undefined ? stored.get(table, context, key) : (last.value ?? undefined);
    },
  };
}

/**
 * Stores a new ownership in the settings and updates the index. `configRevision` is not raised,
 * because no client has changed the settings.
 */
export function ownershipChange(
  rows: Pick<Rows, 'get'>,
  { context, config: before }: Pick<Target, 'context' | 'config'>,
  ownership: Ownership,
): { config: ContextConfig; writes: Write[] } {
  const config = { ...before, ownership };
  const write = { table: 'config', context, key: '', value: encodeConfig(config) } as const;
  return { config, writes: [write, ...indexWrites(rows, context, before, config)] };
}

/** The person on whose behalf the command was sent; '' if the request named nobody. */
export function senderOf({ command }: Applied): string {
  return command.origin?.person ?? '';
}

export function isAuthored(write: Write): boolean {
  return MESSAGE_TABLES.has(write.table) && write.value !== null && namesPeople(write.value);
}

/** The messages that the command has added to the end of the log. */
export function addedRows({ outcome, headerBefore }: Change): MessageRow[] {
  const lastSeq = headerBefore?.lastSeq ?? 0;
  return outcome.writes.flatMap(({ table, key, value }) => {
    const isAdded = table === 'message' && Number(key) > lastSeq;
    return (isAdded && decodeMessageRow(value ?? undefined)) || [];
  });
}

/** The kind of a message under the command's format. Older formats treat a remark as a question. */
export function kindIn({ format }: Applied, row: MessageRow): Kind {
  const kind = kindOfRow(row);
  return kind === 'remark' && !hasRule(format, 'remarks') ? 'question' : kind;
}

/** The added messages that make their authors askers. */
export function addedQuestions(change: Change): MessageRow[] {
  return addedRows(change).filter((row) => asks(kindIn(change, row), row.author));
}

/** Whether the context had a question before the command. An unknown message counts as one. */
export function hadQuestion(change: Change): boolean {
  const { stored, command, format, headerBefore: header } = change;
  if (header === undefined) return false;
  if (header.lastSeq - header.leadingSeq > GREETINGS_MAX) return true;
  for (let seq = header.leadingSeq + 1; seq <= header.lastSeq; seq++) {
    const row = decodeMessageRow(stored.get('message', command.context, seq));
    if (row === null || kindIn(change, row) === 'question') return true;
    const kind = knownKindOf(row) ?? 'question';
    if (kind === 'question' && hasRule(format, 'skeletons')) return true;
  }
  return false;
}

/** The authors and carried askers of the messages that the command has stored, in their order. */
export function writersOf(change: Change, ownership: Ownership): string[] {
  const writers = new Set<string>();
  for (const write of change.outcome.writes) {
    const row = isAuthored(write) ? decodeMessageRow(write.value ?? undefined) : null;
    if (row === null) continue;
    if (row.author !== '') writers.add(personOf(row, ownership));
    for (const asker of carriedBy(row, ownership)) writers.add(asker);
  }
  return [...writers];
}

/**
 * The id of the draft that the command opens, or null. A call aside (../calls.ts) does not count,
 * because it stores no text.
 */
export function draftOf(command: Command): string | null {
  if (command.type === 'draft_open') return command.draft;
  return command.type === 'call_begin' && command.turn !== null ? command.call : null;
}
