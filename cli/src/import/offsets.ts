/** Map from ids to offsets in insertion order: in memory while it is small, then a hash table on disk. */
import { createHash } from 'node:crypto';
import { closeSync, readSync } from 'node:fs';
import { Spool, writeTemporary } from './spool.ts';

const MEMORY_IDS = 100_000;
/** The table has 2^24 positions, with linear probing. */
const POSITION_BYTES = 3;
/** An entry is a digest of the id, then the offset plus 1. A hole in the file reads as 0. */
const DIGEST_BYTES = 10;
const OFFSET_BYTES = 6;

export class Offsets {
  readonly #memoryIds: number;
  readonly #first = new Map<string, number>();
  /** The other ids, as JSON. */
  readonly #later = new Spool(64 * 1024);
  #laterCount = 0;
  #table: number | null = null;
  readonly #entry = Buffer.alloc(DIGEST_BYTES + OFFSET_BYTES);

  constructor(memoryIds = MEMORY_IDS) {
    this.#memoryIds = memoryIds;
  }

  get size(): number {
    return this.#first.size + this.#laterCount;
  }

  get(id: string): number | undefined {
    return this.#first.get(id) ?? (this.#table === null ? undefined : this.#find(id).offset);
  }

  set(id: string, offset: number): void {
    if (this.#first.has(id) || this.size < this.#memoryIds) {
      // A substring would keep its whole record in memory.
      this.#first.set(JSON.parse(JSON.stringify(id)) as string, offset);
      return;
    }
    const found = this.#find(id);
    if (found.offset === undefined) {
      this.#later.add(JSON.stringify(id));
      this.#laterCount += 1;
    }
    found.digest.copy(this.#entry);
    this.#entry.writeUIntLE(offset + 1, DIGEST_BYTES, OFFSET_BYTES);
    this.#table = writeTemporary(this.#table, this.#entry, found.position);
  }

  *[Symbol.iterator](): Generator<[string, number], void> {
    yield* this.#first;
    for (const text of this.#later.texts()) {
      const id = JSON.parse(text) as string;
      yield [id, this.get(id) as number];
    }
  }

  close(): void {
    this.#later.close();
    if (this.#table !== null) closeSync(this.#table);
  }

  #find(id: string): { position: number; digest: Buffer; offset?: number } {
    const entry = this.#entry;
    const hash = createHash('sha256').update(id, 'utf16le').digest();
    const digest = hash.subarray(0, DIGEST_BYTES);
    for (let index = hash.readUIntLE(DIGEST_BYTES, POSITION_BYTES); ; index++) {
      const position = index * entry.length;
      entry.fill(0);
      if (this.#table !== null) readSync(this.#table, entry, 0, entry.length, position);
      const offset = entry.readUIntLE(DIGEST_BYTES, OFFSET_BYTES) - 1;
      if (offset < 0) return { position, digest };
      if (digest.compare(entry, 0, DIGEST_BYTES) === 0) return { position, digest, offset };
    }
  }
}
