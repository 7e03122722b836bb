/** The LRU cache of all modules. Unlike the package lru-cache, it re-measures a value that was changed in place. */

/** Entry of an LRU cache, in a list from the oldest to the newest. */
interface Entry<T> {
  readonly key: string;
  value: T;
  size: number;
  older: Entry<T> | null;
  newer: Entry<T> | null;
}

/** LRU cache bounded by the sum of the sizes of its values. */
export class LruCache<T> {
  readonly #entries = new Map<string, Entry<T>>();
  readonly #sizeMax: number;
  readonly #sizeOf: (value: T) => number;
  #size = 0;
  // A list of its own: to find the first entry of a Map takes a step for every one that was deleted before it.
  #oldest: Entry<T> | null = null;
  #newest: Entry<T> | null = null;

  constructor(sizeMax: number, sizeOf: (value: T) => number) {
    this.#sizeMax = sizeMax;
    this.#sizeOf = sizeOf;
  }

  /** Sum of the sizes as of the last `keep` of each value. */
  get size(): number {
    return this.#size;
  }

  /** The value, which becomes the most recently used. */
  get(key: string): T | undefined {
    if (this.#newest?.key === key) return this.#newest.value;
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#unlink(entry);
    this.#link(entry);
    return entry.value;
  }

  /** Adds or replaces the value, or measures it again; evicts the least recently used ones as needed. */
  keep(key: string, value: T): void {
    const size = this.#sizeOf(value);
    let entry = this.#entries.get(key);
    if (entry === undefined) {
      entry = { key, value, size: 0, older: null, newer: null };
      this.#entries.set(key, entry);
      this.#link(entry);
    }
    this.#size += size - entry.size;
    entry.value = value;
    entry.size = size;
    while (this.#size > this.#sizeMax && this.#oldest !== null) this.delete(this.#oldest.key);
  }

  delete(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#size -= entry.size;
    this.#entries.delete(key);
    this.#unlink(entry);
  }

  clear(): void {
    this.#entries.clear();
    this.#size = 0;
    this.#oldest = null;
    this.#newest = null;
  }

  #link(entry: Entry<T>): void {
    entry.older = this.#newest;
    entry.newer = null;
    if (this.#newest === null) this.#oldest = entry;
    else this.#newest.newer = entry;
    this.#newest = entry;
  }

  #unlink({ older, newer }: Entry<T>): void {
    if (older === null) this.#oldest = newer;
    else older.newer = newer;
    if (newer === null) this.#newest = older;
    else newer.older = older;
  }
}
