/**
 * Rows that a node derives from the state of a group, and the set of contexts that changed since.
 * They are in no snapshot, backup or state hash, and can always be derived again.
 *
 *   x  group  key       derived row; its key is text that begins with a letter
 *   x  group  |  id     flag of a changed context
 *   x  group  ~         seal: the slot, applied index and state hash up to which changes are flagged
 *
 * A flag is written with the state that it tells of, and deleted with the rows derived from it. A
 * release that writes no flags leaves the seal behind, which voids the rows. After a crash they
 * may be ahead of the state, until the log has repeated its changes.
 */
import type { GroupId } from '../../raft/types.ts';
import { equalBytes, list, row, UINT } from '../base/codec.ts';
import { LruCache } from '../base/lru-cache.ts';
import { assertReadable, firstOf, readRange, readSync, type Database } from './database.ts';
import { addChecksum, isIntact, Space, stripChecksum, writeU16 } from './disk-format.ts';
import type { GroupRecord } from './disk-format.ts';
import type { DurableWriter, RowSink } from './durable-writer.ts';
import type { GroupChange, GroupStore } from './group-store.ts';

const PREFIX_BYTES = 3;
const DIRTY_FLAG = '|';
const SEAL = '~';
const SEAL_ROW = row(list(UINT));
const NO_VALUE = new Uint8Array(0);
const ROW_BYTES = 256;
const DELETIONS_AT_ONCE = 1000;
const READ_AHEAD_BYTES = 1024 * 1024;
const CACHED_RANGES_MAX = 8;

/** The keys that begin with `prefix`. Bounds are exclusive, and continue the prefix. */
export interface DerivedRange {
  readonly prefix: string;
  readonly above?: string | undefined;
  readonly below?: string | undefined;
  readonly descending?: boolean;
  readonly limit: number;
  /**
   * Caches the result until a key with the same first letter is written. For short ranges that are
   * read often in every group.
   */
  readonly isCached?: boolean;
}

export interface DerivedRow {
  /** The row's key, without the prefix of the range. */
  readonly key: string;
  readonly value: Uint8Array;
}

interface Disk {
  readonly db: Database;
  readonly writer: DurableWriter;
  /** The newest record of each group that a batch has, durable or not. */
  readonly records: WeakMap<GroupStore, GroupRecord>;
}

export class VoidRowsError extends Error {}

export function sealKey(group: GroupId): Buffer {
  return keyOf(group, SEAL);
}

function keyOf(group: GroupId, text: string): Buffer {
  const key = Buffer.from(`...${text}`);
  key[0] = Space.derived;
  writeU16(key, 1, group);
  return key;
}

/** The upper bound of the keys with this prefix. No UTF-8 text has the byte FF. */
function endOf(prefix: Uint8Array): Buffer {
  return Buffer.concat([prefix, Uint8Array.of(0xff)]);
}

function textOf(key: Uint8Array, start: number): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString('utf8', start);
}

/** The derived rows of one replica. Reads and writes throw once they are void. */
export class DerivedRows {
  readonly #disk: Disk;
  readonly #store: GroupStore;
  readonly #slot: number;
  readonly #changed = new Set<string>();
  /** Changed contexts that may lack a flag on disk. */
  readonly #unflagged = new Set<string>();
  /** Contexts that have not changed since `take`. */
  readonly #taken = new Set<string>();
  /**
   * Cache of scans, by the letter of their list and then by range. A scan costs three hops to the
   * thread pool.
   */
  readonly #scans = new Map<string, LruCache<Promise<readonly DerivedRow[]>>>();
  #isDiscarded = false;

  constructor(disk: Disk, store: GroupStore) {
    this.#disk = disk;
    this.#store = store;
    this.#slot = store.record.slot;
  }

  /** The rows are damaged, or their replica was replaced or removed. */
  get isVoid(): boolean {
    return this.#isDiscarded || !this.#store.isOpen || this.#store.record.slot !== this.#slot;
  }

  /** Contexts whose derived rows may be outdated. */
  get changed(): ReadonlySet<string> {
    return this.#changed;
  }

  discard(): void {
    this.#isDiscarded = true;
  }

  get(name: string): Uint8Array | undefined {
    this.#assertValid();
    const key = keyOf(this.#store.id, name);
    const value = readSync(this.#disk.db, key);
    return value === undefined ? undefined : this.#checked(key, value ?? NO_VALUE);
  }

  /** As `get`, by an iterator: many reads by key would make LevelDB compact its files. */
  async getMany(names: readonly string[]): Promise<(Uint8Array | undefined)[]> {
    const start = keyOf(this.#store.id, '');
    const values: (Uint8Array | undefined)[] = [];
    const iterator = this.#disk.db.iterator({ gte: start, lt: endOf(start) });
    try {
      for (const name of names) {
        const key = keyOf(this.#store.id, name);
        iterator.seek(key);
        const [[found, value] = [NO_VALUE, NO_VALUE]] = await iterator.nextv(1);
        values.push(equalBytes(found, key) ? this.#checked(key, value) : undefined);
      }
      await assertReadable(iterator);
    } finally {
      await iterator.close();
    }
    this.#assertValid();
    return values;
  }

  scan(range: DerivedRange): Promise<readonly DerivedRow[]> {
    if (range.isCached !== true || this.isVoid) return this.#scan(range);
    const scans = this.#scans.getOrInsertComputed(
      range.prefix.charAt(0),
      () => new LruCache(CACHED_RANGES_MAX),
    );
    const key = JSON.stringify(range);
    const rows = scans.get(key) ?? this.#scan(range);
    scans.set(key, rows);
    return rows;
  }

  async #scan(range: DerivedRange): Promise<DerivedRow[]> {
    const { prefix, above, below, descending = false, limit } = range;
    const { id } = this.#store;
    const start = keyOf(id, prefix);
    const options = {
      ...(above === undefined ? { gte: start } : { gt: keyOf(id, prefix + above) }),
      lt: below === undefined ? endOf(start) : keyOf(id, prefix + below),
      reverse: descending,
      highWaterMarkBytes: READ_AHEAD_BYTES,
    };
    const reading = firstOf(this.#disk.db.iterator(options), limit);
    const pairs = await reading.catch((error: unknown) => {
      this.discard();
      throw error;
    });
    this.#assertValid();
    return pairs.map(([key, value]) => ({
      key: textOf(key, start.length),
      value: this.#checked(key, value),
    }));
  }

  /** Declares that the next `write` has the context's up-to-date rows, and so clears its flag. */
  take(context: string): void {
    if (this.#changed.has(context)) this.#taken.add(context);
  }

  /** Writes the rows atomically; null deletes one. Calls must not overlap. */
  async write(rows: ReadonlyMap<string, Uint8Array | null>): Promise<void> {
    const { id } = this.#store;
    await this.#disk.writer.runBulk(rows.size * ROW_BYTES, (sink) => {
      if (this.isVoid) return;
      for (const [name, value] of rows) {
        if (value === null) sink.del(keyOf(id, name));
        else this.#put(sink, name, value);
      }
      for (const context of this.#taken) {
        this.#unflagged.delete(context);
        sink.del(keyOf(id, DIRTY_FLAG + context));
      }
      this.seal(sink);
    });
    // Only now can readers see the rows.
    for (const name of rows.keys()) this.#scans.delete(name.charAt(0));
    for (const context of this.#taken) this.#changed.delete(context);
    this.#taken.clear();
    this.#assertValid();
  }

  noteChange(context: string): void {
    // The batch in flight may delete the flag of a taken context.
    const wasTaken = this.#taken.delete(context);
    if (!wasTaken && this.#changed.has(context)) return;
    this.#changed.add(context);
    this.#unflagged.add(context);
  }

  /** Adds the missing flags and the seal to a batch. */
  seal(sink: RowSink): void {
    for (const context of this.#unflagged) this.#put(sink, DIRTY_FLAG + context, NO_VALUE);
    this.#unflagged.clear();
    this.#put(sink, SEAL, this.#sealValue());
  }

  /** Reads the flags. Throws for damaged rows. */
  async load(): Promise<void> {
    if (!equalBytes(this.get(SEAL) ?? NO_VALUE, this.#sealValue())) return this.discard();
    const start = keyOf(this.#store.id, DIRTY_FLAG);
    for await (const pairs of readRange(this.#disk.db, start, endOf(start))) {
      for (const [key, value] of pairs) {
        this.#checked(key, value);
        this.#changed.add(textOf(key, PREFIX_BYTES + DIRTY_FLAG.length));
      }
    }
  }

  #sealValue(): Uint8Array {
    const { appliedIndex, stateHash } = this.#disk.records.get(this.#store) ?? this.#store.record;
    return SEAL_ROW.encode([this.#slot, appliedIndex, stateHash]);
  }

  #put(sink: RowSink, name: string, value: Uint8Array): void {
    const key = keyOf(this.#store.id, name);
    sink.put(key, addChecksum(key, value));
  }

  #checked(key: Uint8Array, value: Uint8Array): Uint8Array {
    if (isIntact(key, value)) return stripChecksum(value);
    this.discard();
    throw new Error(`a derived row of group ${this.#store.id} is damaged`);
  }

  #assertValid(): void {
    if (this.isVoid)
      throw new VoidRowsError(`the derived rows of group ${this.#store.id} are void`);
  }
}

/** The derived rows of all groups. A group has none, and flags nothing, before its first `reset`. */
export class DerivedStore {
  readonly #disk: Disk;
  readonly #stores: ReadonlyMap<GroupId, GroupStore>;
  /** Groups with rows on disk. null: their replica was gone at the start. */
  readonly #groups = new Map<GroupId, DerivedRows | null>();
  /** The disk had no derived row at the start, not even one whose seal is gone. */
  #beganEmpty = false;

  constructor(db: Database, writer: DurableWriter, stores: ReadonlyMap<GroupId, GroupStore>) {
    this.#disk = { db, writer, records: new WeakMap() };
    this.#stores = stores;
  }

  async load(groupCount: number): Promise<void> {
    const loadGroup = async (_: unknown, group: GroupId): Promise<void> => {
      if (readSync(this.#disk.db, sealKey(group)) === undefined) return;
      const store = this.#stores.get(group);
      const rows = store === undefined ? null : new DerivedRows(this.#disk, store);
      this.#groups.set(group, rows);
      await rows?.load().catch(() => rows.discard());
    };
    await Promise.all(Array.from({ length: groupCount }, loadGroup));
    if (this.#groups.size > 0) return;
    const all = { gte: Uint8Array.of(Space.derived), lt: Uint8Array.of(Space.derived + 1) };
    this.#beganEmpty = await firstOf(this.#disk.db.keys(all), 1).then(
      (keys) => keys.length === 0,
      () => false,
    );
  }

  /** The group's derived rows; null unless they are valid. */
  of(group: GroupId): DerivedRows | null {
    const rows = this.#groups.get(group);
    return rows?.isVoid === false ? rows : null;
  }

  /** Groups that have derived rows and no replica. */
  orphans(): GroupId[] {
    return [...this.#groups.keys()].filter((group) => !this.#stores.has(group));
  }

  /** Deletes the group's rows, and returns empty ones if it has a replica. One at a time. */
  async reset(group: GroupId): Promise<DerivedRows | null> {
    if (!this.#beganEmpty || this.#groups.has(group)) await this.#delete(group);
    const store = this.#stores.get(group);
    if (store !== undefined) this.#groups.set(group, new DerivedRows(this.#disk, store));
    return this.of(group);
  }

  async #delete(group: GroupId): Promise<void> {
    const { db, writer } = this.#disk;
    this.#groups.get(group)?.discard();
    const seal = sealKey(group);
    // The seal is broken first and deleted last, so that a start finds what a crash has left.
    if (this.#groups.has(group)) await writer.run((sink) => sink.put(seal, NO_VALUE));
    for (let gt: Uint8Array = keyOf(group, ''); ;) {
      const keys = await db.keys({ gt, lte: seal, limit: DELETIONS_AT_ONCE }).all();
      const last = keys.at(-1);
      if (last === undefined) break;
      await writer.runBulk(keys.length * ROW_BYTES, (sink) => keys.forEach((key) => sink.del(key)));
      gt = last;
    }
    this.#groups.delete(group);
  }

  /** Flags the contexts that a change touches. Call it for each change that is added to a batch. */
  encode(sink: RowSink, { group, record, rows }: GroupChange): void {
    this.#disk.records.set(group, record);
    if (rows !== null) this.of(group.id)?.seal(sink);
  }
}
