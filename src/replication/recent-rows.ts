/**
 * Write-through cache of the small rows that a model call reads again from the calls before it.
 * Invariant: a cached row equals the stored one, because the state machine reports every write.
 */
import type { GroupId } from '../../raft/types.ts';
import { LruCache } from '../base/lru-cache.ts';
import type { RowKey, Table, Write } from '../contexts/index.ts';

const TABLES: ReadonlySet<Table> = new Set(['cost', 'draft', 'mark', 'marked', 'revision']);
/** A row's array, name and entry. */
const ROW_BYTES = 384;

export function isOfCalls(table: Table): boolean {
  return TABLES.has(table);
}

export class RecentRows {
  readonly #rows: LruCache<Uint8Array | null>;

  constructor(bytesMax: number) {
    this.#rows = new LruCache(bytesMax, (value) => ROW_BYTES + (value?.length ?? 0));
  }

  /** null: the row was deleted; undefined: it is not cached. */
  get(group: GroupId, table: Table, context: string, key: RowKey): Uint8Array | null | undefined {
    return this.#rows.get(nameOf(group, table, context, key));
  }

  /** Takes a row that was just written or read. */
  set(group: GroupId, { table, context, key, value }: Write): void {
    const name = nameOf(group, table, context, key);
    // A copy, because an unwritten row is a view of shared memory.
    if (value !== null) this.#rows.keep(name, new Uint8Array(value));
    // Each call deletes the list of drafts, and the next one asks for it.
    else if (table === 'draft' && key === '') this.#rows.keep(name, null);
    else this.#rows.delete(name);
  }

  clear(): void {
    this.#rows.clear();
  }
}

/** No id has a zero byte. */
function nameOf(group: GroupId, table: Table, context: string, key: RowKey): string {
  return `${group} ${table} ${context}\0${key}`;
}
