/** Sums of reported model calls, in tokens and money. Has no IO. */
import type { Costs } from 'client/types.ts';

export type Cause = keyof Costs['by_cause'];
export type Tokens = Costs['total'];

export const CAUSES: Readonly<Record<Cause, string>> = {
  cut: 'Cut of old messages',
  compact: 'Compaction',
  edit: 'Edit',
  expired: 'Cache expired or unused',
  first: 'First call',
};

export function causeText(cause: Cause | null): string {
  return cause === null ? 'Only new messages' : CAUSES[cause];
}

/** Per million tokens. */
export interface Price {
  readonly missed: number;
  readonly cached: number;
  readonly output: number;
}

/** The calls of one conversation on one day with one cause. */
export interface Entry extends Tokens {
  readonly day: string;
  readonly cause: Cause | null;
}

export interface Sum extends Tokens {
  /** Of the calls that have a price; null if none has. */
  readonly money: number | null;
}

export const NO_CALLS: Sum = {
  calls: 0,
  input_tokens: 0,
  cached_tokens: 0,
  missed_tokens: 0,
  extra_tokens: 0,
  output_tokens: 0,
  money: null,
};

function addTokens(a: Tokens, b: Tokens): Tokens {
  return {
    calls: a.calls + b.calls,
    input_tokens: a.input_tokens + b.input_tokens,
    cached_tokens: a.cached_tokens + b.cached_tokens,
    missed_tokens: a.missed_tokens + b.missed_tokens,
    extra_tokens: a.extra_tokens + b.extra_tokens,
    output_tokens: a.output_tokens + b.output_tokens,
  };
}

export function add(a: Sum, b: Sum): Sum {
  const money = a.money === null ? b.money : a.money + (b.money ?? 0);
  return { ...addTokens(a, b), money };
}

export function moneyOf(tokens: Tokens, price: Price | null): number | null {
  if (price === null) return null;
  const input = tokens.missed_tokens * price.missed + tokens.cached_tokens * price.cached;
  return (input + tokens.output_tokens * price.output) / 1e6;
}

export function entriesOf(calls: Costs['calls']): Entry[] {
  const entries = new Map<string, Entry>();
  for (const call of calls) {
    const day = dayOf(new Date(call.at));
    const key = `${day} ${call.cause}`;
    const tokens = addTokens(entries.get(key) ?? NO_CALLS, { ...call, calls: 1 });
    entries.set(key, { ...tokens, day, cause: call.cause });
  }
  return [...entries.values()];
}

export function sumBy<T extends Sum, K>(items: readonly T[], keyOf: (item: T) => K): Map<K, Sum> {
  const sums = new Map<K, Sum>();
  for (const item of items) sums.set(keyOf(item), add(sums.get(keyOf(item)) ?? NO_CALLS, item));
  return sums;
}

/** Without prices, missed tokens decide: cached ones cost a fraction of them. */
export function costliestFirst<K>(sums: ReadonlyMap<K, Sum>): [K, Sum][] {
  return [...sums].sort(
    ([, a], [, b]) => (b.money ?? 0) - (a.money ?? 0) || b.missed_tokens - a.missed_tokens,
  );
}

/** YYYY-MM-DD, in the browser's time zone. */
export function dayOf(time: Date): string {
  return new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 10);
}

/** Counts in UTC, where all days have the same length. */
export function addDays(day: string, days: number): string {
  return new Date(Date.parse(day) + days * 86_400_000).toISOString().slice(0, 10);
}

export function percentOf(part: number, whole: number): string {
  const percent = whole === 0 ? 0 : (100 * part) / whole;
  return percent > 0 && percent < 1 ? '<1%' : `${Math.floor(percent)}%`;
}
