/**
 * The table `cost`: reported model calls in the order of their versions, and their sums.
 *
 * The header has the range of the keys, so no lookup asks for a missing row. The first row has the
 * sums. `clear` empties the range, and the erasure deletes the rows below it.
 */
import { firstWhere } from '../../base/binary-search.ts';
import { countedBudget, sameUsage, type Usage } from '../records/budget.ts';
import { pricesOf } from './cache-cuts.ts';
import { MISS, MISS_CAUSES, missOf, MODEL_CALL, type ModelCall } from './cache-misses.ts';
import { list, record, row, UINT, type ValueOf } from '../../base/codec.ts';
import type { Outcome, Target } from '../records/outcome.ts';
import type { Rows, Write } from '../records/tables.ts';
import { Cuts, type WindowView } from '../records/window-history.ts';

const CALL_COST = record({ call: MODEL_CALL, miss: MISS });
export interface CallCost extends ValueOf<typeof CALL_COST> {}
const CALL_ROW = row(CALL_COST);

const SUM = record({ calls: UINT, input: UINT, cached: UINT, output: UINT, extra: UINT });
export interface CostSum extends ValueOf<typeof SUM> {}
/** The sum of all calls, then one for each of MISS_CAUSES. */
const SUMS_ROW = row(list(SUM));
const ZERO: CostSum = { calls: 0, input: 0, cached: 0, output: 0, extra: 0 };
const NO_SUMS = [ZERO, ...MISS_CAUSES.map(() => ZERO)];

/** Rows that a late report moves. One that comes after more later calls is not stored. */
export const LATER_CALLS_MAX = 256;
/** Lifetime of the prompt cache under a policy without `cache`. */
const TTL_SECONDS_DEFAULT = 300;

class CostRows {
  readonly sumsKey: number;
  /** Keys of the calls, without `end`. */
  readonly first: number;
  readonly end: number;
  readonly #get: (key: number) => Uint8Array;

  constructor(rows: Rows, context: string) {
    const { from = 0, end = 0 } = rows.header(context)?.costKeys ?? {};
    this.sumsKey = from;
    this.first = from + 1;
    this.end = Math.max(end, this.first);
    this.#get = (key) => rows.get('cost', context, key) ?? new Uint8Array();
  }

  at(key: number): CallCost | null {
    return key < this.first || key >= this.end ? null : CALL_ROW.decode(this.#get(key));
  }

  sums(): readonly CostSum[] {
    return (this.first < this.end ? SUMS_ROW.decode(this.#get(this.sumsKey)) : null) ?? NO_SUMS;
  }

  /** Key of the first call with at least this version. */
  keyOf(version: number): number {
    const isReached = (key: number): boolean => (this.at(key)?.call.usage.version ?? 0) >= version;
    return firstWhere(this.first, this.end, isReached);
  }
}

/** Adds the rows of a call to the outcome of its report. `view`: the window that was sent. */
export function withCall(
  outcome: Outcome,
  { rows, context, header, stampMs }: Target,
  { usage, view }: { readonly usage: Usage; readonly view: WindowView },
): Outcome {
  const stored = new CostRows(rows, context);
  const place = usage.version < header.clearedVersion ? null : placeOf(stored, usage);
  if (place === null) return outcome;
  const [next, ...rest] = place.later;
  // A call that is reported late was still made before the next one.
  const call = {
    ...callOf(usage, view, Math.min(stampMs, next?.call.stampMs ?? stampMs)),
    ttlSeconds: pricesOf(view.settings, header.rules)?.ttlSeconds ?? TTL_SECONDS_DEFAULT,
  };
  const cuts = new Cuts(rows, context);
  const changed = [{ call, miss: missOf(cuts, place.previous, call) }];
  let sums = stored.sums();
  if (next !== undefined) {
    sums = addToSums(sums, next, -1);
    changed.push({ call: next.call, miss: missOf(cuts, call, next.call) });
  }
  for (const cost of changed) sums = addToSums(sums, cost, 1);
  const write = (key: number, value: Uint8Array): Write => ({ table: 'cost', context, key, value });
  const key = stored.end - place.later.length;
  const writes = [...changed, ...rest].map((cost, i) => write(key + i, CALL_ROW.encode(cost)));
  const costKeys = { from: stored.sumsKey, end: stored.end + 1 };
  return {
    ...outcome,
    writes: [...outcome.writes, ...writes, write(stored.sumsKey, SUMS_ROW.encode(sums))],
    header: { ...(outcome.header ?? header), costKeys },
  };
}

/** The calls around a report; null if it is stored already, or too late. */
function placeOf(
  stored: CostRows,
  usage: Usage,
): { previous: ModelCall | undefined; later: CallCost[] } | null {
  const later: CallCost[] = [];
  let previous: ModelCall | undefined;
  for (let back = 0; back <= LATER_CALLS_MAX; back++) {
    const cost = stored.at(stored.end - 1 - back);
    if (cost === null) break;
    if (sameUsage(cost.call.usage, usage)) return null;
    if (cost.call.usage.version > usage.version) later.unshift(cost);
    else previous ??= cost.call;
    if (cost.call.usage.version < usage.version) break;
  }
  return later.length > LATER_CALLS_MAX ? null : { previous, later };
}

function callOf(usage: Usage, view: WindowView, stampMs: number): Omit<ModelCall, 'ttlSeconds'> {
  const { window, settings, lastSeq } = view;
  return {
    usage,
    stampMs,
    lastSeq,
    countedTokens: window.tokens,
    stableSinceVersion: window.stableSinceVersion,
    isTruncated: window.tokens > countedBudget(settings.tokenBudget, settings),
    calibration: settings.calibration,
  };
}

function addToSums(sums: readonly CostSum[], { call, miss }: CallCost, sign: 1 | -1): CostSum[] {
  const add = (sum: number, value: number): number =>
    Math.max(0, Math.min(sum + sign * value, Number.MAX_SAFE_INTEGER));
  return sums.map((sum, i) => {
    if (i > 0 && MISS_CAUSES[i - 1] !== miss.cause) return sum;
    return {
      calls: add(sum.calls, 1),
      input: add(sum.input, call.usage.inputTokens),
      cached: add(sum.cached, call.usage.cachedTokens),
      output: add(sum.output, call.usage.outputTokens),
      extra: add(sum.extra, miss.extraTokens),
    };
  });
}

/** A position among the calls. Unlike a key, it stays valid after a late report. */
export interface CostPosition {
  readonly version: number;
  /** Calls of that version before it. */
  readonly skip: number;
}

export interface CostsQuery extends CostPosition {
  readonly limit: number;
}

interface CostsPage {
  readonly calls: readonly CallCost[];
  readonly next: CostPosition | null;
  readonly total: CostSum;
  /** In the order of MISS_CAUSES. */
  readonly byCause: readonly CostSum[];
}

export function listCosts(rows: Rows, context: string, query: CostsQuery): CostsPage {
  const stored = new CostRows(rows, context);
  const from = stored.keyOf(query.version) + query.skip;
  const end = from + query.limit;
  const calls = Array.from({ length: query.limit }, (_, i) => stored.at(from + i) ?? []).flat();
  const version = stored.at(end)?.call.usage.version;
  const next = version === undefined ? null : { version, skip: end - stored.keyOf(version) };
  const [total = ZERO, ...byCause] = stored.sums();
  return { calls, next, total, byCause };
}
