/**
 * Filter over the row keys of one context in one table. It saves negative lookups: nearly every
 * idempotency key and call id is new, and a miss searches every level of LevelDB.
 *
 * Invariant: a complete filter has the hash of every stored key. Writes are added from its
 * creation on, and a scan adds the older keys. Deleted keys stay, which costs only a lookup.
 */
import { crc32 } from 'node:zlib';
import type { RowKey, Table } from '../contexts/index.ts';

/** A context that is used only once is not worth a scan. */
const MISSES_BEFORE_SCAN = 4;
/** One miss scans at most one page, which bounds the work of a write. */
export const PAGE_KEYS = 256;
export const HASHES_MAX = 65_536;
const EMPTY_BYTES = 256;
const HASH_BYTES = 32;

/** Stored keys in order; fewer than `limit` only at the end. */
export type KeyScan = (range: { after: RowKey | null; limit: number }) => Promise<RowKey[]>;

export type FilteredTable = 'keyed' | 'openCall' | 'callId';

export function isFiltered(table: Table): table is FilteredTable {
  return table === 'keyed' || table === 'openCall' || table === 'callId';
}

export class KeyFilter {
  readonly #hashes = new Set<number>();
  #state: 'partial' | 'scanning' | 'complete' | 'off';
  #misses = 0;
  #scannedTo: RowKey | null = null;

  /** `isEmpty`: the context has no rows yet. */
  constructor(isEmpty: boolean) {
    this.#state = isEmpty ? 'complete' : 'partial';
  }

  /** In bytes. */
  get size(): number {
    return EMPTY_BYTES + this.#hashes.size * HASH_BYTES;
  }

  /** No stored key has been read yet. */
  get isUnread(): boolean {
    return this.#state === 'partial' && this.#scannedTo === null;
  }

  /** The first stored keys, as a `KeyScan` for PAGE_KEYS gives them. */
  addFirstPage(keys: readonly RowKey[]): void {
    if (this.isUnread) this.#addPage(keys);
  }

  /** True only if no row has this key. */
  lacks(key: RowKey): boolean {
    return this.#state === 'complete' && !this.#hashes.has(hashOf(key));
  }

  /** Call it once storage has the row. */
  add(key: RowKey): void {
    if (this.#state === 'off' || this.#hashes.add(hashOf(key)).size <= HASHES_MAX) return;
    // A new scan drops the deleted keys. If that fills the filter too, the context has too many.
    this.#state = this.#state === 'complete' ? 'partial' : 'off';
    this.#hashes.clear();
    this.#scannedTo = null;
  }

  /** A lookup found no row: reads the next page of keys in the background. */
  noteMiss(scan: KeyScan): void {
    if (this.#state !== 'partial' || ++this.#misses < MISSES_BEFORE_SCAN) return;
    this.#state = 'scanning';
    scan({ after: this.#scannedTo, limit: PAGE_KEYS }).then(
      (keys) => this.#addPage(keys),
      // Lookups go on, and report what is wrong with the disk.
      () => (this.#state = 'off'),
    );
  }

  #addPage(keys: readonly RowKey[]): void {
    for (const key of keys) this.add(key);
    if (this.#state === 'off') return;
    this.#scannedTo = keys.at(-1) ?? null;
    this.#state = keys.length < PAGE_KEYS ? 'complete' : 'partial';
  }
}

/** Over UTF-8, as keys are stored. V8 keeps 30 bits without a heap object. */
function hashOf(key: RowKey): number {
  return crc32(String(key)) >>> 2;
}
