/**
 * Per-node cache of the context state that apply and reads use: one entry a context, one LRU, one budget in bytes. It holds only
 * what the rows say, so any entry can be evicted at any time.
 */
import type { GroupId } from '../../raft/types.ts';
import { LruCache } from '../base/lru-cache.ts';
import { type ContextConfig, type ContextHeader, isCold, MessageHeads, MessageIds, type Outcome, type RowKey, type Write } from '../contexts/index.ts';
import type { KeyedRow } from '../storage/index.ts';
import { isFiltered, KeyFilter, type FilteredTable } from './key-filter.ts';
import { isOfCalls, RecentMarks, RecentRows, type CallTable } from './recent-rows.ts';

const CACHE_BYTES_MAX = 104 * 1024 * 1024;
/** An entry with its decoded header and settings, lists and texts aside. */
const ENTRY_BYTES = 1536;
/** An entry that says there is no such context. */
const ABSENT_BYTES = 256;
/** A short row, with its array and its place in a map. */
const ROW_BYTES = 256;
/** Budget of `marks`, in addition to that of the entries: about the last 10,000 answers at an application's URL. */
const MARKS_SHARE = 1 / 13;
/** Of one context. Beyond it, the unread messages are dropped. */
const UNREAD_BYTES_MAX = 16 * 1024;

export class CachedContext {
  /** null: there is no such context; undefined: not read yet. */
  header: ContextHeader | null | undefined;
  config: ContextConfig | undefined;
  heads: MessageHeads | null = null;
  /** The entry has seen every write since the context was created. */
  sawCreation = false;
  keyed: KeyFilter | null = null;
  openCall: KeyFilter | null = null;
  callId: KeyFilter | null = null;
  /** The oldest idempotency keys, which every keyed write reads: rows of the ring by position, and answers by key. */
  keyRows: Map<RowKey, Uint8Array> | null = null;
  recent: RecentRows | null = null;
  /** Rows that were loaded for the next read or command. */
  messages: { readonly rows: ReadonlyMap<RowKey, Uint8Array>; readonly size: number } | null = null;
  hasLoadedMessages = false;
  /** New messages of a context with `rendered`, whose next window will read them. Each goes with its first read. */
  unread: Map<RowKey, Uint8Array> | null = null;
  unreadBytes = 0;
  ids: MessageIds | null = null;
  /** Rendered messages of the context (RenderCache in the service module). */
  rendered: { readonly size: number } | null = null;

  filter(table: FilteredTable): KeyFilter {
    return (this[table] ??= new KeyFilter(this.sawCreation));
  }

  keepKeyRow(key: RowKey, value: Uint8Array): void {
    // A copy, because an unwritten row is a view of shared memory.
    (this.keyRows ??= new Map()).set(key, new Uint8Array(value));
  }

  keepRecent(table: CallTable, row: Pick<Write, 'key' | 'value'>): void {
    (this.recent ??= new RecentRows()).set(table, row);
  }

  keepMessages(rows: readonly KeyedRow[]): void {
    const size = rows.reduce((sum, { value }) => sum + ROW_BYTES + value.length, 0);
    this.hasLoadedMessages = true;
    this.messages = { rows: new Map(rows.map(({ key, value }) => [key, value])), size };
  }

  /** The row of a message, if it is cached. */
  message(key: RowKey): Uint8Array | undefined {
    return this.takeUnread(key) ?? this.messages?.rows.get(key);
  }

  messageWritten({ key, value }: Write): void {
    this.takeUnread(key);
    if (value === null || this.rendered === null || value.length > UNREAD_BYTES_MAX) return;
    if (this.unreadBytes > UNREAD_BYTES_MAX) {
      this.unread = null;
      this.unreadBytes = 0;
    }
    (this.unread ??= new Map()).set(key, new Uint8Array(value));
    this.unreadBytes += ROW_BYTES + value.length;
  }

  private takeUnread(key: RowKey): Uint8Array | undefined {
    const row = this.unread?.get(key);
    if (row === undefined) return undefined;
    this.unread?.delete(key);
    this.unreadBytes -= ROW_BYTES + row.length;
    return row;
  }

  get size(): number {
    if (this.header === null) return ABSENT_BYTES;
    const { pinned, excluded, replacementExcluded } = this.header?.window ?? { pinned: [], excluded: [], replacementExcluded: [] };
    const lists = 8 * (pinned.length + excluded.length + replacementExcluded.length + (this.header?.untrimmed.length ?? 0));
    const keys = (this.keyed?.size ?? 0) + (this.openCall?.size ?? 0) + (this.callId?.size ?? 0) + ROW_BYTES * (this.keyRows?.size ?? 0);
    return ENTRY_BYTES + lists + (this.config?.metadataText.length ?? 0) + (this.heads?.size ?? 0) + keys + (this.recent?.size ?? 0) + (this.messages?.size ?? 0) + this.unreadBytes + (this.ids?.size ?? 0) + (this.rendered?.size ?? 0);
  }
}

export class ContextCache extends LruCache<CachedContext> {
  readonly marks: RecentMarks;

  constructor(bytesMax = CACHE_BYTES_MAX) {
    super(bytesMax, (entry) => entry.size);
    this.marks = new RecentMarks(bytesMax * MARKS_SHARE);
  }

  override clear(): void {
    super.clear();
    this.marks.clear();
  }

  /** The entry of `context`, a new one if need be. Call `set` after adding to it. */
  entry(context: string): CachedContext {
    let entry = this.get(context);
    if (entry === undefined) {
      entry = new CachedContext();
      this.set(context, entry);
    }
    return entry;
  }

  /** The settings of a context, if they are cached. Adds no entry. */
  configOf(context: string): ContextConfig | undefined {
    return this.get(context)?.config;
  }

  heads(context: string): MessageHeads {
    return (this.entry(context).heads ??= new MessageHeads());
  }

  ids(context: string): MessageIds {
    return (this.entry(context).ids ??= new MessageIds());
  }

  /** Call it for every row that is written, before `applied`. */
  written(group: GroupId, write: Write): void {
    if (write.table === 'message') this.get(write.context)?.messageWritten(write);
    else if (write.table === 'mark') this.marks.set(group, String(write.key), write.value);
    else if (isOfCalls(write.table)) this.get(write.context)?.keepRecent(write.table, write);
  }

  /** Drops the messages that a command has added to the heads, although it stores none. */
  abandoned(context: string): void {
    const entry = this.entry(context);
    entry.heads?.dropAfter(entry.header?.lastSeq ?? 0);
    this.set(context, entry);
  }

  /** Takes the result of a command on `context` into the cache. */
  applied(context: string, { header, headers, config, writes }: Outcome): void {
    for (const [other, changed] of headers ?? []) {
      const entry = this.entry(other);
      entry.header = changed;
      entry.messages = null;
      this.set(other, entry);
    }
    const entry = this.entry(context);
    entry.messages = null;
    if (entry.header === null && header !== null) Object.assign(entry, { sawCreation: true, keyed: null, openCall: null, callId: null });
    for (const { table, key, value } of writes) {
      if (isFiltered(table) && value !== null) entry.filter(table).add(key);
      if (table === 'keyed' || table === 'keyedRing') entry.keyRows?.delete(key);
    }
    if (header === null) {
      if (writes.some(({ table, value }) => table === 'header' && value === null)) this.delete(context);
      else this.abandoned(context);
      return;
    }
    if (isCold(header) || isCold(entry.header)) {
      this.set(context, Object.assign(entry, new CachedContext(), { header }));
      return;
    }
    if (header.status === 'purged' || header.restoring !== undefined) Object.assign(entry, new CachedContext());
    // Earlier messages have changed.
    if (header.editedVersion !== (entry.header?.editedVersion ?? 0)) entry.heads = entry.rendered = null;
    entry.header = header;
    if (config !== null) entry.config = config;
    if (writes.find(({ table }) => table === 'message')?.key === 1) entry.heads ??= new MessageHeads();
    if (entry.heads !== null) {
      for (const { table, key, value } of writes) if (table === 'message' && typeof key === 'number' && value !== null) entry.heads.add(key, value);
      entry.heads.dropBefore(header.window.firstSeq);
    }
    entry.ids?.applied(writes, header.lastSeq);
    this.set(context, entry);
  }
}
