/**
 * Cuts that a policy with `cache` makes before its trigger, because they lower the bill.
 *
 * Each call pays the read price R for the tokens above the target. A cut pays the write price W in
 * place of R, once, for the F tokens that stay. With g new tokens a call, the sum is least if the
 * window is cut after it has grown by √(2·g·F·(W−R)/R). A cut of an expired cache is free.
 */
import { cutTarget, type CachePrices, type Cost, type Limits, type Pace } from './budget.ts';
import { RoleKind, type NewMessage } from './message.ts';
import type { UnitSet } from './window-items.ts';

/** Above it both sums are halved, so that their ratio follows the conversation. */
const CALLS_MAX = 64;

export interface EarlyCut {
  readonly kind: 'cache_cost' | 'cache_expired';
  readonly prices: CachePrices;
  readonly pace: Pace;
}

interface Growth {
  readonly messages: readonly NewMessage[];
  readonly stampMs: number;
  /** Counted tokens of the window before and after the messages. */
  readonly tokensBefore: number;
  readonly tokens: number;
}

/** The pace after an append, and the cut to try. Null for a policy without `cache`. */
export function paceAfter(
  limits: Limits,
  header: Cost & { readonly pace?: Pace },
  { messages, stampMs, tokensBefore, tokens }: Growth,
): { readonly pace: Pace; readonly cut: EarlyCut | null } | null {
  const prices = limits.policy.savings?.cache ?? null;
  if (prices === null) return null;
  const before = header.pace ?? { calledAt: stampMs, calls: 0, tokens: 0, pinnedTokens: 0 };
  const answers = messages.filter((one, i) => isAnswer(one) && !isAnswer(messages[i - 1])).length;
  const asks = messages.some((one) => !isAnswer(one));
  // An answer shows that the cache was just written, however long the pause before it was.
  const isExpired = asks && answers === 0 && stampMs - before.calledAt > prices.ttlSeconds * 1000;
  const divisor = before.calls > CALLS_MAX ? 2 : 1;
  const pace = {
    calledAt: answers > 0 || isExpired ? stampMs : before.calledAt,
    calls: Math.floor(before.calls / divisor) + answers,
    tokens: Math.floor(before.tokens / divisor) + tokens - tokensBefore,
    pinnedTokens: before.pinnedTokens,
  };
  const cut: EarlyCut = { kind: isExpired ? 'cache_expired' : 'cache_cost', prices, pace };
  const target = cutTarget(limits, header).tokens;
  // No call follows an answer alone, and the next append can cut more for the same price.
  return { pace, cut: asks && pays(cut, tokens - target, target - pace.pinnedTokens) ? cut : null };
}

/**
 * Drops the oldest units while at least `target` tokens stay. An early cut drops none unless that
 * pays: whole units may free less than the sums promised.
 */
export function dropAbove(units: UnitSet, target: number, early: EarlyCut | null): void {
  const surplus = units.surplus(target);
  const rewritten = units.tokens - surplus.tokens - units.pinnedTokens;
  if (early !== null && !pays(early, surplus.tokens, rewritten)) return;
  for (const unit of surplus.units) units.drop(unit);
}

/** Compares squares: engines may round a root differently, and replicas must agree. */
function pays({ kind, prices, pace }: EarlyCut, dropped: number, rewritten: number): boolean {
  if (dropped <= 0) return false;
  if (kind === 'cache_expired') return true;
  const growth = pace.tokens / Math.max(1, pace.calls);
  return dropped * dropped * prices.read >= 2 * growth * rewritten * (prices.write - prices.read);
}

/** An unknown role may be the model's. To miss an expiry costs less than to cut a warm cache. */
function isAnswer(message: NewMessage | undefined): boolean {
  return message?.roleKind === RoleKind.assistant || message?.roleKind === RoleKind.other;
}
