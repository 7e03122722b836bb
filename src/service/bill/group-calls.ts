/**
 * Reads and prices the model calls of one group. Those of a context are cached by day and model, and
 * new ones are added as they are applied, so a sum seldom reads a call. Concurrent requests with the
 * same filters share a scan of the headers, if it began after their barrier.
 */
import { decoded } from '../../base/codec.ts';
import { groupOf } from '../../base/constants.ts';
import { LruCache } from '../../base/lru-cache.ts';
import { TimeSlices } from '../../base/time-slices.ts';
import { DAY_MS } from '../../base/time.ts';
import {
  billedCalls,
  type BilledCalls,
  decodeConfig,
  decodeHeader,
  isMeasured,
  isRefused,
  isVisible,
  LATER_CALLS_MAX,
  type ContextConfig,
  type ContextHeader,
  type ModelCall,
  type Rows,
} from '../../contexts/index.ts';
import { GroupTerms, type ListedRows } from '../context-scan.ts';
import type { TimeRange } from '../queries.ts';
import type { Prices } from './prices.ts';
import { noCalls, type Sum } from './sums.ts';

const READ_IDS = 256;
/** Work between two turns of the event loop. */
const SLICE_MS = 3;
/** Cached runs, of about 260 bytes each. A context counts as one more. */
const RUNS_MAX = 150_000;
/** The search for a conversation's last call skips at most so many titles and summaries. */
const ASIDE_CALLS_MAX = 16;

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
  oldestMs: number;
  newestMs: number;
}

export interface ContextCalls {
  readonly runs: readonly Run[];
  /** The newest call that was to answer the conversation, and its model. */
  readonly last: ModelCall;
  readonly model: string;
}

interface Place {
  readonly group: number;
  readonly context: string;
}

/** A call that was just applied, and the header after it. */
export interface Report extends Place {
  readonly header: ContextHeader;
  readonly call: ModelCall;
}

/** The calls of a context with the keys from `from` to `end`. Sums share the runs: never change one. */
interface Cached {
  readonly createdAt: number;
  readonly incarnation: number | undefined;
  readonly from: number;
  end: number;
  readonly corrected: number | undefined;
  /** Of the settings, if a call of an early format got its model from them. */
  revision?: number;
  runs: readonly Run[];
}

interface Scan {
  /** Applied index of the group when the scan began. */
  readonly index: number;
  readonly runs: Promise<readonly Run[]>;
}

export interface GroupCallsOptions {
  readonly rows: ListedRows;
  readonly appliedIndex: (group: number) => number;
}

const ALL_TIME = { since: null, until: null };

export class GroupCalls {
  /** Of all sums of this node. */
  readonly slices = new TimeSlices(SLICE_MS);
  readonly #rows: ListedRows;
  readonly #appliedIndex: GroupCallsOptions['appliedIndex'];
  readonly #prices: Prices;
  /** Running scans, by group and filter. */
  readonly #scans = new Map<string, Scan>();
  readonly #cache = new LruCache<Cached>(RUNS_MAX, ({ runs }) => runs.length + 1);

  constructor({ rows, appliedIndex }: GroupCallsOptions, prices: Prices) {
    this.#rows = rows;
    this.#appliedIndex = appliedIndex;
    this.#prices = prices;
  }

  /** The calls as of `minIndex` or later. The runs of one context follow each other. */
  runs(group: number, filter: CallFilter, minIndex: number): Promise<readonly Run[]> {
    const key = `${group} ${JSON.stringify(filter)}`;
    const running = this.#scans.get(key);
    if (running !== undefined && running.index >= minIndex) return running.runs;
    const index = this.#appliedIndex(group);
    const runs = this.#scan(group, filter).finally(() => this.#scans.delete(key));
    this.#scans.set(key, { index, runs });
    return runs;
  }

  /** Does nothing unless all earlier calls of the context are cached. */
  add(report: Report): void {
    const { context, header, call } = report;
    const calls = this.#callsOf(report, header);
    const isFirst = calls.end - calls.first === 1;
    const cached = isFirst ? noneCached(header) : this.#cached(report, header, calls.end - 1);
    if (cached === undefined) return;
    if (lacksModel(call)) cached.revision = header.configRevision;
    if (!isRefused(call.usage))
      cached.runs = this.#withCall(cached.runs, report, calls.modelOf(call));
    cached.end = calls.end;
    this.#cache.keep(context, cached);
  }

  #withCall(runs: readonly Run[], { context, call }: Report, model: string): readonly Run[] {
    const own = runOf(context, model, call);
    const at = runs.findLastIndex((run) => run.day === own.day && run.model === model);
    const run = { ...(runs[at] ?? own) };
    addCall(run, call, this.#prices.nanosOf(model, call));
    return at === -1 ? runs.concat(run) : runs.with(at, run);
  }

  async #scan(group: number, filter: CallFilter): Promise<Run[]> {
    const found: Run[] = [];
    for await (const contexts of contextsOf(this.#rows, group, filter)) {
      for (const { context, header: row } of contexts) {
        while (this.slices.isOver) await this.slices.next();
        const header = this.#headerOf({ group, context }, row);
        if (header?.costKeys === undefined) continue;
        if ((header.callMarks?.reportedAt ?? Infinity) < (filter.since ?? 0)) continue;
        const cached = this.#cached({ group, context }, header, header.costKeys.end);
        const all = cached?.runs ?? (await this.#read({ group, context }, ALL_TIME));
        const runs = within(all, filter) ?? (await this.#read({ group, context }, filter));
        for (const run of runs) found.push(run);
      }
    }
    return found;
  }

  /** The calls of one context. Null if it has none. */
  async ofContext(place: Place): Promise<ContextCalls | null> {
    const header = this.#headerOf(place);
    if (header?.costKeys === undefined) return null;
    const calls = this.#callsOf(place, header);
    const last = newestOfChat(calls);
    if (last === undefined) return null;
    const model = calls.modelOf(last);
    const cached = this.#cached(place, header, header.costKeys.end);
    return { runs: cached?.runs ?? (await this.#read(place, ALL_TIME)), last, model };
  }

  /** Null if the context was purged. */
  configOf(group: number, context: string): ContextConfig | null {
    const row = this.#rows.get(group, 'config', context, '');
    return row === undefined ? null : decoded(decodeConfig(row));
  }

  #headerOf(
    { group, context }: Place,
    row = this.#rows.get(group, 'header', context, ''),
  ): ContextHeader | undefined {
    const header = row === undefined ? undefined : decoded(decodeHeader(row));
    return isVisible(header) ? header : undefined;
  }

  /** Undefined unless the cache has exactly the context's calls below the key `end`. */
  #cached(place: Place, header: ContextHeader, end: number): Cached | undefined {
    const cached = this.#cache.get(place.context);
    const isCurrent =
      cached?.end === end &&
      cached.from === header.costKeys?.from &&
      cached.createdAt === header.createdAt &&
      cached.incarnation === header.restored?.incarnation &&
      cached.corrected === header.callMarks?.corrected &&
      (cached.revision ?? header.configRevision) === header.configRevision;
    return isCurrent ? cached : undefined;
  }

  #callsOf({ group, context }: Place, header: ContextHeader): BilledCalls {
    const rows: Rows = {
      header: () => header,
      config: () => undefined,
      get: (table, id, key) => this.#rows.get(group, table, id, key),
    };
    return billedCalls(rows, context);
  }

  /** Caches the result for ALL_TIME. */
  async #read(place: Place, range: TimeRange): Promise<readonly Run[]> {
    // The header of the scan is older than the rows.
    const header = this.#headerOf(place);
    if (header === undefined) return [];
    const calls = this.#callsOf(place, header);
    const cached = noneCached(header);
    const own = new Map<string, Run>();
    let run: Run | undefined;
    // The newest first and in the turn of the header, because a late report moves them.
    for (let key = calls.end - 1; key >= calls.first; key--) {
      if (key < calls.end - LATER_CALLS_MAX && this.slices.isOver) await this.slices.next();
      const call = calls.at(key)?.call;
      // Erased meanwhile.
      if (call === undefined) return [];
      if (isRefused(call.usage) || !isWithin(call.stampMs, range)) continue;
      const model = calls.modelOf(call);
      if (lacksModel(call)) cached.revision = header.configRevision;
      const day = dayOf(call);
      if (run?.day !== day || run.model !== model) run = own.get(`${day} ${model}`);
      if (run === undefined) own.set(`${day} ${model}`, (run = runOf(place.context, model, call)));
      addCall(run, call, this.#prices.nanosOf(model, call));
    }
    cached.runs = [...own.values()];
    if (range === ALL_TIME) this.#cache.keep(place.context, cached);
    return cached.runs;
  }
}

/** A title or a summary does not hide the call before it. */
function newestOfChat(calls: BilledCalls): ModelCall | undefined {
  for (let key = calls.end - 1; key >= calls.end - ASIDE_CALLS_MAX; key--) {
    const call = calls.at(key)?.call;
    if (call !== undefined && call.usage.details?.billing?.isAside !== true) return call;
  }
  return calls.at(calls.end - 1)?.call;
}

/** A cache entry for this header, with no runs yet. */
function noneCached({ createdAt, costKeys, callMarks, restored }: ContextHeader): Cached {
  const { from = 0, end = 0 } = costKeys ?? {};
  const incarnation = restored?.incarnation;
  return { createdAt, incarnation, from, end, corrected: callMarks?.corrected, runs: [] };
}

function lacksModel({ usage, contextModel }: ModelCall): boolean {
  return !usage.details?.model && contextModel === undefined;
}

function dayOf({ stampMs }: ModelCall): number {
  return Math.floor(stampMs / DAY_MS);
}

/** The run to which a call belongs, still empty. */
function runOf(context: string, model: string, call: ModelCall): Run {
  const { stampMs } = call;
  return { context, day: dayOf(call), model, oldestMs: stampMs, newestMs: stampMs, ...noCalls() };
}

function addCall(run: Run, { usage, stampMs }: ModelCall, nanos: number | null): void {
  run.calls++;
  run.input += usage.inputTokens;
  run.cached += usage.cachedTokens;
  run.written += usage.details?.cacheWriteTokens ?? 0;
  run.output += usage.outputTokens;
  if (!isMeasured(usage)) run.unmeasured = (run.unmeasured ?? 0) + 1;
  else if (nanos === null) run.unpriced++;
  else run.nanos += nanos;
  run.oldestMs = Math.min(run.oldestMs, stampMs);
  run.newestMs = Math.max(run.newestMs, stampMs);
}

function isWithin(ms: number, { since, until }: TimeRange): boolean {
  return ms >= (since ?? 0) && ms < (until ?? Infinity);
}

/** Null if the range has only a part of a run. */
function within(runs: readonly Run[], range: TimeRange): readonly Run[] | null {
  const { since, until } = range;
  const met = runs.filter(
    (run) => run.newestMs >= (since ?? 0) && run.oldestMs < (until ?? Infinity),
  );
  const isWhole = (run: Run) => isWithin(run.oldestMs, range) && isWithin(run.newestMs, range);
  return met.every(isWhole) ? met : null;
}

/** Contexts of the group that match, some at a time. Purged and missing ones may be among them. */
async function* contextsOf(
  rows: ListedRows,
  group: number,
  { prefixes, ids, terms }: CallFilter,
): AsyncGenerator<readonly { readonly context: string; readonly header?: Uint8Array }[]> {
  const index = GroupTerms.read(rows, group, terms);
  if (index === null && terms.length > 0) return;
  const named = (some: readonly string[]) => some.map((context) => ({ context }));
  yield named(ids.filter((id) => groupOf(id) === group && index?.has(id) !== false));
  for (const prefix of prefixes) {
    for (let from: { after?: string } = {}; ;) {
      const range = { ...from, prefix, descending: false, limit: READ_IDS };
      const read =
        index === null ? await rows.contexts(group, range) : named(await index.contexts(range));
      yield read.filter(({ context }) => index?.hasOthers(context) !== false);
      const last = read[READ_IDS - 1];
      if (last === undefined) break;
      from = { after: last.context };
    }
  }
}
