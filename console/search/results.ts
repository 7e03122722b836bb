/** Reads the results of a search, from the archive or from recent conversations, and says how far it looked. */
import type { operations } from 'client/api.ts';
import { FastpacaError } from 'client/errors.ts';
import type { SearchResult } from 'client/types.ts';
import { timeOf } from 'diagnostics/why-text.ts';
import { call } from '../api.ts';
import { numberOf } from '../ui.ts';

type RecentPage = operations['searchRecent']['responses'][200]['content']['application/json'];
export type Query = Readonly<Record<string, string | null>>;
export type Target = 'metadata' | 'messages';

/** Results of a request, and the requests that one step makes to find the first. */
const PAGE = 20;
const REQUESTS_MAX = 5;

export interface Result {
  readonly context: string;
  readonly updated_at?: string;
  readonly fields: readonly { readonly name: string; readonly value: string }[];
  readonly messages: readonly (Pick<SearchResult, 'seq' | 'snippet' | 'inserted_at'> & {
    readonly role?: string;
  })[];
}

export interface Found {
  readonly results: readonly Result[];
  readonly cursor: string | null;
  /** Null: the archive answered. */
  readonly searched: RecentPage['searched'] | null;
  readonly isArchiveDown: boolean;
}

const NOTHING: Found = {
  results: [],
  cursor: null,
  searched: { contexts: 0, partly: 0, back_to: null, complete: false },
  isArchiveDown: false,
};

/** Messages are searched in the archive, if the node has one that answers. */
export async function findFirst(target: Target, query: Query, signal: AbortSignal): Promise<Found> {
  if (target === 'metadata') return fromRecent(NOTHING, { ...query, in: target }, signal);
  try {
    return await fromArchive(NOTHING, query, signal);
  } catch (error) {
    if (!(error instanceof FastpacaError) || !error.code.startsWith('archive_')) throw error;
    return fromRecent({ ...NOTHING, isArchiveDown: error.code !== 'archive_off' }, query, signal);
  }
}

export function findMore(found: Found, target: Target, query: Query): Promise<Found> {
  if (found.searched === null) return fromArchive(found, query);
  return fromRecent(found, { ...query, in: target });
}

async function fromArchive(found: Found, query: Query, signal?: AbortSignal): Promise<Found> {
  const page = await call<{ results: SearchResult[]; next_cursor: string | null }>('/search', {
    query: { ...query, limit: PAGE, cursor: found.cursor },
    signal,
  });
  const results = new Map(found.results.map((result) => [result.context, result]));
  for (const { context, ...message } of page.results) {
    const messages = [...(results.get(context)?.messages ?? []), message];
    results.set(context, { context, fields: [], messages });
  }
  return { ...found, results: [...results.values()], cursor: page.next_cursor, searched: null };
}

async function fromRecent(start: Found, query: Query, signal?: AbortSignal): Promise<Found> {
  let found = start;
  for (let request = 0; request < REQUESTS_MAX; request++) {
    const page = await call<RecentPage>('/search/recent', {
      query: { ...query, limit: PAGE, cursor: found.cursor },
      signal,
    });
    const searched = {
      contexts: (found.searched?.contexts ?? 0) + page.searched.contexts,
      partly: (found.searched?.partly ?? 0) + page.searched.partly,
      back_to: page.searched.back_to ?? found.searched?.back_to ?? null,
      complete: page.searched.complete,
    };
    const results = [...found.results, ...page.results];
    found = { ...found, results, cursor: page.next_cursor, searched };
    if (page.next_cursor === null || page.results.length > 0) break;
  }
  return found;
}

/** How far the search looked, in sentences. */
export function reachOf({ searched, cursor, isArchiveDown }: Found, query: Query): string {
  if (searched === null) {
    return 'Searched all messages in the archive. Those of the last few seconds may be missing.';
  }
  const { contexts, partly, back_to: backTo, complete } = searched;
  const count = contexts === 1 ? 'the one conversation' : `${numberOf(contexts)} conversations`;
  const since = query['since'] ? ` that changed since ${timeOf(query['since'])}` : '';
  const back = backTo === null ? '' : `, back to ${timeOf(backTo)}`;
  const all =
    contexts === 0 ? 'There is no conversation' : `Searched ${contexts > 1 ? 'all ' : ''}${count}`;
  return [
    isArchiveDown ? 'The archive did not answer.' : '',
    complete ? `${all}${since}.` : `Searched ${count} that changed last${back}.`,
    complete || cursor !== null ? '' : 'Older ones are found by their id, or by a metadata filter.',
    partly === 0 ? '' : `In ${numberOf(partly)} of them only the newest messages were searched.`,
  ]
    .filter((sentence) => sentence !== '')
    .join(' ');
}
