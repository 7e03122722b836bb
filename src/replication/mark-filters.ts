/**
 * Bloom filters over the marks of each group. A search asks many groups for a mark that at most one
 * has, and negative lookups make LevelDB compact its files.
 *
 * Invariant: a filter has every stored mark of its group, because apply reads through it. Writes are
 * added from before the scan that builds it. Deleted marks stay until the next scan.
 */
import { crc32 } from 'node:zlib';
import type { GroupId } from '../../raft/types.ts';
import type { RowKey } from '../contexts/index.ts';
import type { Storage } from '../storage/index.ts';

const PAGE_KEYS = 500;
/** With three bits each, a full filter lets about one in a hundred missing marks pass. */
const MARKS_PER_WORD = 2;
const WORDS_MIN = 256;

class BloomFilter {
  readonly #words: Uint32Array;
  #count = 0;

  /** It has room for as many again. */
  constructor(hashes: readonly number[]) {
    const words = Math.ceil((2 * hashes.length) / MARKS_PER_WORD);
    this.#words = new Uint32Array(Math.max(WORDS_MIN, words));
    for (const hash of hashes) this.add(hash);
  }

  get isFull(): boolean {
    return this.#count > this.#words.length * MARKS_PER_WORD;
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

interface GroupFilter {
  /** Null until the first scan has ended. */
  current: BloomFilter | null;
  /** Hashes for the next filter; null unless a scan is queued or running. */
  next: number[] | null;
}

export class MarkFilters {
  readonly #storage: Pick<Storage, 'keys'>;
  readonly #groups = new Map<GroupId, GroupFilter>();
  /** One scan at a time, so that they leave LevelDB's threads to writes. At most one for each group waits. */
  #scans: Promise<void> = Promise.resolve();

  constructor(storage: Pick<Storage, 'keys'>) {
    this.#storage = storage;
  }

  /** True only if the group has no such row. The first call for a group begins its scan. */
  lacks(group: GroupId, mark: RowKey): boolean {
    const filter = this.#groups.get(group);
    if (filter !== undefined) return filter.current?.lacks(hashOf(mark)) ?? false;
    const created: GroupFilter = { current: null, next: null };
    this.#groups.set(group, created);
    this.#rebuild(group, created);
    return false;
  }

  /** Call it once storage has the row. */
  add(group: GroupId, mark: RowKey): void {
    const filter = this.#groups.get(group);
    if (filter === undefined) return;
    const hash = hashOf(mark);
    filter.current?.add(hash);
    if (filter.next !== null) filter.next.push(hash);
    else if (filter.current?.isFull === true) this.#rebuild(group, filter);
  }

  /** The group's rows were replaced or removed. */
  forget(group: GroupId): void {
    this.#groups.delete(group);
  }

  #rebuild(group: GroupId, filter: GroupFilter): void {
    const hashes: number[] = [];
    filter.next = hashes;
    this.#scans = this.#scans.then(async () => {
      // After a failure, lookups go to the disk, and report what is wrong with it.
      const isWhole = await this.#scan(group, filter, hashes).catch(() => false);
      filter.current = isWhole ? new BloomFilter(hashes) : null;
      filter.next = null;
    });
  }

  /** False if the filter was forgotten meanwhile. */
  async #scan(group: GroupId, filter: GroupFilter, hashes: number[]): Promise<boolean> {
    let after: RowKey | null = null;
    while (this.#groups.get(group) === filter) {
      const range = { after, limit: PAGE_KEYS };
      const marks: readonly RowKey[] = await this.#storage.keys(group, 'mark', '', range);
      for (const mark of marks) hashes.push(hashOf(mark));
      if (marks.length < PAGE_KEYS) return true;
      after = marks.at(-1) ?? null;
    }
    return false;
  }
}

/** Over UTF-8, as keys are stored. */
function hashOf(mark: RowKey): number {
  return crc32(String(mark));
}
