/**
 * Rebuilds a cold context whose image (its cold copy in the archive) is lost, from what the archive
 * still has (records/archive/salvage-plan.ts). The messages are appended to an empty context in
 * memory, so that `apply` itself produces all rows. To preserve the seqs, removed and missing
 * messages are appended too, without content if necessary. Removed ones are then rewound.
 *
 * If the replay yields the same messages and window as before, the context keeps its versions.
 * Otherwise the new history begins above all former versions (../skip-versions.ts), and clients can
 * no longer use those.
 */
import { equalBytes } from '../../../base/codec.ts';
import { holds } from '../../../base/seq-ranges.ts';
import { MESSAGES_MAX } from '../../../messages/message-limits.ts';
import { apply } from '../apply.ts';
import { skipUsed } from '../skip-versions.ts';
import { hasLeft } from '../../records/archive/cold.ts';
import {
  planSalvage,
  type SalvageLoss,
  type SalvagePlan,
} from '../../records/archive/salvage-plan.ts';
import { findReferences, readAttachment } from '../../records/attachments.ts';
import { rewindOf, type Command } from '../../records/commands.ts';
import { lastMessageAt } from '../../records/context-record.ts';
import type { ContextConfig, ContextHeader } from '../../records/context-record.ts';
import { erasedSeqs } from '../../records/erasures.ts';
import { withoutLog, type Remains } from '../../records/archive/losses.ts';
import {
  decodeMessageRow,
  encodeMessageRow,
  erasedRow,
  messageOf,
  NO_CONTENT,
  RoleKind,
  rowLinks,
  type MessageRow,
  type NewMessage,
} from '../../records/message.ts';
import { MessageIds } from '../../records/message-ids.ts';
import { IMAGE_TABLES, type Rows, type StoredRow, type Write } from '../../records/tables.ts';
import { revisionWrite } from '../../records/window-history.ts';
import { sameSelection } from '../../records/window-state.ts';
import { withoutLostFiles } from './lost-files.ts';
import { unpackedCalls } from './unpacked-calls.ts';

export interface Rebuilt {
  readonly header: ContextHeader;
  readonly rows: readonly StoredRow[];
  readonly loss: SalvageLoss;
}

interface Source {
  readonly context: string;
  readonly header: ContextHeader;
  readonly config: ContextConfig;
  readonly files: Remains['files'];
}

/** One message to append. */
interface Entry {
  readonly message: NewMessage;
  readonly writtenMs: number;
  readonly isRemoved: boolean;
  /** Null if the message gets no content. */
  readonly row: MessageRow | null;
}

const NO_MESSAGE: NewMessage = {
  ...NO_CONTENT,
  roleKind: RoleKind.other,
  tokens: 0,
  tokensGiven: false,
};

/**
 * Rebuilds the context, and yields between commands. `stored` is read only before the first yield.
 * Throws Error if `apply` refuses a command.
 */
export function* rebuild(
  stored: Rows,
  context: string,
  remains: Remains,
): Generator<void, Rebuilt> {
  const [header, config] = [stored.header(context), stored.config(context)];
  if (header === undefined || config === undefined) throw new Error('the context is not visible');
  const source = { context, header, config, files: remains.files };
  const calls = unpackedCalls(stored, context, remains.calls);
  const plan = planSalvage(header, erasedSeqs(stored, context), remains);
  const entries = entriesOf(header, remains, plan);
  const appendedVersion = header.lastSeq + Number(header.status === 'tombstoned');
  if (header.version === appendedVersion && remains.version <= header.version) {
    const replay = new Replay(source, 0);
    yield* replay.run(entries);
    if (replay.isOriginal(entries)) return { ...replay.result(calls), loss: plan.loss };
  }
  const usedVersion = Math.max(header.version, header.skipTo ?? 0, remains.version);
  const replay = new Replay(source, usedVersion + 1);
  yield* replay.run(entries);
  return { ...replay.result(calls), loss: plan.loss };
}

function entriesOf(
  header: ContextHeader,
  { messages, files }: Remains,
  plan: SalvagePlan,
): Entry[] {
  const entries: Entry[] = [];
  let writtenMs = header.createdAt;
  for (let seq = 1; seq <= header.lastSeq; seq++) {
    const found = messages.get(seq);
    writtenMs = found?.row.writtenMs ?? writtenMs;
    const isRemoved = !holds(plan.current, seq);
    if (found === undefined || !plan.contents.has(seq)) {
      const message = { ...NO_MESSAGE, givenMs: found?.row.stampMs };
      entries.push({ message, writtenMs, isRemoved, row: null });
      continue;
    }
    const message = {
      ...withoutLostFiles(messageOf(found.row), files),
      givenMs: found.row.stampMs,
    };
    // A removed message loses its client id, because a current message may have reused that id.
    const idText = isRemoved ? NO_CONTENT.idText : message.idText;
    entries.push({ message: { ...message, idText }, writtenMs, isRemoved, row: found.row });
  }
  return entries;
}

/**
 * Groups the entries into appends. The original appends are not recorded, so consecutive entries
 * with the same write time and removal state are taken for one.
 */
function* batchesOf(entries: readonly Entry[]): Generator<readonly Entry[]> {
  const batch: Entry[] = [];
  for (const entry of entries) {
    const [first = entry] = batch;
    const isSameWrite = first.isRemoved === entry.isRemoved && first.writtenMs === entry.writtenMs;
    if (!isSameWrite || batch.length === MESSAGES_MAX) yield batch.splice(0);
    batch.push(entry);
  }
  if (batch.length > 0) yield batch;
}

/** Replays the messages into an in-memory context, and collects the resulting rows. */
class Replay {
  readonly #source: Source;
  readonly #firstVersion: number;
  readonly #written = new Map<string, StoredRow>();
  readonly #ids = new MessageIds();
  readonly #rows: Rows;
  #header: ContextHeader;

  /** `firstVersion`: the version of the context before its first message. */
  constructor(source: Source, firstVersion: number) {
    this.#source = source;
    this.#firstVersion = firstVersion;
    // Reset `imported` and `updatedAt`. Apply never stamps a write earlier than these times, so
    // every replayed message would get the time of the context's last write.
    const { imported: _imported, ...empty } = withoutLog(source.header);
    this.#header = { ...empty, status: 'active', updatedAt: 0 };
    this.#rows = {
      header: () => this.#header,
      config: () => source.config,
      get: (table, _, key) => this.#written.get(`${table} ${key}`)?.value,
      ids: () => this.#ids,
    };
  }

  *run(entries: readonly Entry[]): Generator<void> {
    const { context, header, config } = this.#source;
    const tombstone = { type: 'tombstone', context } as const;
    this.#write([revisionWrite(context, this.#header, config)]);
    if (this.#firstVersion > 0) {
      const skipping = { ...this.#header, skipTo: this.#firstVersion };
      const skipped = skipUsed(skipping, context, header.createdAt);
      this.#header = skipped.header;
      this.#write([skipped.write]);
    }
    for (const batch of batchesOf(entries)) {
      for (const entry of batch) yield* this.#attachFiles(entry);
      this.#add(batch);
      yield;
    }
    if (header.status === 'tombstoned') this.#apply(header.updatedAt, tombstone);
  }

  /** Whether the replay has reproduced the original version, window and message rows exactly. */
  isOriginal(entries: readonly Entry[]): boolean {
    const [before, after] = [this.#source.header.window, this.#header.window];
    if (!sameSelection(before, after) || before.tokens !== after.tokens) return false;
    if (this.#header.version !== this.#source.header.version) return false;
    return entries.every(({ row }, i) => row && equalBytes(row.bytes, this.#message(i + 1).bytes));
  }

  result(calls: readonly StoredRow[]): Omit<Rebuilt, 'loss'> {
    const original = this.#source.header;
    const { updatedAt, imported, skipTo } = original;
    const isRenumbered = this.#firstVersion > 0;
    // The cluster's command format may lack this field. The next write computes it again.
    const { standing: _standing, ...replayed } = this.#header;
    const header: ContextHeader = {
      ...replayed,
      updatedAt,
      lastMessageAt: lastMessageAt(original),
      ...(imported !== undefined && { imported }),
      ...(isRenumbered && { salvagedVersion: this.#firstVersion }),
      ...(!isRenumbered && skipTo !== undefined && { skipTo }),
    };
    // Return only the tables that were moved to the image. Settings revisions that stayed on the
    // nodes must not be overwritten: early calls get their model from them.
    const rows = [...this.#written.values()].filter(({ table }) => hasLeft(original, table));
    return { header, rows: [...rows, ...calls] };
  }

  *#attachFiles({ message, writtenMs }: Entry): Generator<void> {
    const { context, files } = this.#source;
    for (const { sha } of [message.partsText, message.metadataText].flatMap(findReferences)) {
      if (readAttachment(this.#rows, context, sha) !== null) continue;
      const pieces = files.get(sha) ?? [];
      const bytes = pieces.reduce((sum, { length }) => sum + length, 0);
      for (const [piece, content] of pieces.entries()) {
        this.#apply(writtenMs, { type: 'attach', context, sha, bytes, piece, content });
        yield;
      }
    }
  }

  #add(batch: readonly Entry[]): void {
    const { context, config } = this.#source;
    const { lastSeq } = this.#header;
    const { writtenMs = 0, isRemoved = false } = batch[0] ?? {};
    const rewind = { type: 'append', context, ...rewindOf(lastSeq, config.model) } as const;
    const messages = batch.map(({ message }) => message);
    this.#apply(writtenMs, { ...rewind, messages, rewindTo: -1 });
    if (isRemoved) this.#apply(writtenMs, rewind);
    for (const [i, { row }] of batch.entries()) {
      const key = lastSeq + 1 + i;
      if (row !== null && row.edit === undefined) continue;
      const added = this.#message(key);
      const value = row === null ? erasedRow(added) : asEdited(added, row.edit?.stampMs ?? 0);
      this.#write([{ table: 'message', context, key, value }]);
    }
  }

  #apply(stampMs: number, command: Command): void {
    const { reply, header, writes } = apply(this.#rows, stampMs, command);
    if (!reply.ok) throw new Error(`a command was refused with ${reply.code}`);
    this.#header = header ?? this.#header;
    this.#write(writes);
    this.#ids.applied(writes, this.#header.lastSeq);
  }

  #write(writes: readonly Write[]): void {
    for (const { table, context, key, value } of writes) {
      if (value === null) this.#written.delete(`${table} ${key}`);
      else if (IMAGE_TABLES.includes(table))
        this.#written.set(`${table} ${key}`, { table, context, key, value });
    }
  }

  #message(seq: number): MessageRow {
    const row = decodeMessageRow(this.#rows.get('message', this.#source.context, seq));
    if (row === null) throw new Error(`message ${seq} was not stored`);
    return row;
  }
}

/**
 * Marks the row as edited at `stampMs`. As in a fork, the contents before the edit are not kept.
 */
function asEdited(row: MessageRow, stampMs: number): Uint8Array {
  const edit = { version: row.version, stampMs, count: 0 };
  return encodeMessageRow(messageOf(row), { ...row, links: rowLinks(row), edit });
}
