/**
 * Deletes garbage: compacted log entries, and all rows of dead slots. What is garbage is durable before it is listed
 * here, and open lists it again after a crash. Small steps keep writes fast and level 0 short.
 */
import type { GroupId } from '../../raft/types.ts';
import type { Database } from './database.ts';
import type { DurableWriter, RowSink } from './durable-writer.ts';
import { contextRange, logKey, slotKey, Space, TABLES, tableRange } from './disk-format.ts';

/** Rows that one step deletes. */
export const STEP_ROWS = 512;
const STEP_MS = 20;
/** LevelDB slows down all writes at 8 files in level 0. */
const LEVEL0_FILES_MAX = 6;
const STEP_ROW_BYTES = 64;

interface LogRange {
  readonly group: GroupId;
  readonly slot: number;
  from: number;
  readonly to: number;
}

interface DeadSlot {
  readonly group: GroupId;
  readonly slot: number;
  readonly space: typeof Space.log | typeof Space.state;
}

export class GarbageCollector {
  private readonly db: Database;
  private readonly writer: DurableWriter;
  private readonly isLive: (group: GroupId, slot: number) => boolean;
  private readonly logRanges: LogRange[] = [];
  private readonly deadSlots: DeadSlot[] = [];
  private timer: NodeJS.Timeout | null = null;
  private running: Promise<void> = Promise.resolve();
  private isClosed = false;

  /** `isLive` is checked before each step: a deleted live slot could not be recovered. */
  constructor(db: Database, writer: DurableWriter, isLive: (group: GroupId, slot: number) => boolean) {
    this.db = db;
    this.isLive = isLive;
    this.writer = writer;
  }

  /** Log entries [from, to) of a live slot, below the log's first index. */
  addLog(group: GroupId, slot: number, from: number, to: number): void {
    if (from >= to) return;
    this.logRanges.push({ group, slot, from, to });
    this.schedule();
  }

  /** Every row of a slot that is dead for good. */
  addSlot(group: GroupId, slot: number): void {
    this.deadSlots.push({ group, slot, space: Space.log }, { group, slot, space: Space.state });
    this.schedule();
  }

  /** Adds up to `rowsMax` deletions of log entries to a batch. */
  deleteLog(sink: RowSink, rowsMax: number): void {
    let rows = 0;
    for (let range = this.logRanges[0]; range !== undefined; range = this.logRanges[0]) {
      for (; range.from < range.to && rows < rowsMax; rows++) sink.del(logKey(range.group, range.slot, range.from++));
      if (range.from < range.to) return;
      this.logRanges.shift();
    }
  }

  /** True while the group has garbage that no batch deletes yet. */
  has(group: GroupId): boolean {
    return this.logRanges.some((range) => range.group === group) || this.deadSlots.some((slot) => slot.group === group);
  }

  async close(): Promise<void> {
    this.isClosed = true;
    if (this.timer !== null) clearTimeout(this.timer);
    await this.running;
  }

  private schedule(): void {
    if (this.timer !== null || this.isClosed) return;
    this.timer = setTimeout(() => {
      this.running = this.step().then(
        () => {
          this.timer = null;
          if (this.logRanges.length + this.deadSlots.length > 0) this.schedule();
        },
        // The writer reports its own failure; the next open finds the rest. Anything else is a bug.
        (error: unknown) => {
          if (this.writer.failure === null) throw error;
        },
      );
    }, STEP_MS);
    this.timer.unref();
  }

  private async step(): Promise<void> {
    if (this.db.levels.level0Files >= LEVEL0_FILES_MAX) return;
    if (this.logRanges.length > 0) return this.writer.runBulk(STEP_ROWS * STEP_ROW_BYTES, (sink) => this.deleteLog(sink, STEP_ROWS));
    const dead = this.deadSlots[0];
    if (dead === undefined) return;
    if (this.isLive(dead.group, dead.slot)) throw new Error(`slot ${dead.slot} of group ${dead.group} is live and was listed as garbage`);
    const range = { gte: slotKey(dead.space, dead.group, dead.slot), lt: slotKey(dead.space, dead.group, dead.slot + 1), limit: STEP_ROWS };
    // Unreadable garbage stays until a later open: it is harmless.
    const keys = await this.db.keys(range).all().catch(() => []);
    if (keys.length === 0) this.deadSlots.shift();
    else await this.writer.runBulk(keys.length * STEP_ROW_BYTES, (sink) => keys.forEach((key) => sink.del(key)));
  }
}

/** Contexts whose deleted rows must leave the files of a group's live slot. Slot 0: the group has none here. */
export interface Purge {
  readonly group: GroupId;
  readonly slot: number;
  readonly contexts: readonly string[];
}

interface KeyRange {
  readonly gte: Uint8Array;
  readonly lt: Uint8Array;
}

/** Closer ranges share a compaction: each one flushes the memtable, and may rewrite ten tables of a level around its range. */
const GAP_BYTES_MAX = 40 * 1024 * 1024;

/**
 * Removes the deleted rows of the contexts, of their groups' logs and of dead slots from LevelDB's files.
 * A deletion only hides the row until a compaction merges both, which may never happen in a quiet range.
 *
 * CompactRange merges down to the deepest level that has the range, but rewrites no file that already lies there. A flush
 * can put a row beside its deletion into such a file. New deletions at the bounds, written after the flush, force its rewrite.
 */
export async function compactDeletedRows(db: Database, writer: DurableWriter, purges: readonly Purge[]): Promise<void> {
  const ranges = purges.flatMap(rangesOf).sort((a, b) => Buffer.compare(a.gte, b.gte));
  // The batch in flight may have the last deletions.
  await writer.run(() => undefined);
  await db.flush();
  // No row has a bound for its key, so these delete nothing.
  await writer.run((sink) => ranges.forEach(({ gte, lt }) => [gte, lt].forEach((key) => sink.del(key))));
  const spans = await joinClose(db, ranges);
  // LevelDB's own compactions can move a row below the level at which the first pass ends. Otherwise the second finds only new writes.
  for (const { gte, lt } of [...spans, ...spans]) await db.compactRange(gte, lt);
  await db.flush();
}

function rangesOf({ group, slot, contexts }: Purge): KeyRange[] {
  const sorted = contexts.toSorted((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  return [
    { gte: slotKey(Space.log, group, 0), lt: slotKey(Space.log, group + 1, 0) },
    { gte: slotKey(Space.state, group, 0), lt: slotKey(Space.state, group, slot) },
    // The indexes are ordered by terms and by marks, and those of the contexts are not known any more.
    ...TABLES.map((table) => (table === 'metadata' || table === 'mark' ? tableRange(group, slot, table) : contextRange(group, slot, table, sorted[0] ?? '', sorted.at(-1)))),
    // After a restart, a new replica can get a lower slot than a deleted one had.
    { gte: slotKey(Space.state, group, slot + 1), lt: slotKey(Space.state, group + 1, 0) },
  ];
}

/** `ranges` are sorted and disjoint. */
async function joinClose(db: Database, ranges: readonly KeyRange[]): Promise<KeyRange[]> {
  const spans: { gte: Uint8Array; lt: Uint8Array }[] = [];
  for (const { gte, lt } of ranges) {
    const last = spans.at(-1);
    if (last !== undefined && (await db.approximateSize(last.lt, gte)) < GAP_BYTES_MAX) last.lt = lt;
    else spans.push({ gte, lt });
  }
  return spans;
}
