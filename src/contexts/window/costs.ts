/** Stores reported model calls with their misses of the prompt cache, and lists them. */
import { countedBudget, sameUsage, type Usage } from '../records/budget.ts';
import { HOUR_CACHE, pricesOf } from './cache-cuts.ts';
import { missOf } from './cache-misses.ts';
import {
  CALL_ROW,
  CostRows,
  LATER_CALLS_MAX,
  MISS_CAUSES,
  NO_CALLS,
  SUMS_ROW,
} from '../records/model-calls.ts';
import type { CallCost, CostSum, ModelCall } from '../records/model-calls.ts';
import type { Outcome, Target } from '../records/outcome.ts';
import type { Rows, Write } from '../records/tables.ts';
import { Cuts, type WindowView } from '../records/window-history.ts';

/** Lifetime of the prompt cache under a policy without `cache`. */
const TTL_SECONDS_DEFAULT = 300;
const UNCUT = { stableSinceVersion: 0, isTruncated: false } as const;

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
  const madeMs = Math.min(stampMs, usage.details?.atMs ?? next?.call.stampMs ?? stampMs);
  const isCurrent = header.rules !== undefined;
  const markedSeconds = header.rules?.hasHourMarks ? HOUR_CACHE.ttlSeconds : TTL_SECONDS_DEFAULT;
  const call: ModelCall = {
    ...callOf(usage, view, madeMs),
    // The model of an imported answer never got this window, so its cuts explain no miss.
    ...(view.lastSeq < (header.imported?.seq ?? 0) ? UNCUT : {}),
    ...(isCurrent && !usage.details?.model ? { contextModel: view.settings.model } : {}),
    ttlSeconds: pricesOf(view.settings, header.rules)?.ttlSeconds ?? markedSeconds,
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
  const { reportedAt = 0, archivedKey = 0 } = header.callMarks ?? {};
  const callMarks = {
    reportedAt: Math.max(reportedAt, stampMs),
    archivedKey: Math.min(archivedKey, key),
  };
  const hasMarks = isCurrent || header.callMarks !== undefined;
  return {
    ...outcome,
    call,
    writes: [...outcome.writes, ...writes, write(stored.sumsKey, SUMS_ROW.encode(sums))],
    header: { ...(outcome.header ?? header), costKeys, ...(hasMarks ? { callMarks } : {}) },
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
    if (isSameCall(cost.call.usage, usage)) return null;
    if (cost.call.usage.version > usage.version) later.unshift(cost);
    else previous ??= cost.call;
    if (cost.call.usage.version < usage.version) break;
  }
  return later.length > LATER_CALLS_MAX ? null : { previous, later };
}

/** A report without a model or a time may repeat one that has it. */
function isSameCall(a: Usage, b: Usage): boolean {
  const agree = (field: 'model' | 'atMs'): boolean => {
    const [one, other] = [a.details?.[field], b.details?.[field]];
    return !one || !other || one === other;
  };
  return sameUsage(a, b) && agree('model') && agree('atMs');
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
  const [total = NO_CALLS, ...byCause] = stored.sums();
  return { calls, next, total, byCause };
}
