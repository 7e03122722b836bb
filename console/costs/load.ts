/** Reads the usage reports of the conversations that changed last, and one window of each. */
import type { components } from 'client/api.ts';
import { FastpacaError } from 'client/errors.ts';
import type { ContextInfo, Costs, Window } from 'client/types.ts';
import { scopeOf } from '../access.ts';
import { call, contextPath } from '../api.ts';
import { dayOf, entriesOf, type Entry } from './sums.ts';
import { toolUseOf, type ToolUse } from './tools.ts';

type Explanation = components['schemas']['Explanation'];

const PAGE = 1000;
/** Calls read of one conversation. Later ones are counted as unread. */
export const CALLS_MAX = 20_000;
/** Leaves two of a browser's six connections to other pages. */
const READERS = 4;

/** First and last day, both included; '' is no limit. */
export interface Period {
  readonly from: string;
  readonly to: string;
}

export interface Selection extends Period {
  /** Conversations to read, at most. */
  readonly count: number;
  readonly metadata: readonly (readonly [field: string, value: string])[];
}

export interface Usage {
  readonly entries: readonly Entry[];
  readonly unreadCalls: number;
  /** Null if the window is not available, or if the period has no call. */
  readonly tools: ToolUse | null;
}

export interface Conversation extends Usage {
  readonly info: ContextInfo;
}

export interface Report {
  readonly conversations: readonly Conversation[];
  /** No other conversation matches the selection. */
  readonly isComplete: boolean;
}

interface Listing {
  readonly infos: readonly ContextInfo[];
  readonly isComplete: boolean;
}

export async function loadReport(
  selection: Selection,
  signal: AbortSignal,
  onProgress: (done: number, all: number) => void,
): Promise<Report> {
  const { infos, isComplete } = await listRecent(selection, signal);
  const conversations: Conversation[] = [];
  const waiting = [...infos];
  const read = async (): Promise<void> => {
    for (let info = waiting.shift(); info !== undefined; info = waiting.shift()) {
      const usage = await loadUsage(info.id, selection, signal).catch(nullIfGone);
      if (usage !== null) conversations.push({ ...usage, info });
      onProgress(conversations.length, infos.length);
    }
  };
  // After a failure, the other readers stop too.
  await Promise.all(Array.from({ length: READERS }, read)).finally(() => waiting.splice(0));
  conversations.sort((a, b) => newestFirst(a.info, b.info));
  return { conversations, isComplete };
}

export async function loadUsage(id: string, period: Period, signal: AbortSignal): Promise<Usage> {
  const { calls, total } = await loadCalls(id, signal);
  const chosen = calls.filter(({ at }) => {
    const day = dayOf(new Date(at));
    return day >= period.from && (period.to === '' || day <= period.to);
  });
  const usage = { entries: entriesOf(chosen), unreadCalls: total - calls.length };
  if (chosen.length === 0 && (period.from !== '' || period.to !== '')) {
    return { ...usage, tools: null };
  }
  // The newest window may just have been cut. It is used only if no call was reported.
  const largest = chosen.toSorted((a, b) => a.input_tokens - b.input_tokens).at(-1);
  return { ...usage, tools: await loadTools(id, largest?.version, signal) };
}

async function loadTools(
  id: string,
  at: number | undefined,
  signal: AbortSignal,
): Promise<ToolUse | null> {
  const path = `${contextPath(id)}/context`;
  try {
    const { version, messages } = await call<Window>(path, {
      query: { at_version: at, attachments: 'links' },
      signal,
    });
    // Only reports calibrate.
    if (at === undefined) return toolUseOf(id, messages, 1);
    const query = { at_version: version, explain: true, fold: true };
    const { arithmetic } = await call<Explanation>(path, { query, signal });
    return toolUseOf(id, messages, arithmetic.calibration);
  } catch (error) {
    // Versions with erased messages are not available.
    if (error instanceof FastpacaError && error.status === 400) return null;
    throw error;
  }
}

async function loadCalls(
  id: string,
  signal: AbortSignal,
): Promise<{ calls: Costs['calls']; total: number }> {
  const calls: Costs['calls'][number][] = [];
  for (let cursor: string | null = null; ;) {
    const query = { limit: PAGE, cursor };
    const page: Costs = await call(`${contextPath(id)}/costs`, { query, signal });
    calls.push(...page.calls);
    cursor = page.next_cursor;
    if (cursor === null) return { calls, total: calls.length };
    if (calls.length >= CALLS_MAX) return { calls, total: page.total.calls };
  }
}

/** Merges the prefixes and single ids of the key. */
async function listRecent(selection: Selection, signal: AbortSignal): Promise<Listing> {
  const { prefixes, ids } = scopeOf('');
  const infos: ContextInfo[] = [];
  let isComplete = true;
  for (const prefix of prefixes) {
    const listing = await listPrefix(prefix, selection, signal);
    infos.push(...listing.infos);
    isComplete &&= listing.isComplete;
  }
  for (const id of ids) {
    const info = await call<ContextInfo>(contextPath(id), { signal }).catch(nullIfGone);
    if (info === null) continue;
    if (selection.metadata.every(([field, value]) => valueOf(info, field) === value)) {
      infos.push(info);
    }
  }
  return {
    infos: infos.sort(newestFirst).slice(0, selection.count),
    isComplete: isComplete && infos.length <= selection.count,
  };
}

async function listPrefix(
  prefix: string,
  { count, metadata }: Selection,
  signal: AbortSignal,
): Promise<Listing> {
  const filters = Object.fromEntries(metadata.map(([key, value]) => [`metadata.${key}`, value]));
  const query = { ...filters, prefix: prefix || null, order: 'updated_at' };
  const infos: ContextInfo[] = [];
  let cursor: string | null = null;
  try {
    do {
      const limit = Math.min(PAGE, count - infos.length);
      const page: { contexts: ContextInfo[]; next_cursor: string | null } = await call(
        '/contexts',
        { query: { ...query, limit, cursor }, signal },
      );
      infos.push(...page.contexts);
      cursor = page.next_cursor;
    } while (cursor !== null && infos.length < count);
  } catch (error) {
    // The order by time reaches back only so far.
    if (!(error instanceof FastpacaError && error.path === 'order' && cursor !== null)) throw error;
  }
  return { infos, isComplete: cursor === null };
}

/** The text by which a listing matches a metadata field; null if no filter can match it. */
export function valueOf({ metadata }: ContextInfo, field: string): string | null {
  const value = metadata[field];
  return ['string', 'number', 'boolean'].includes(typeof value) ? String(value) : null;
}

function newestFirst(a: ContextInfo, b: ContextInfo): number {
  return Date.parse(b.updated_at) - Date.parse(a.updated_at);
}

function nullIfGone(error: unknown): null {
  if (error instanceof FastpacaError && (error.status === 404 || error.status === 410)) return null;
  throw error;
}
