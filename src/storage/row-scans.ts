/** Range reads of state rows: a consistent view of LevelDB merged with the write buffer. */
import type { RowKey, Table } from '../contexts/index.ts';
import type { Database } from './database.ts';
import { afterContext, DamageError, hasNumericKeys, isRowIntact, readContext, readU64, stateKey, stripChecksum, tableRange } from './disk-format.ts';
import type { GroupStore } from './group-store.ts';

export interface StateRow {
  readonly key: number;
  readonly value: Uint8Array;
}

/** Tables by which contexts are found. */
export type ListTable = 'unarchived' | 'expiring' | 'purging' | 'draft';

export interface ContextRow {
  readonly context: string;
  readonly header: Uint8Array;
}

/** Contexts of a group in id order. */
export interface IdRange {
  /** In the order of the scan. */
  readonly after?: string;
  /** '': the contexts without a tenant. Absent: all. */
  readonly prefix?: string;
  readonly descending?: boolean;
  readonly limit: number;
}

interface Range {
  readonly table: Table;
  /** Null: all contexts. */
  readonly context: string | null;
  readonly gte: Uint8Array;
  readonly lt: Uint8Array;
  readonly limit: number;
  readonly descending?: boolean;
}

type Pair = [key: Uint8Array, value: Uint8Array];
type OnDamage = (reason: string) => void;

const READ_AHEAD_BYTES = 1024 * 1024;
const NO_VALUE = new Uint8Array(0);

export async function scanRows(db: Database, group: GroupStore, range: { table: Table; context: string; gte?: number; lt?: number; limit: number }, onDamage: OnDamage): Promise<StateRow[]> {
  const { table, context, limit } = range;
  const bound = (key: number): Buffer => stateKey(group.id, group.record.slot, { table, context, key });
  const pairs = await scan(db, group, { table, context, gte: bound(range.gte ?? 0), lt: bound(range.lt ?? Number.MAX_SAFE_INTEGER), limit }, onDamage);
  return pairs.map(([key, value]) => ({ key: readU64(key, key.length - 8), value }));
}

export async function scanContexts(db: Database, group: GroupStore, range: IdRange, onDamage: OnDamage): Promise<ContextRow[]> {
  const table = 'header';
  const bounds = idBounds(tableRange(group.id, group.record.slot, table).gte, range);
  const pairs = await scan(db, group, { table, context: null, ...bounds }, onDamage);
  return pairs.map(([key, value]) => ({ context: readContext(key), header: value }));
}

/** Contexts that have a metadata term with a row for each of them. */
export async function scanTerm(db: Database, group: GroupStore, term: string, range: IdRange): Promise<string[]> {
  const table = 'metadata';
  const start = stateKey(group.id, group.record.slot, { table, context: term, key: '' });
  const pairs = await scan(db, group, { table, context: term, ...idBounds(start, range) }, null);
  return pairs.map(([key]) => Buffer.from(key.subarray(start.length)).toString('utf8'));
}

/** Bounds of the rows whose keys continue `start` with the id of a context. Ids of tenants begin below a space, and UTF-8 has no FF. */
function idBounds(start: Uint8Array, { after, prefix, descending = false, limit }: IdRange): Omit<Range, 'table' | 'context'> {
  const key = (id: string, ...rest: number[]): Buffer => Buffer.concat([start, Buffer.from(id), Uint8Array.from(rest)]);
  const [gte, lt] = [prefix === undefined ? key('', 1) : key(prefix || ' '), key(prefix ?? '', 0xff)];
  if (after === undefined) return { gte, lt, descending, limit };
  const [at, next] = [key(after), key(after, 1)];
  if (descending) return { gte, lt: Buffer.compare(at, lt) < 0 ? at : lt, descending, limit };
  return { gte: Buffer.compare(next, gte) > 0 ? next : gte, lt, descending, limit };
}

/** Ids of the contexts with a row in the table, in id order. */
export async function scanListed(db: Database, group: GroupStore, range: { table: ListTable; after?: string; limit: number }, onDamage: OnDamage): Promise<string[]> {
  const { table, after, limit } = range;
  const { slot } = group.record;
  const bounds = tableRange(group.id, slot, table);
  if (after !== undefined) bounds.gte = afterContext(group.id, slot, table, after);
  const pairs = await scan(db, group, { table, context: null, ...bounds, limit }, onDamage);
  // A context has several rows in the table of drafts.
  return [...new Set(pairs.map(([key]) => readContext(key)))];
}

/** Row keys of one context in a table, in order. Reads no values. */
export async function scanKeys(db: Database, group: GroupStore, range: { table: Table; context: string; after: RowKey | null; limit: number }): Promise<RowKey[]> {
  const { table, context, after, limit } = range;
  const { slot } = group.record;
  const start = stateKey(group.id, slot, { table, context, key: '' });
  // No key lies between a key and the same key with a zero byte appended.
  const gte = after === null ? start : Buffer.concat([stateKey(group.id, slot, { table, context, key: after }), Uint8Array.of(0)]);
  const pairs = await scan(db, group, { table, context, gte, lt: afterContext(group.id, slot, table, context), limit }, null);
  return pairs.map(([key]) => (hasNumericKeys(table) ? readU64(key, start.length) : Buffer.from(key.subarray(start.length)).toString('utf8')));
}

/** Rows in key order. `onDamage` null: keys only. Throws DamageError after calling `onDamage`. */
async function scan(db: Database, group: GroupStore, { table, context, gte, lt, limit, descending = false }: Range, onDamage: OnDamage | null): Promise<Pair[]> {
  if (Buffer.compare(gte, lt) >= 0) return [];
  const compare = (a: Uint8Array, b: Uint8Array): number => (descending ? Buffer.compare(b, a) : Buffer.compare(a, b));
  // Both views are taken in this turn: a write that completes meanwhile can neither hide nor repeat a row.
  const unwritten = group.buffer
    .select(table, context)
    .map((write) => ({ key: stateKey(group.id, group.record.slot, write), value: write.value }))
    .filter(({ key }) => Buffer.compare(key, gte) >= 0 && Buffer.compare(key, lt) < 0)
    .sort((a, b) => compare(a.key, b.key));
  // Each unwritten deletion may hide a stored row.
  const options = { gte, lt, reverse: descending, limit: limit + unwritten.filter(({ value }) => value === null).length };
  const stored: Pair[] = onDamage === null ? (await db.keys(options).all()).map((key) => [key, NO_VALUE]) : await db.iterator({ ...options, highWaterMarkBytes: READ_AHEAD_BYTES }).all();
  const merged: Pair[] = [];
  let position = 0;
  const takeUnwritten = (before: Uint8Array | null): void => {
    for (let row = unwritten[position]; row !== undefined && (before === null || compare(row.key, before) < 0); row = unwritten[++position]) {
      if (row.value !== null) merged.push([row.key, row.value]);
    }
  };
  for (const [key, value] of stored) {
    takeUnwritten(key);
    const fresh = unwritten[position];
    if (fresh !== undefined && Buffer.compare(fresh.key, key) === 0) {
      position++;
      if (fresh.value !== null) merged.push([key, fresh.value]);
      continue;
    }
    merged.push([key, onDamage === null ? value : checkedValue(group, key, value, onDamage)]);
  }
  // Rows after the part that was read belong to the next scan.
  if (stored.length < options.limit) takeUnwritten(null);
  return merged.slice(0, limit);
}

function checkedValue(group: GroupStore, key: Uint8Array, value: Uint8Array, onDamage: OnDamage): Uint8Array {
  if (isRowIntact(key, value, group.seed)) return stripChecksum(value);
  const reason = `row ${Buffer.from(key).toString('hex')} of group ${group.id} is damaged`;
  onDamage(reason);
  throw new DamageError(group.id, reason);
}
