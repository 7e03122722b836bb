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

/** Above it both sums are halved, so that their ratio follows the conversation. */
const CALLS_MAX = 64;
/** Anthropic's cache for marks of one hour. */
export const HOUR_CACHE = { write: 2, ttlSeconds: HOUR_SECONDS };

/** Whether marks for one hour outlive the cache that the policy assumes. */
function followsHourMarks({ policy }: Limits): boolean {
  const prices = policy.savings?.cache;
  if (prices == null || prices.ttlSeconds >= HOUR_CACHE.ttlSeconds) return false;
  return prices.name === '' || prices.name === 'anthropic';
}

/** The policy's cache, with the lifetime of the marks that the application sends. */
export function pricesOf(limits: Limits, rules: Rules | undefined): CachePrices | null {
  const prices = limits.policy.savings?.cache ?? null;
  if (prices === null || rules?.hasHourMarks !== true || !followsHourMarks(limits)) return prices;
  return { ...prices, ...HOUR_CACHE, ...(prices.name === '' ? { write: prices.write } : {}) };
}

export interface EarlyCut {
  readonly kind: 'cache_cost' | 'cache_expired';
  readonly prices: CachePrices;
  readonly pace: Pace;
  /** Counted tokens that no prompt has held yet. They cost the write price with or without a cut. */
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
  /** Time of the message before them; null if it is an answer. */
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
  // An answer shows that the cache was just written, however long the pause before it was.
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
  // No call follows an answer alone, and the next append can cut more for the same price.
  return { pace, cut: asks && pays(cut, best) ? cut : null };
}

/** A lifetime counts from the start of a request, which follows the message that asks. */
function startOfCall({ messages, stampMs, askedAt }: Growth, { ttlSeconds }: CachePrices): number {
  // An answer with results of its own has made later requests.
  const isOneCall = !messages[0]?.parts.some(({ role }) => role === PartRole.both);
  const start = isAnswer(messages[0]) && isOneCall ? askedAt() : null;
  // After a longer wait the application called late.
  return start !== null && stampMs - start <= ttlSeconds * 1000 ? start : stampMs;
}

/**
 * Drops the oldest units while at least `target` tokens stay. An early cut drops none unless that
 * pays: whole units may free less than the sums promised.
 */
export function dropAbove(units: UnitSet, target: number, early: EarlyCut | null): void {
  const surplus = units.surplus(target);
  const dropped = surplus.tokens;
  const sizes = { target, pinned: units.pinnedTokens, kept: units.tokens - dropped, dropped };
  if (early !== null && !pays(early, sizes)) return;
  for (const unit of surplus.units) units.drop(unit);
}

/** Compares squares: engines may round a root differently, and replicas must agree. */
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

/** An unknown role may be the model's. To miss an expiry costs less than to cut a warm cache. */
function isAnswer(message: NewMessage | undefined): boolean {
  return message?.roleKind === RoleKind.assistant || message?.roleKind === RoleKind.other;
}
