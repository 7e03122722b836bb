/** The one error class of the client. */
import type { components } from './api.ts';
import type { Answer } from './send.ts';

/**
 * Codes of the API, and `unreachable`: no node gave a complete answer.
 * @inline
 */
export type ErrorCode = components['schemas']['ErrorCode'] | 'unreachable';

interface ErrorFacts {
  readonly code: ErrorCode;
  readonly status?: number;
  readonly requestId?: string | null;
  readonly details?: Readonly<Record<string, unknown>>;
  readonly outcome?: 'not_applied' | 'unknown';
  readonly cause?: unknown;
}

/** Refusals of a field, a parameter or a call that the node does not know. */
const NOT_KNOWN = /^(Unknown field|The query parameter .* is not known|\S+ is not a known field|There is no \w+ at this path)/;
const DRAFT_ENDINGS: readonly ErrorCode[] = ['draft_ended', 'draft_not_found', 'context_tombstoned', 'context_purged', 'context_not_found'];
const UPGRADE = ' If the name is right, the node is older than this client: upgrade the nodes first.';
const NO_FEED = 'The node has no feed of changes, so it is older than this client: upgrade the nodes first. If they are up to date, check baseUrl.';

/** A call that failed for good. The message says what is wrong and what to do. */
export class FastpacaError extends Error {
  override readonly name = 'FastpacaError';
  readonly code: ErrorCode;
  /** HTTP status; 0 without an answer. */
  readonly status: number;
  /** `X-Request-Id` of the answer, under which the node logs its own errors. */
  readonly requestId: string | null;
  /** The field, parameter or header at fault. */
  readonly path: string | null;
  /** `unknown`: a write may have been applied. Read the context before you repeat the call. */
  readonly outcome: 'not_applied' | 'unknown';
  /** Further fields of the answer, such as `expected` and `found` of a conflict. */
  readonly details: Readonly<Record<string, unknown>>;

  constructor(message: string, { code, status = 0, requestId = null, details = {}, outcome = 'not_applied', cause }: ErrorFacts) {
    super(message, cause === undefined ? undefined : { cause });
    this.code = code;
    this.status = status;
    this.requestId = requestId;
    this.path = typeof details['path'] === 'string' ? details['path'] : null;
    this.outcome = outcome;
    this.details = details;
  }
}

export function hasCode(error: unknown, code: ErrorCode): boolean {
  return error instanceof FastpacaError && error.code === code;
}

/** The write began before an erasure. Sent again, it would store what was erased. */
export function isErased(error: unknown): boolean {
  return error instanceof FastpacaError && error.details['reason'] === 'erased';
}

/** A conflict with another writer, after which a write may be made again. */
export function isRace(error: unknown): boolean {
  return hasCode(error, 'conflict') && !isErased(error);
}

/** The error of an answer other than 2xx. Proxies answer without the API's JSON. */
export function refusal(response: Answer, text: string): FastpacaError {
  const { status, headers } = response;
  const requestId = headers.get('x-request-id');
  const body = parse(text);
  if (body === null) {
    const message = `${response.url.split('?')[0]} answered ${status} without the API's JSON. Check baseUrl, and the proxy before the nodes.`;
    return new FastpacaError(message, { code: status >= 500 ? 'unreachable' : 'invalid_request', status, requestId, outcome: status >= 500 ? 'unknown' : 'not_applied' });
  }
  const { error, message, outcome, ...details } = body;
  const lacksFeed = error === 'not_found' && /\/v1\/changes(\?|$)/.test(response.url);
  return new FastpacaError(lacksFeed ? NO_FEED : message + (NOT_KNOWN.test(message) ? UPGRADE : ''), { code: error as ErrorCode, status, requestId, details, outcome: outcome === 'unknown' || error === 'internal' ? 'unknown' : 'not_applied' });
}

function parse(text: string): { readonly message: string; readonly [field: string]: unknown } | null {
  try {
    const value = JSON.parse(text);
    return 'error' in value && typeof value.message === 'string' ? value : null;
  } catch {
    return null;
  }
}

/** Whether the refusal of a call on an open draft shows that the node has ended it. */
export function endsDraft(error: unknown): boolean {
  return isErased(error) || DRAFT_ENDINGS.some((code) => hasCode(error, code));
}

/** Who has set a context's settings. Throws if the node is too old to tell. */
export function settersIn({ set_by }: components['schemas']['Context']): components['schemas']['Context']['set_by'] {
  if (set_by !== undefined) return set_by;
  throw new FastpacaError('The node does not tell who has set the settings, so it is older than this client: upgrade the nodes first.', { code: 'invalid_request' });
}
