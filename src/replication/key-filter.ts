/**
 * Bloom filter over the row keys of one context in one table, or over the marks of one group. It
 * saves negative lookups, which search every level of LevelDB and make it compact its files.
 *
 * Invariant: it never denies a stored key, because apply reads through it. A scan builds the filter
 * from the stored keys and from all writes since the scan began. Deleted keys stay until the filter
 * is full and a new scan replaces it.
 */
import { crc32 } from 'node:zlib';
import type { RowKey, Table } from '../contexts/index.ts';

/** A context that is used only once is not worth a scan. */
const MISSES_BEFORE_SCAN = 4;
/** One miss scans at most one page, which bounds the work of a write. */
export const PAGE_KEYS = 256;
/** A scan is dropped after so many writes without a miss, which bounds its memory. */
export const IDLE_WRITES_MAX = 4096;
/** With three bits each, a full filter lets about one in a hundred missing keys pass. */
const KEYS_PER_WORD = 2;
const WORDS_MIN = 64;
const EMPTY_BYTES = 256;
const HASH_BYTES = 8;

/** Stored keys in order; fewer than `limit` only at the end. */
export type KeyScan = (range: { after: RowKey | null; limit: number }) => Promise<RowKey[]>;

export type FilteredTable = 'keyed' | 'openCall' | 'callId';

export function isFiltered(table: Table): table is FilteredTable {
  return table === 'keyed' || table === 'openCall' || table === 'callId';
}

class ScanProgress {
  readonly hashes: number[] = [];
  after: RowKey | null = null;
  isReading = false;
  idleWrites = 0;
}

export class KeyFilter {
  /** Null until the first scan has ended. */
  #bloom: BloomFilter | null;
  /** Null unless a scan is under way. */
  #progress: ScanProgress | null = null;
  #hasFailed = false;
  #misses = 0;

  /** `isEmpty`: there are no rows yet. */
  constructor(isEmpty: boolean) {
    this.#bloom = isEmpty ? new BloomFilter([]) : null;
  }

  /** In bytes. */
  get size(): number {
    const hashes = this.#progress?.hashes.length ?? 0;
    return EMPTY_BYTES + (this.#bloom?.size ?? 0) + hashes * HASH_BYTES;
  }

  /** No stored key has been read yet. */
  get isUnread(): boolean {
    return this.#bloom === null && this.#progress === null;
  }

  /** The first keys that are stored now, as a `KeyScan` for PAGE_KEYS gives them. */
  addFirstPage(keys: readonly RowKey[]): void {
    if (!this.isUnread) return;
    this.#progress = new ScanProgress();
    this.#addPage(this.#progress, keys);
  }

  /** True only if no row has this key. */
  lacks(key: RowKey): boolean {
    return this.#bloom?.lacks(hashOf(key)) ?? false;
  }

  /** Call it once storage has the row. */
  add(key: RowKey): void {
    const hash = hashOf(key);
    this.#bloom?.add(hash);
    if (this.#progress === null) return;
    this.#progress.hashes.push(hash);
    if (++this.#progress.idleWrites > IDLE_WRITES_MAX) this.#progress = null;
  }

  /** A lookup found no row: reads the next page of keys in the background, if a scan is due. */
  noteMiss(scan: KeyScan): void {
    if (this.#bloom !== null && !this.#bloom.isFull) return;
    if (this.#hasFailed || ++this.#misses < MISSES_BEFORE_SCAN) return;
    const progress = (this.#progress ??= new ScanProgress());
    if (progress.isReading) return;
    progress.isReading = true;
    progress.idleWrites = 0;
    scan({ after: progress.after, limit: PAGE_KEYS }).then(
      (keys) => this.#addPage(progress, keys),
      // Lookups go on, and report what is wrong with the disk.
      () => (this.#hasFailed = true),
    );
  }

  #addPage(progress: ScanProgress, keys: readonly RowKey[]): void {
    // A dropped scan has missed writes.
    if (progress !== this.#progress) return;
    for (const key of keys) progress.hashes.push(hashOf(key));
    progress.after = keys.at(-1) ?? null;
    progress.isReading = false;
    if (keys.length >= PAGE_KEYS) return;
    this.#bloom = new BloomFilter(progress.hashes);
    this.#progress = null;
  }
}

class BloomFilter {
  readonly #words: Uint32Array;
  #count = 0;

  /** It has space for as many again. */
  constructor(hashes: readonly number[]) {
    const words = Math.ceil((2 * hashes.length) / KEYS_PER_WORD);
    this.#words = new Uint32Array(Math.max(WORDS_MIN, words));
    for (const hash of hashes) this.add(hash);
  }

  get size(): number {
    return this.#words.byteLength;
  }

  get isFull(): boolean {
    return this.#count > this.#words.length * KEYS_PER_WORD;
  }

  add(hash: number): void {
    const at = hash % this.#words.length;
    this.#words[at] = (this.#words[at] ?? 0) | bitsOf(hash);
    this.#count++;
  }

  lacks(hash: number): boolean {
    const bits = bitsOf(hash);
    return ((this.#words[hash % this.#words.length] ?? 0) & bits) !== bits;
  }
}

/** Three bits of a word. A shift uses the low five bits of its distance. */
function bitsOf(hash: number): number {
  const mixed = Math.imul(hash, 0x9e3779b1);
  return (1 << (mixed >>> 27)) | (1 << (mixed >>> 22)) | (1 << (mixed >>> 17));
}

/** Over UTF-8, as keys are stored. */
function hashOf(key: RowKey): number {
  return crc32(String(key));
}
