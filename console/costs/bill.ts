/** Reads sums of model calls from the server, and writes their amounts as text. */
import type { Bill, Costs } from 'client/types.ts';
import { counted, numberOf } from '../../src/base/amounts.ts';
import { call, contextPath } from '../api.ts';
import { hasFailed } from '../conversations/answer-calls.ts';
import { useLoaded } from '../ui.ts';

export type Sum = Bill['total'];
export type Row = Bill['rows'][number];
export type Call = Costs['calls'][number];
export type Query = Readonly<Record<string, string | number | null | readonly string[]>>;

/** Of one request. */
export const ROWS_MAX = 10_000;
const RELOAD_MS = 5000;

export function loadBill(query: Query, signal?: AbortSignal): Promise<Bill> {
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

/** Model, tokens, cost and times of an answer's calls; '' without any. */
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
    calls.at(-1)?.status === 'stopped' && 'stopped',
    timesText(calls),
  ];
  return facts.filter(Boolean).join(' · ');
}

/** '' unless the store has made the calls. */
export function timesText(calls: readonly Call[]): string {
  if (calls.length === 0 || calls.some(({ duration_ms: ms }) => ms == null)) return '';
  const took = durationText(calls.reduce((sum, { duration_ms: ms }) => sum + (ms ?? 0), 0));
  const first = calls[0]?.first_token_ms;
  return first == null ? `took ${took}` : `first token after ${durationText(first)}, took ${took}`;
}

export function durationText(ms: number): string {
  return ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`;
}

const STATUS_MEANINGS: Readonly<Record<number, string>> = {
  400: 'refused the request',
  401: 'refused the key',
  402: 'wants payment',
  403: 'denied access',
  404: 'does not know the model or the path',
  408: 'timed out',
  413: 'found the request too large',
  422: 'refused the request',
  429: 'is at a limit of rate or quota',
  503: 'was unavailable',
  504: 'timed out',
  529: 'was overloaded',
};

/** Continues "The call …". Null unless `hasFailed`. */
export function failureText(one: Pick<Call, 'status' | 'error' | 'first_token_ms'>): string | null {
  const { status, error, first_token_ms: firstToken } = one;
  if (!hasFailed(one)) return null;
  if (status === 'lost') return 'was lost: its node stopped, or its time ran out.';
  if (status === 'stopped') return 'was stopped before the model had answered.';
  const http = error?.status ?? 0;
  const silent =
    firstToken == null ? 'could not be reached, or sent nothing' : 'broke off its answer';
  const meaning = STATUS_MEANINGS[http] ?? (http >= 400 ? 'had an error' : silent);
  const facts = [http >= 400 && `HTTP ${http}`, error?.code].filter(Boolean).join(', ');
  return `failed: the model server ${meaning}${facts && ` (${facts})`}.`;
}

export function hasPricedCalls({ calls, unpriced_calls, unmeasured_calls }: Sum): boolean {
  return unpriced_calls + unmeasured_calls < calls;
}

export function unmeasuredText({ unmeasured_calls: calls }: Sum): string {
  return (
    `The cost leaves out ${counted(calls, 'unmeasured call')}: ` +
    'the answer was stopped, or the provider sent no usage.'
  );
}

export function percentOf(part: number, whole: number): string {
  const percent = whole === 0 ? 0 : (100 * part) / whole;
  return percent > 0 && percent < 1 ? '<1%' : `${Math.floor(percent)}%`;
}
