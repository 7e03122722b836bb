/** Reads sums of model calls from the server, and writes their amounts as text. */
import type { Bill } from 'client/types.ts';
import { counted } from '../../src/base/amounts.ts';
import { call } from '../api.ts';

export type Sum = Bill['total'];
export type Row = Bill['rows'][number];
export type Query = Readonly<Record<string, string | number | null>>;

/** Of one request. */
export const ROWS_MAX = 10_000;

export function loadBill(query: Query, signal: AbortSignal): Promise<Bill> {
  return call('/costs', { query, signal });
}

/** Null if it has no calls. The prefix may match other conversations too. */
export async function loadSumOf(id: string, signal: AbortSignal): Promise<Sum | null> {
  let cursor: string | null = null;
  do {
    const page = await loadBill({ by: 'context', prefix: id, limit: ROWS_MAX, cursor }, signal);
    const row = page.rows.find(({ key }) => key === id);
    if (row !== undefined) return row;
    cursor = page.next_cursor;
  } while (cursor !== null);
  return null;
}

/** Amounts below a dollar keep three digits, as a call often costs less than a cent. */
export function moneyText(usd: number): string {
  const digits = usd > 0 && usd < 1 ? Math.min(9, 2 - Math.floor(Math.log10(usd))) : 2;
  const decimals = { minimumFractionDigits: 2, maximumFractionDigits: digits };
  return usd.toLocaleString('en', { style: 'currency', currency: 'USD', ...decimals });
}

/** Never passes a part of the cost off as the whole. */
export function costText(sum: Sum): string {
  if (sum.usd !== null) return moneyText(sum.usd);
  if (hasPricedCalls(sum)) return `at least ${moneyText(sum.priced_usd)}`;
  return sum.unpriced_calls > 0 ? 'no price' : 'unmeasured';
}

export function hasPricedCalls({ calls, unpriced_calls, unmeasured_calls }: Sum): boolean {
  return unpriced_calls + unmeasured_calls < calls;
}

export function unmeasuredText({ unmeasured_calls: calls }: Sum): string {
  return (
    `Tokens and cost leave out ${counted(calls, 'unmeasured call')}: ` +
    'the answer was stopped, or the provider sent no usage.'
  );
}

export function percentOf(part: number, whole: number): string {
  const percent = whole === 0 ? 0 : (100 * part) / whole;
  return percent > 0 && percent < 1 ? '<1%' : `${Math.floor(percent)}%`;
}
