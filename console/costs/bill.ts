/** Reads sums of model calls from the server, and writes their amounts as text. */
import type { Bill, Costs } from 'client/types.ts';
import { counted, numberOf } from '../../src/base/amounts.ts';
import { call, contextPath } from '../api.ts';
import { useLoaded } from '../ui.ts';

export type Sum = Bill['total'];
export type Row = Bill['rows'][number];
export type Query = Readonly<Record<string, string | number | null>>;

/** Of one request. */
export const ROWS_MAX = 10_000;
const RELOAD_MS = 5000;

export function loadBill(query: Query, signal: AbortSignal): Promise<Bill> {
  return call('/costs', { query, signal });
}

/** A page of a conversation's calls. A report makes no version, so they are also read now and then. */
export function useCosts(id: string, query: Query, version = 0) {
  const load = (signal: AbortSignal) => call<Costs>(`${contextPath(id)}/costs`, { query, signal });
  return useLoaded(load, [id, JSON.stringify(query), version], RELOAD_MS);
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

/** Model, tokens and cost of an answer's calls; '' without any. */
export function callsText(calls: Costs['calls'] = []): string {
  const sum = (field: 'input_tokens' | 'output_tokens' | 'usd'): number =>
    calls.reduce((total, one) => total + (one[field] ?? 0), 0);
  const priced = calls.filter(({ usd }) => usd != null).length;
  const money = `${priced < calls.length ? 'at least ' : ''}${moneyText(sum('usd'))}`;
  const tokens = `${numberOf(sum('input_tokens'))} tokens in, ${numberOf(sum('output_tokens'))} out`;
  const measured = [tokens, priced === 0 ? 'no price' : money];
  const facts = [
    ...new Set(calls.map(({ model }) => model)),
    calls.length > 1 && counted(calls.length, 'call'),
    ...(calls.every(({ unmeasured }) => unmeasured) ? [calls.length && 'unmeasured'] : measured),
  ];
  return facts.filter(Boolean).join(' · ');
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
