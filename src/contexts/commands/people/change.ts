/** An applied client command, with helpers that tell who sent it and whose messages it stored. */
import { asks, type Kind } from '../../../messages/turns.ts';
import type { Command } from '../../records/commands.ts';
import { encodeConfig, isVisible } from '../../records/context-record.ts';
import type { ContextConfig, ContextHeader } from '../../records/context-record.ts';
import { hasRule } from '../../records/format-rules.ts';
import { kindOfRow, knownKindOf } from '../../records/turns/message-kinds.ts';
import { decodeMessageHead, decodeMessageRow, namesPeople } from '../../records/message.ts';
import type { MessageRow } from '../../records/message.ts';
import { indexWrites } from '../../records/metadata-index.ts';
import { carriedBy, personOf, type Ownership } from '../../records/people/ownership.ts';
import type { Rows, Table, Write } from '../../records/tables.ts';
import type { Transaction } from '../transaction.ts';

const MESSAGE_TABLES: ReadonlySet<Table> = new Set(['message', 'former', 'replacement']);
/**
 * How many messages after the system prompt `hadQuestion` searches. A context with more messages is
 * assumed to have a question.
 */
const GREETINGS_MAX = 16;

export interface Change {
  readonly command: Command;
  readonly stampMs: number;
  /** The format in which the command was encoded (records/format-rules.ts). */
  readonly format: number;
  /**
   * The command's writes. Authors are read from the stored rows and not from events, so that no
   * handler can store a person's words without her erasure finding them.
   */
  readonly writes: readonly Write[];
  /** Null unless the command has changed the settings. */
  readonly newConfig: ContextConfig | null;
  /** The rows before the command. */
  readonly stored: Rows;
  /** The header before the command; absent for a new context. */
  readonly headerBefore: ContextHeader | undefined;
  /** The settings before the command; absent also for an unfinished fork or restore. */
  readonly configBefore: ContextConfig | undefined;
  /** The header and the settings after the command. */
  readonly header: ContextHeader;
  readonly config: ContextConfig;
}

/**
 * Stores a new ownership in the settings and updates the index. `configRevision` is not raised,
 * because no client has changed the settings.
 */
export function storeOwnership(tx: Transaction, before: ContextConfig, ownership: Ownership): void {
  const { rows, context } = tx;
  const config = { ...before, ownership };
  tx.write([{ table: 'config', context, key: '', value: encodeConfig(config) }]);
  tx.write(indexWrites(rows, context, before, config));
  if (isVisible(tx.header)) tx.setConfig(config);
}

/** The person on whose behalf the command was sent; '' if the request named nobody. */
export function senderOf({ command }: Change): string {
  return command.origin?.person ?? '';
}

export function isAuthored(write: Write): boolean {
  const row = MESSAGE_TABLES.has(write.table) ? (write.head ?? write.value) : null;
  return row !== null && namesPeople(row);
}

/** The messages that the command has added to the end of the log. */
export function addedRows({
  writes,
  headerBefore,
}: Pick<Change, 'writes' | 'headerBefore'>): MessageRow[] {
  const lastSeq = headerBefore?.lastSeq ?? 0;
  return writes.flatMap((write) => {
    const isAdded = write.table === 'message' && Number(write.key) > lastSeq;
    return (isAdded && decodeMessageRow(write.value ?? undefined)) || [];
  });
}

/** The kind of a message under the command's format. Older formats treat a remark as a question. */
export function kindIn({ format }: Change, row: MessageRow): Kind {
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
  for (const write of change.writes.filter(isAuthored)) {
    const { head } = write;
    const row = head ? decodeMessageHead(head) : decodeMessageRow(write.value ?? undefined);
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
