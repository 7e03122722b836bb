/** Parses requests for streams, of clients and of other nodes. Both transports send the same path, query and headers. */
import type { IncomingHttpHeaders } from 'node:http';
import { plainId } from '../contexts/index.ts';
import { checkDraftId, LATEST_DRAFT } from '../ingest/index.ts';
import { invalid, shorten } from '../base/validation.ts';
import { checkContextId } from '../base/context-id.ts';

export interface StreamRequest {
  readonly context: string;
  /** Last version that the client has; null: only new changes. */
  readonly cursor: number | null;
  readonly withMessages: boolean;
  readonly withDrafts: boolean;
  /** Send this draft and nothing else; null: the log. */
  readonly draft: DraftSelection | null;
}

export interface DraftSelection {
  /** A draft id, or LATEST_DRAFT. */
  readonly id: string;
  /** Offset of the first chunk; null: only new ones. */
  readonly offset: number | null;
  /** The client has the chunks before `offset`. */
  readonly isResumed: boolean;
}

export const CLIENT_STREAM_PATH = /^\/v1\/(?:contexts\/[^/?#]*\/stream|changes)$/;
/** The number is the version of the `peer` encoding. */
export const PEER_STREAM_PATH = '/stream/1';
/** Above any version, and exact in a double. */
const CURSOR = /^\d{1,15}$/;

export function acceptsEvents({ accept = '' }: IncomingHttpHeaders): boolean {
  return /\btext\/event-stream\b/i.test(accept);
}

export function asksForStream(headers: IncomingHttpHeaders): boolean {
  return acceptsEvents(headers) || headers.upgrade?.toLowerCase() === 'websocket';
}

/** `path.id` is a stored id, with the caller's tenant. Throws ApiError invalid_request. */
export function parseStreamRequest(path: { readonly id: string }, url: string, headers: IncomingHttpHeaders): StreamRequest {
  const query = checkedQuery(url, ['cursor', 'include_messages', 'drafts']);
  // Clients reconnect with their first URL, so Last-Event-ID is newer.
  const lastEventId = headers['last-event-id'];
  const cursor = typeof lastEventId === 'string' && lastEventId !== '' ? parseCursor('Last-Event-ID', lastEventId) : parseCursor('cursor', query.get('cursor'));
  return { context: path.id, cursor, withMessages: flag(query, 'include_messages', true), withDrafts: flag(query, 'drafts', false), draft: null };
}

/** A draft's own stream. `path.id` is a stored id. Throws ApiError invalid_request. */
export function parseDraftStreamRequest(path: { readonly id: string; readonly draft: string }, url: string, headers: IncomingHttpHeaders): StreamRequest {
  const context = path.id;
  const id = path.draft === LATEST_DRAFT ? path.draft : checkDraftId(path.draft, 'draft');
  const text = checkedQuery(url, ['offset']).get('offset') ?? '0';
  const lastEventId = headers['last-event-id'];
  const hasLast = typeof lastEventId === 'string' && lastEventId !== '';
  const offset = hasLast ? parseNumber('Last-Event-ID', lastEventId, 'the offset of a chunk') + 1 : text === 'latest' ? null : parseNumber('offset', text, 'latest, or the offset of a chunk');
  const isResumed = offset !== null && offset > 0;
  // The newest draft may be another one by now.
  if (isResumed && id === LATEST_DRAFT) throw invalid(hasLast ? 'Last-Event-ID' : 'offset', 'Only a named draft can be resumed. GET …/drafts lists the open drafts.');
  return { context, cursor: null, withMessages: false, withDrafts: false, draft: { id, offset, isResumed } };
}

/** Refuses other parameters, and repeated ones. */
function checkedQuery(url: string, known: readonly string[]): URLSearchParams {
  const query = queryOf(url);
  // Read by the check of rights.
  query.delete('access_token');
  for (const name of new Set(query.keys())) {
    if (!known.includes(name)) throw invalid(name, `The query parameter ${JSON.stringify(shorten(name))} is not known. This stream takes: ${known.join(', ')}.`);
    if (query.getAll(name).length > 1) throw invalid(name, `The query parameter ${name} is given twice.`);
  }
  return query;
}

function flag(query: URLSearchParams, name: string, byDefault: boolean): boolean {
  const value = query.get(name) ?? String(byDefault);
  if (value !== 'true' && value !== 'false') throw invalid(name, `The query parameter ${name} must be true or false.`);
  return value === 'true';
}

function parseCursor(name: string, text: string | null): number | null {
  return text === null ? null : parseNumber(name, text, 'a version');
}

function parseNumber(name: string, text: string, what: string): number {
  if (!CURSOR.test(text)) throw invalid(name, `${name} must be ${what}: an integer of at least 0, in digits.`);
  return Number(text);
}

/** URL of a relayed stream on another node. `isEvents`: the client reads server-sent events. */
export function peerStreamTarget(request: StreamRequest, isEvents: boolean): string {
  const query = new URLSearchParams({ context: request.context, include_messages: String(request.withMessages), drafts: String(request.withDrafts), events: String(isEvents) });
  if (request.cursor !== null) query.set('cursor', String(request.cursor));
  if (request.draft !== null) query.set('draft', JSON.stringify(request.draft));
  return `${PEER_STREAM_PATH}?${query}`;
}

/** Parses a URL made by peerStreamTarget. Throws ApiError. */
export function parsePeerStreamTarget(url: string): StreamRequest & { readonly isEvents: boolean } {
  const query = queryOf(url);
  const context = query.get('context') ?? '';
  checkContextId(plainId(context));
  return {
    context,
    cursor: parseCursor('cursor', query.get('cursor')),
    withMessages: query.get('include_messages') === 'true',
    withDrafts: query.get('drafts') === 'true',
    // Written by peerStreamTarget on an authenticated node.
    draft: JSON.parse(query.get('draft') ?? 'null') as DraftSelection | null,
    isEvents: query.get('events') === 'true',
  };
}

export function pathOf(url: string): string {
  return url.split(/[?#]/, 1)[0] ?? '';
}

function queryOf(url: string): URLSearchParams {
  const start = url.indexOf('?');
  return new URLSearchParams(start < 0 ? '' : url.slice(start + 1));
}
