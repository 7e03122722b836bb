/**
 * Durable log of one group, as Raft reads it: bounds, terms and sizes in memory, entries in LevelDB. Reflects completed writes
 * only. Raft keeps new entries until they are applied (raft/log.ts); only members that lag make it read older ones here.
 */
import { entryBytes } from '../../raft/log.ts';
import type { ConfState, Entry, GroupId, HardState, LogReader } from '../../raft/types.ts';
import { readSync } from './database.ts';
import type { Database } from './database.ts';
import { DamageError, entryTerm, logKey, readEntry } from './disk-format.ts';
import type { GroupRecord } from './disk-format.ts';
import { firstWhere } from '../base/binary-search.ts';

export class GroupLog implements LogReader {
  private readonly group: GroupId;
  private readonly db: Database;
  private readonly onDamage: (group: GroupId, reason: string) => void;
  private record: GroupRecord;
  private terms: TermRuns;
  private sizes = new EntrySizes();

  constructor(group: GroupId, record: GroupRecord, ports: { db: Database; onDamage: (group: GroupId, reason: string) => void }) {
    this.group = group;
    this.record = record;
    this.db = ports.db;
    this.onDamage = ports.onDamage;
    this.terms = new TermRuns(record.startIndex, record.startTerm);
  }

  get hardState(): HardState {
    return { term: this.record.term, vote: this.record.vote, commit: this.record.commit };
  }

  get conf(): ConfState {
    return this.record.conf;
  }

  get appliedIndex(): number {
    return this.record.appliedIndex;
  }

  firstIndex(): number {
    return this.record.startIndex + 1;
  }

  lastIndex(): number {
    return this.record.lastIndex;
  }

  term(index: number): number {
    if (index < this.record.startIndex || index > this.record.lastIndex) return -1;
    return this.terms.at(index);
  }

  entries(from: number, to: number, bytesMax: number): Entry[] {
    if (from >= to || from < this.firstIndex() || to > this.record.lastIndex + 1) {
      throw new RangeError(`entries [${from}, ${to}) of group ${this.group} are outside [${this.firstIndex()}, ${this.record.lastIndex + 1})`);
    }
    const entries: Entry[] = [];
    let bytes = 0;
    for (let index = from; index < to; index++) {
      const entry = this.load(index);
      bytes += entryBytes(entry);
      if (bytes > bytesMax && entries.length > 0) break;
      entries.push(entry);
    }
    return entries;
  }

  bytes(): number {
    return this.sizes.total();
  }

  /** The smallest first index that leaves at most `bytes`. */
  firstIndexKeeping(bytes: number): number {
    return this.firstIndex() + this.sizes.dropToKeep(bytes);
  }

  /**
   * A completed write: `entries` replaced the tail from their first index on, and the log was compacted to
   * record.startIndex, or restarted there by a snapshot.
   */
  advance(record: GroupRecord, entries: readonly Entry[], restarted: boolean): void {
    if (restarted) {
      this.terms = new TermRuns(record.startIndex, record.startTerm);
      this.sizes = new EntrySizes();
      this.record = { ...record, lastIndex: record.startIndex };
    }
    const first = entries[0];
    if (first !== undefined) {
      this.truncate(first.index);
      for (const entry of entries) this.append(entry.index, entry.term, entryBytes(entry));
    }
    const dropped = record.startIndex - this.record.startIndex;
    if (dropped > 0) {
      this.terms.dropBefore(record.startIndex);
      this.sizes.dropFront(dropped);
    }
    this.record = record;
  }

  /** Adds an entry to the index: by `advance`, and by the verification at open. */
  append(index: number, term: number, bytes: number): void {
    this.terms.append(index, term);
    this.sizes.append(bytes);
  }

  private truncate(from: number): void {
    if (from > this.record.lastIndex) return;
    this.terms.truncate(from);
    this.sizes.keep(from - this.firstIndex());
  }

  private load(index: number): Entry {
    const key = logKey(this.group, this.record.slot, index);
    const value = readSync(this.db, key);
    const term = value === undefined || value === null ? -1 : entryTerm(key, value);
    if (value === undefined || value === null || term !== this.terms.at(index)) {
      const reason = `log entry ${index} of group ${this.group} is ${value === undefined ? 'missing' : 'damaged'}`;
      this.onDamage(this.group, reason);
      throw new DamageError(this.group, reason);
    }
    return readEntry(index, value);
  }
}

/** Terms of a log, run-length encoded: a term changes with an election. */
class TermRuns {
  private starts: number[];
  private terms: number[];

  constructor(startIndex: number, startTerm: number) {
    this.starts = [startIndex];
    this.terms = [startTerm];
  }

  append(index: number, term: number): void {
    if (term === this.terms[this.terms.length - 1]) return;
    this.starts.push(index);
    this.terms.push(term);
  }

  /** `index` lies within the log. */
  at(index: number): number {
    let run = this.starts.length - 1;
    while (run > 0 && (this.starts[run] ?? 0) > index) run--;
    return this.terms[run] ?? -1;
  }

  truncate(from: number): void {
    while (this.starts.length > 1 && (this.starts[this.starts.length - 1] ?? 0) >= from) {
      this.starts.pop();
      this.terms.pop();
    }
  }

  dropBefore(startIndex: number): void {
    let runs = 0;
    while (runs + 1 < this.starts.length && (this.starts[runs + 1] ?? 0) <= startIndex) runs++;
    this.starts.splice(0, runs);
    this.terms.splice(0, runs);
    this.starts[0] = startIndex;
  }
}

/** Entry sizes as running sums, found by binary search. */
class EntrySizes {
  /** ends[head + i]: running sum after i entries. */
  private ends = [0];
  private head = 0;

  total(): number {
    return this.bytesAfter(0);
  }

  append(bytes: number): void {
    this.ends.push((this.ends.at(-1) ?? 0) + bytes);
  }

  keep(count: number): void {
    this.ends.length = this.head + count + 1;
  }

  dropFront(count: number): void {
    this.head += count;
    // A full log drops entries with every write, which must not copy the rest each time.
    if (this.head * 2 > this.ends.length) [this.ends, this.head] = [this.ends.slice(this.head), 0];
  }

  /** Number of entries to drop from the front so that at most `bytes` remain. */
  dropToKeep(bytes: number): number {
    return firstWhere(0, this.ends.length - this.head - 1, (dropped) => this.bytesAfter(dropped) <= bytes);
  }

  private bytesAfter(count: number): number {
    return (this.ends.at(-1) ?? 0) - (this.ends[this.head + count] ?? 0);
  }
}
