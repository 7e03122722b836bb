/**
 * Cuts that a policy with `cache` makes before its trigger, because they lower the bill.
 *
 * Each call pays the read price R for the tokens above the target. A cut pays the write price W in
 * place of R, once, for the cached tokens that stay. With g new tokens a call and a target of F,
 * the sum is least if the window is cut after it has grown by √(2·g·F·(W−R)/R).
 *
 * Messages differ in size, so each cut is priced by itself: the dropped tokens save R in this call
 * and in half the calls of such a cycle. A cut of an expired cache is free.
 */
import { HOUR_SECONDS } from '../../base/time.ts';
import {
  cutTarget,
  type CachePrices,
  type Cost,
  type Limits,
  type Pace,
} from '../records/budget.ts';
import type { Rules } from '../records/context-record.ts';
import { PartRole, RoleKind, type NewMessage } from '../records/message.ts';
import { tokensOf } from './shrink-results.ts';
import type { UnitSet } from './unit-set.ts';

/**
 * Above this many calls, `pace.calls` and `pace.tokens` are both halved, so that their ratio
 * (tokens per call) follows the recent part of the conversation.
 */
const CALLS_MAX = 64;
/** Write price (a multiple of the input price) and lifetime of Anthropic's one-hour cache. */
export const HOUR_CACHE = { write: 2, ttlSeconds: HOUR_SECONDS };

/**
 * Whether one-hour cache breakpoints override the policy's cache: only if that cache is shorter
 * lived, and is Anthropic's preset or the client's own numbers.
 */
function followsHourMarks({ policy }: Limits): boolean {
  const prices = policy.savings?.cache;
  if (prices == null || prices.ttlSeconds >= HOUR_CACHE.ttlSeconds) return false;
  return prices.name === '' || prices.name === 'anthropic';
}

/** The policy's cache prices, adjusted if the application sends one-hour cache breakpoints. */
export function pricesOf(limits: Limits, rules: Rules | undefined): CachePrices | null {
  const prices = limits.policy.savings?.cache ?? null;
  if (prices === null || rules?.hasHourMarks !== true || !followsHourMarks(limits)) return prices;
  return { ...prices, ...HOUR_CACHE, ...(prices.name === '' ? { write: prices.write } : {}) };
}

export interface EarlyCut {
  readonly kind: 'cache_cost' | 'cache_expired';
  readonly prices: CachePrices;
  readonly pace: Pace;
  /** Counted tokens not yet sent in any prompt. They cost the write price with or without a cut. */
  readonly unsent: number;
}

/** Counted tokens. `target` and `kept` include the pinned ones. */
interface CutSizes {
  readonly target: number;
  readonly pinned: number;
  readonly kept: number;
  readonly dropped: number;
}

interface Growth {
  readonly messages: readonly NewMessage[];
  readonly stampMs: number;
  /** Time of the message before `messages`; null if that message is an answer. */
  readonly askedAt: () => number | null;
  /** Counted tokens of the window before and after the messages. */
  readonly tokensBefore: number;
  readonly tokens: number;
}

/** The pace after an append, and the cut to try. Null for a policy without `cache`. */
export function paceAfter(
  limits: Limits,
  header: Cost & { readonly pace?: Pace; readonly rules?: Rules },
  growth: Growth,
): { readonly pace: Pace; readonly cut: EarlyCut | null } | null {
  const prices = pricesOf(limits, header.rules);
  if (prices === null) return null;
  const { messages, stampMs, tokensBefore, tokens } = growth;
  const before: Pace = header.pace ?? { calledAt: stampMs, calls: 0, tokens: 0, pinnedTokens: 0 };
  const answers = messages.filter(beginsAnswer).length;
  const asks = messages.some((one) => !isAnswer(one));
  // An appended answer proves that a call has just renewed the cache, however long the pause was.
  const isExpired = asks && answers === 0 && stampMs - before.calledAt > prices.ttlSeconds * 1000;
  const divisor = before.calls > CALLS_MAX ? 2 : 1;
  const added = tokens - tokensBefore;
  const lastAnswer = messages.findLastIndex(beginsAnswer);
  const unsent =
    lastAnswer === -1
      ? (before.answerTokens ?? 0) + added
      : Math.min(added, tokensOf(messages.slice(lastAnswer)));
  const start = answers === 1 && header.rules !== undefined ? startOfCall(growth, prices) : stampMs;
  const pace = {
    calledAt: answers > 0 || isExpired ? start : before.calledAt,
    calls: Math.floor(before.calls / divisor) + answers,
    tokens: Math.floor(before.tokens / divisor) + added,
    pinnedTokens: before.pinnedTokens,
    answerTokens: isAnswer(messages.at(-1)) ? unsent : 0,
  };
  const cut: EarlyCut = { kind: isExpired ? 'cache_expired' : 'cache_cost', prices, pace, unsent };
  const target = cutTarget(limits, header).tokens;
  const best = { target, pinned: pace.pinnedTokens, kept: target, dropped: tokens - target };
  // No model call follows an append of only answers, so the cut can wait for the next append, which
  // can drop more for the same price.
  return { pace, cut: asks && pays(cut, best) ? cut : null };
}

/**
 * Estimates when the call that produced the appended answer began, because the cache's lifetime
 * counts from then. The estimate is the time of the message before the answer.
 */
function startOfCall({ messages, stampMs, askedAt }: Growth, { ttlSeconds }: CachePrices): number {
  // An answer that holds its own tool results took several calls, and the last one began later.
  const isOneCall = !messages[0]?.parts.some(({ role }) => role === PartRole.both);
  const start = isAnswer(messages[0]) && isOneCall ? askedAt() : null;
  // If the question is older than the cache's lifetime, assume that the application called late.
  return start !== null && stampMs - start <= ttlSeconds * 1000 ? start : stampMs;
}

/**
 * Drops the oldest units as long as at least `target` tokens stay. An early cut is priced again
 * first, and skipped if it does not pay: units leave whole, so they may free fewer tokens than
 * `paceAfter` estimated.
 */
export function dropAbove(units: UnitSet, target: number, early: EarlyCut | null): void {
  const surplus = units.surplus(target);
  const dropped = surplus.tokens;
  const sizes = { target, pinned: units.pinnedTokens, kept: units.tokens - dropped, dropped };
  if (early !== null && !pays(early, sizes)) return;
  for (const unit of surplus.units) units.drop(unit);
}

/**
 * Whether a cut saves more than it costs, by the formula at the top of this file. Compares squares,
 * because JavaScript engines may round a square root differently, and replicas must agree.
 */
function pays({ kind, prices, pace, unsent }: EarlyCut, sizes: CutSizes): boolean {
  const { target, pinned, kept, dropped } = sizes;
  if (dropped <= 0) return false;
  if (kind === 'cache_expired') return true;
  const surcharge = (prices.write - prices.read) / prices.read;
  const laterCalls = (surcharge * (kept - pinned - unsent)) / dropped - 1;
  const growth = pace.tokens / Math.max(1, pace.calls);
  return laterCalls <= 0 || 2 * growth * laterCalls * laterCalls <= surcharge * (target - pinned);
}

function beginsAnswer(message: NewMessage, i: number, messages: readonly NewMessage[]): boolean {
  return isAnswer(message) && !isAnswer(messages[i - 1]);
}

/**
 * An unknown role counts as an answer, as it may be the model's. This errs towards a warm cache:
 * missing an expiry costs less than cutting a cache that is still warm.
 */
function isAnswer(message: NewMessage | undefined): boolean {
  return message?.roleKind === RoleKind.assistant || message?.roleKind === RoleKind.other;
}
