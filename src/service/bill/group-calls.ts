/**
 * Reads and prices the model calls of one group. Requests with the same filters share a read that
 * began after their barrier, so several groupings cost little more than one.
 */
import { setImmediate } from 'node:timers/promises';
import { groupOf } from '../../base/constants.ts';
import { LruCache } from '../../base/lru-cache.ts';
import { DAY_MS } from '../../base/time.ts';
import {
  CostRows,
  decodeConfig,
  decodeHeader,
  isVisible,
  LATER_CALLS_MAX,
  type ContextConfig,
  type Rows,
} from '../../contexts/index.ts';
import { decoded, GroupTerms, type ListedRows } from '../context-scan.ts';
import type { TimeRange } from '../queries.ts';
import type { Prices } from './prices.ts';
import { noCalls, type Sum } from './sums.ts';

const READ_IDS = 256;
/** Work between two turns of the event loop. */
const SLICE_MS = 3;
/** Cached runs, of about 150 bytes each. */
const RUNS_MAX = 150_000;

/** Prefixes, ids and terms are in their stored forms. No context is in two prefixes or ids. */
export interface CallFilter extends TimeRange {
  readonly prefixes: readonly string[];
  readonly ids: readonly string[];
  readonly terms: readonly string[];
}

/** The calls of a context with one day and one model. */
export interface Run extends Sum {
  readonly context: string;
  /** Days since the epoch. */
  readonly day: number;
  /** '': unknown. */
  readonly model: string;
  newestMs: number;
}

interface Read {
  /** Applied index of the group when the read began. */
  readonly index: number;
  readonly runs: Promise<readonly Run[]>;
  size: number;
}

export interface GroupCallsOptions {
  readonly rows: ListedRows;
  readonly appliedIndex: (group: number) => number;
}

export class GroupCalls {
  readonly #options: GroupCallsOptions;
  readonly #prices: Prices;
  readonly #reads = new LruCache<Read>(RUNS_MAX, ({ size }) => size);
  #sliceEnd = 0;
  #turn: Promise<void> | null = null;

  constructor(options: GroupCallsOptions, prices: Prices) {
    this.#options = options;
    this.#prices = prices;
  }

  /** The calls as of `minIndex` or later. `filterKey` is equal for equal filters. */
  async runs(group: number, query: { filter: CallFilter; filterKey: string; minIndex: number }) {
    const key = `${group} ${query.filterKey}`;
    const known = this.#reads.get(key);
    if (known !== undefined && known.index >= query.minIndex) return known.runs;
    const index = this.#options.appliedIndex(group);
    const read = { index, runs: this.#readGroup(group, query.filter), size: 4 };
    this.#reads.keep(key, read);
    try {
      const runs = await read.runs;
      read.size += runs.length;
      if (this.#reads.get(key) === read) this.#reads.keep(key, read);
      return runs;
    } catch (error) {
      this.#reads.delete(key);
      throw error;
    }
  }

  /** Null if the context was purged. */
  configOf(group: number, context: string): ContextConfig | null {
    const row = this.#options.rows.get(group, 'config', context, '');
    return row === undefined ? null : decoded(decodeConfig(row));
  }

  /** All sums of this node share one slice of each turn. */
  get isSliceOver(): boolean {
    return performance.now() > this.#sliceEnd;
  }

  nextSlice(): Promise<void> {
    return (this.#turn ??= setImmediate().then(() => {
      this.#turn = null;
      this.#sliceEnd = performance.now() + SLICE_MS;
    }));
  }

  async #readGroup(group: number, filter: CallFilter): Promise<Run[]> {
    const runs: Run[] = [];
    for await (const contexts of contextsOf(this.#options.rows, group, filter)) {
      for (const context of contexts) {
        while (this.isSliceOver) await this.nextSlice();
        await this.#readContext({ group, context }, filter, runs);
      }
    }
    return runs;
  }

  async #readContext(
    { group, context }: { group: number; context: string },
    { since, until }: TimeRange,
    runs: Run[],
  ): Promise<void> {
    const stored = this.#options.rows;
    // The header of the scan is older than the rows.
    const row = stored.get(group, 'header', context, '');
    const header = row === undefined ? undefined : decoded(decodeHeader(row));
    if (!isVisible(header) || (header.callMarks?.reportedAt ?? Infinity) < (since ?? 0)) return;
    const rows: Rows = {
      header: () => header,
      config: () => undefined,
      get: (table, id, key) => stored.get(group, table, id, key),
    };
    const calls = new CostRows(rows, context);
    let present: string | undefined;
    const own = new Map<string, Run>();
    let run: Run | undefined;
    // The newest first and in the turn of the header, because a late report moves them.
    for (let key = calls.end - 1; key >= calls.first; key--) {
      if (key < calls.end - LATER_CALLS_MAX && this.isSliceOver) await this.nextSlice();
      const call = calls.at(key)?.call;
      // Erased meanwhile.
      if (call === undefined) return;
      const { stampMs, usage } = call;
      if (stampMs < (since ?? 0) || stampMs >= (until ?? Infinity)) continue;
      const model = calls.modelOf(call) || (present ??= this.configOf(group, context)?.model ?? '');
      const day = Math.floor(stampMs / DAY_MS);
      if (run?.day !== day || run.model !== model) run = own.get(`${day} ${model}`);
      if (run === undefined) {
        runs.push((run = { context, day, model, newestMs: 0, ...noCalls() }));
        own.set(`${day} ${model}`, run);
      }
      const nanos = this.#prices.nanosOf(model, call);
      run.calls++;
      run.input += usage.inputTokens;
      run.cached += usage.cachedTokens;
      run.written += usage.details?.cacheWriteTokens ?? 0;
      run.output += usage.outputTokens;
      run.nanos += nanos ?? 0;
      run.unpriced += nanos === null ? 1 : 0;
      run.newestMs = Math.max(run.newestMs, stampMs);
    }
  }
}

/** Ids of the group that match, some at a time. Purged and missing contexts may be among them. */
async function* contextsOf(rows: ListedRows, group: number, filter: CallFilter) {
  const { prefixes, ids, terms } = filter;
  const index = GroupTerms.read(rows, group, terms);
  if (index === null && terms.length > 0) return;
  yield ids.filter((id) => groupOf(id) === group && index?.has(id) !== false);
  for (const prefix of prefixes) {
    for (let from: { after?: string } = {}; ;) {
      const range = { ...from, prefix, descending: false, limit: READ_IDS };
      const read =
        index === null
          ? (await rows.contexts(group, range)).map(({ context }) => context)
          : await index.contexts(range);
      yield read.filter((id) => index?.hasOthers(id) !== false);
      const last = read[READ_IDS - 1];
      if (last === undefined) break;
      from = { after: last };
    }
  }
}
