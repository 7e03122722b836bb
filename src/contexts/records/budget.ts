/**
 * Token budget of a window: what it costs at the provider, when compaction is due, and the size it is cut to. The few
 * operations on ratios are those of IEEE 754, so every replica computes the same.
 */
import { BOOL, DOUBLE, list, nullable, oneOf, record, STRING, UINT, UINT_OR_NONE, withOptional } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import { KIND_UNITS_MAX } from './message.ts';
import { SUMMARY_SETTINGS } from './summary.ts';

export interface Cost {
  /** Provider tokens for each counted one, in 1/CALIBRATION_ONE. */
  readonly calibration: number;
  readonly fixedTokens: number;
}

export const CALIBRATION_ONE = 1024;
const CALIBRATION_MIN = 512;
/** Open models need up to six times our count in Bengali or Tamil. The rest is fixed part. */
export const CALIBRATION_MAX = 8192;
/** The limit while too few reports agree, and before FLOOR_FORMAT. */
export const CALIBRATION_UNPROVEN_MAX = 2048;
/** The cost before anything was reported. */
export const AS_COUNTED: Cost = { calibration: CALIBRATION_ONE, fixedTokens: 0 };

/** Provider tokens of a window of `tokens` counted tokens. */
export function usedTokens(tokens: number, { calibration, fixedTokens }: Cost): number {
  return fixedTokens + Math.ceil((tokens * calibration) / CALIBRATION_ONE);
}

/** Counted tokens that a budget has room for. The fixed part takes half of it at most, so that messages get the rest. */
export function countedBudget(budget: number, { calibration, fixedTokens }: Cost): number {
  return (Math.max(budget - fixedTokens, budget / 2) * CALIBRATION_ONE) / calibration;
}

/** Tokens that a provider charged for the window of `version`. */
const BASE_USAGE = record({
  version: UINT,
  /** Cached tokens and tool definitions are part of them. */
  inputTokens: UINT,
  outputTokens: UINT,
  cachedTokens: UINT,
  /** 0 where the client does not say. */
  toolTokens: UINT,
});
/** Needs FLOOR_FORMAT. */
const CALL_DETAILS = record({
  /** False: a bill only. */
  calibrate: BOOL,
  /** Further calls of one answer, from 1. */
  step: UINT,
  /** '' where the client does not say. */
  model: STRING,
  cacheWriteTokens: UINT,
  /** The provider refused the window as too long: a size only, no bill. */
  refused: BOOL,
});
/** One pass of a model over a prompt, with its counts by the names of genai-prices. `model`: '' for that of the call. */
export const PASS = record({ model: STRING, units: list(record({ name: STRING, count: DOUBLE })) });
export interface Pass extends ValueOf<typeof PASS> {}
/** The end of a call that a node made. Needs CALL_FORMAT. */
const BASE_RESULT = record({
  status: oneOf('completed', 'stopped', 'failed', 'lost'),
  /** The upstream did not take the call. It cost nothing, and is in no sum. */
  isRefused: BOOL,
  /** `status`: of the upstream's answer, 0 if none came. `code`: '' if it named none. */
  error: nullable(record({ status: UINT, code: STRING })),
  /** -1: not measured. */
  firstTokenMs: UINT_OR_NONE,
  durationMs: UINT_OR_NONE,
});
/** `chargedNanos`: billionths of a dollar, if the upstream said what it charged. */
const CHARGED_RESULT = withOptional(BASE_RESULT, 'chargedNanos', UINT);
/** `counted`: the store's own count of a call without final usage, for daily limits. Needs POSITION_FORMAT. */
const CALL_RESULT = withOptional(CHARGED_RESULT, 'counted', record({ inputTokens: UINT, outputTokens: UINT }), 1);
export interface CallResult extends ValueOf<typeof CALL_RESULT> {}
/** Needs LIFE_FORMAT. Texts are '' where the client does not say. */
const BASE_BILLING = record({
  id: STRING,
  provider: STRING,
  tier: STRING,
  /** The report names no version, and gets that of the context. */
  isNewest: BOOL,
  /** The node made the call, with a prompt of its own. It says nothing about the window or its cache. */
  isAside: BOOL,
  /** Empty if the price depends on no counts beyond those of the report. */
  passes: list(PASS),
});
const BILLING = withOptional(BASE_BILLING, 'result', CALL_RESULT);
/** `atMs`: time of the call, if the client gives it. */
const DETAILED_USAGE = withOptional(BASE_USAGE, 'details', withOptional(withOptional(CALL_DETAILS, 'atMs', UINT), 'billing', BILLING, 1));
/** `authorSeq`: see people/callers.ts. Only apply sets it. */
export const USAGE = withOptional(DETAILED_USAGE, 'authorSeq', UINT, 2);
export interface Usage extends ValueOf<typeof USAGE> {}

export function sameUsage(a: Usage, b: Usage): boolean {
  return a.version === b.version && a.inputTokens === b.inputTokens && a.outputTokens === b.outputTokens && a.cachedTokens === b.cachedTokens && a.toolTokens === b.toolTokens && (a.details?.step ?? 0) === (b.details?.step ?? 0);
}

/** One usage report: counted tokens of a window, and the tokens that the provider charged, tool definitions aside. */
export const USAGE_SAMPLE = record({ counted: UINT, charged: UINT });
export interface UsageSample extends ValueOf<typeof USAGE_SAMPLE> {}

/** Two reports determine the factor if the sizes of their windows differ by at least a quarter of the larger. */
const SPREAD = 4;

/**
 * The cost that explains `reports` best; `calibration` is the factor believed so far. The factor is the one under which
 * most reports agree on one fixed part. Until reports differ in size, all that is charged beyond our count is fixed part,
 * so that the cost of a growing conversation is not overestimated. `isDrifting`: any difference in size is enough.
 */
export function learnCost(reports: readonly UsageSample[], calibration: number, { factorMax = CALIBRATION_UNPROVEN_MAX, isDrifting = false } = {}): Cost {
  const factorOf = (charged: number, counted: number): number => Math.min(factorMax, Math.max(CALIBRATION_MIN, Math.round((charged * CALIBRATION_ONE) / counted)));
  const factors: number[] = [];
  for (const [i, a] of reports.entries()) {
    for (const b of reports.slice(i + 1)) {
      const grown = b.counted - a.counted;
      if (isDrifting ? grown !== 0 : Math.abs(grown) * SPREAD >= Math.max(a.counted, b.counted)) factors.push(factorOf(b.charged - a.charged, grown));
    }
  }
  // Among equally good factors the one nearest to the present one wins.
  const isNearer = (a: number, b: number): boolean => (Math.abs(a - calibration) - Math.abs(b - calibration) || a - b) < 0;
  let factor = calibration;
  let least = disagreement(reports, factor);
  for (const candidate of factors) {
    const own = disagreement(reports, candidate);
    if (own > least || (own === least && !isNearer(candidate, factor))) continue;
    factor = candidate;
    least = own;
  }
  const fixedTokens = median(fixedParts(reports, factor));
  if (fixedTokens >= 0) return { calibration: factor, fixedTokens };
  // Less was charged than the factor alone explains: there is no fixed part, and the factor is lower.
  return { calibration: median(reports.map(({ counted, charged }) => factorOf(charged, counted))), fixedTokens: 0 };
}

/**
 * A cost under which the window fits `budget` after the provider refused `sent`. The report does not say which messages are the
 * expensive ones, so those that leave are taken to save no more than their count. The next report corrects the guess.
 */
export function costAfterRefusal(sent: UsageSample, budget: number, { calibration, fixedTokens }: Cost): Cost {
  if (sent.charged <= budget) return { calibration, fixedTokens };
  const leaving = ((sent.charged - budget) * CALIBRATION_ONE) / Math.min(calibration, CALIBRATION_ONE);
  const room = countedBudget(budget, { calibration: CALIBRATION_ONE, fixedTokens });
  const factor = Math.ceil((room * CALIBRATION_ONE) / Math.max(1, sent.counted - leaving));
  return { calibration: Math.min(CALIBRATION_MAX, Math.max(calibration, factor)), fixedTokens };
}

/** The fixed part that each report implies. */
function fixedParts(reports: readonly UsageSample[], calibration: number): number[] {
  return reports.map(({ counted, charged }) => charged - usedTokens(counted, { calibration, fixedTokens: 0 }));
}

/** Distance from one fixed part within which a majority of the reports lies. */
function disagreement(reports: readonly UsageSample[], calibration: number): number {
  const parts = fixedParts(reports, calibration);
  const middle = median(parts);
  return ranked(parts.map((part) => Math.abs(part - middle)), parts.length >> 1);
}

/** Of two in the middle the lower: the next report corrects a cost that is too low, while a cut costs the prompt cache. */
function median(values: readonly number[]): number {
  return ranked(values, (values.length - 1) >> 1);
}

/** The value that sorting would put at index `rank`. Each sort allocates a kilobyte, and a report needs dozens. */
function ranked(values: readonly number[], rank: number): number {
  let found: number | undefined;
  for (const value of values) {
    let smaller = 0;
    for (const other of values) if (other < value) smaller++;
    if (smaller <= rank) found = Math.max(found ?? value, value);
  }
  return found ?? 0;
}

export type Strategy = 'last_n' | 'skip_parts' | 'manual' | 'summary';

/** A provider's prompt cache (cache-cuts.ts). */
const CACHE_PRICES = record({
  /** Of the preset; '' for the client's own numbers. */
  name: STRING,
  /** Multiples of the input price. */
  write: DOUBLE,
  read: DOUBLE,
  ttlSeconds: UINT,
  /** Longer prompts have a higher price; 0: none do. */
  stepTokens: UINT,
});
export interface CachePrices extends ValueOf<typeof CACHE_PRICES> {}

/** Statistics of a context's model calls. Each stored answer stands for one call. */
const BASE_PACE = record({
  /** Time of the last call, in milliseconds since the epoch. */
  calledAt: UINT,
  /** Recent calls, and the counted tokens that the window gained with them. */
  calls: UINT,
  tokens: UINT,
  /** Pinned tokens at the last cut. They stay cached, so a cut does not pay for them. */
  pinnedTokens: UINT,
});
/** `answerTokens`: of the answer that ends the log. No prompt has held it yet. */
export const PACE = withOptional(BASE_PACE, 'answerTokens', UINT);
export interface Pace extends ValueOf<typeof PACE> {}

const SAVINGS = record({
  cache: nullable(CACHE_PRICES),
  /** See shrink-results.ts. 0: no limit. */
  resultTokensMax: UINT,
  mask: BOOL,
  keepTools: list(STRING),
});
export interface Savings extends ValueOf<typeof SAVINGS> {}
export const KEEP_TOOLS_MAX = 64;

const BASE_POLICY = record({
  strategy: oneOf<Strategy>('last_n', 'skip_parts', 'manual', 'summary'),
  /** Messages beyond which compaction is due; ignored by manual. */
  limit: UINT,
  /** Prefixes of the part types that skip_parts removes. */
  skipKinds: list(STRING),
  /** Share of token_budget that a compaction cuts to. */
  targetRatio: DOUBLE,
  /** Keep leading system messages and a compaction's replacement until everything else is gone. */
  pin: BOOL,
});
/** The strategy `summary` and its settings need LIFE_FORMAT. */
const LIFE_POLICY = withOptional(withOptional(BASE_POLICY, 'savings', SAVINGS), 'summary', SUMMARY_SETTINGS, 1);
/** A complete policy; the edge fills in defaults. `pinsFirstMessages` (first-messages.ts) is true or absent, and `recallTokens` above 0 or absent. Both need CALL_FORMAT. */
export const POLICY = withOptional(withOptional(LIFE_POLICY, 'pinsFirstMessages', BOOL, 2), 'recallTokens', UINT, 3);
export interface Policy extends ValueOf<typeof POLICY> {}

/** A cut reads the whole window in one step, so its length is bounded. */
export const POLICY_LIMIT_MAX = 10_000;
/** Each at most KIND_UNITS_MAX long. */
export const SKIP_KINDS_MAX = 32;

export function validPolicy({ strategy, limit, skipKinds, targetRatio, savings }: Policy): boolean {
  if (savings !== undefined && (strategy === 'manual' || savings.keepTools.length > KEEP_TOOLS_MAX)) return false;
  if (!isRatio(targetRatio) || skipKinds.length > SKIP_KINDS_MAX) return false;
  if (skipKinds.some((kind) => kind === '' || kind.length > KIND_UNITS_MAX)) return false;
  return strategy === 'manual' || isWithin(limit, 1, POLICY_LIMIT_MAX);
}

export function isWithin(value: number, low: number, high: number): boolean {
  return Number.isSafeInteger(value) && value >= low && value <= high;
}

/** False for NaN. */
export function isRatio(value: number): boolean {
  return value > 0 && value <= 1;
}

/** The settings that decide when and how far a window is cut. */
export interface Limits {
  readonly tokenBudget: number;
  readonly triggerRatio: number;
  readonly policy: Policy;
}

/** Counted tokens and messages. */
export interface Size {
  readonly tokens: number;
  readonly count: number;
}

/** The provider's tokens of a budget that are kept for recalled passages: half of it at most. */
export function recallTokens(policy: Policy, budget: number): number {
  return Math.min(policy.recallTokens ?? 0, Math.floor(budget / 2));
}

/** Counted tokens that a budget leaves the messages of a window, beside recalled passages. */
export function messageRoom(policy: Policy, budget: number, cost: Cost): number {
  return countedBudget(budget - recallTokens(policy, budget), cost);
}

/** Below 1 if the room for recall reaches below the trigger. */
function recallScale({ tokenBudget, triggerRatio, policy }: Limits): number {
  if (policy.recallTokens === undefined) return 1;
  return Math.min(1, (tokenBudget - recallTokens(policy, tokenBudget)) / (tokenBudget * triggerRatio));
}

/** A price step bounds the window if it is at least this multiple of the target. */
const STEP_ROOM_MIN = 1.1;

/** Counted tokens above which compaction is due. */
export function triggerTokens(limits: Limits, cost: Cost): number {
  const { tokenBudget, triggerRatio, policy } = limits;
  const step = policy.savings?.cache?.stepTokens ?? 0;
  // Close above the target, frequent cuts would cost more than the higher price.
  const ceiling = step >= tokenBudget * policy.targetRatio * STEP_ROOM_MIN ? step : Number.POSITIVE_INFINITY;
  return countedBudget(Math.min(tokenBudget * triggerRatio * recallScale(limits), ceiling), cost);
}

/** `needs_compaction` of a window of `tokens` counted tokens. A header also tells whether a summary is missing. */
export function needsCompaction(limits: Limits, tokens: number, cost: Cost & { readonly summary?: { readonly isBehind: boolean } }): boolean {
  return tokens > triggerTokens(limits, cost) || cost.summary?.isBehind === true;
}

/** Whether an append that leaves a window of this size must run the policy. */
export function compactionDue(limits: Limits, window: Size, cost: Cost): boolean {
  return limits.policy.strategy !== 'manual' && (window.tokens > triggerTokens(limits, cost) || window.count > limits.policy.limit);
}

/** The size that a compaction cuts to. A target_ratio above trigger_ratio counts as equal to it. */
export function cutTarget(limits: Limits, cost: Cost): Size {
  const { tokenBudget, triggerRatio, policy } = limits;
  if (policy.targetRatio >= triggerRatio) return { tokens: triggerTokens(limits, cost), count: policy.limit };
  // If recall lowers the trigger, a target above half of it is lowered too, so that cuts stay rare.
  const ratioMax = Math.max(policy.targetRatio, triggerRatio / 2) * recallScale(limits);
  const ratio = Math.min(policy.targetRatio, ratioMax);
  const tokens = countedBudget(tokenBudget * ratio, cost);
  return { tokens, count: Math.max(1, Math.floor((policy.limit * policy.targetRatio) / triggerRatio)) };
}

/**
 * The size above which a cut also takes from the newest turn and from pinned messages. Without a floor it is never less than by
 * our own count, so that no usage report can drive these out of the window.
 */
export function keptMax(limits: Limits, cost: Cost, hasFloor: boolean): Size {
  return { tokens: Math.max(triggerTokens(limits, cost), hasFloor ? 0 : triggerTokens(limits, AS_COUNTED)), count: limits.policy.limit };
}
