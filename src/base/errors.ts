/** Catalogue of API errors. Handlers throw ApiError, and src/http answers it as JSON. A test compares docs/reference/api.md. */

export const ERROR_STATUS = {
  invalid_request: 400,
  invalid_context_id: 400,
  invalid_json: 400,
  unauthorized: 401,
  forbidden: 403,
  context_not_found: 404,
  draft_not_found: 404,
  not_found: 404,
  message_not_found: 404,
  conflict: 409,
  message_exists: 409,
  context_exists: 409,
  context_tombstoned: 409,
  context_purged: 409,
  idempotency_conflict: 409,
  claim_held: 409,
  draft_ended: 409,
  archive_off: 409,
  would_lose_quorum: 409,
  context_lost: 410,
  payload_too_large: 413,
  unsupported_media_type: 415,
  upgrade_required: 426,
  rate_limited: 429,
  overloaded: 429,
  raft_unavailable: 503,
  timeout: 503,
  archive_unavailable: 503,
  issuer_unavailable: 503,
  read_only: 503,
  upstream_failed: 502,
  upstream_timeout: 504,
  internal: 500,
} as const;

export type ErrorCode = keyof typeof ERROR_STATUS;

/** Values of the field `reason`. The OpenAPI document lists them, and a generated client throws on others. */
export const ERROR_REASONS = ['finished', 'deleted', 'stopped', 'expired', 'erased'] as const;

/** Further fields of the answer: path, expected, found, outcome … */
export type ErrorFields = Readonly<Record<string, string | number | boolean | readonly string[]>> & { readonly reason?: (typeof ERROR_REASONS)[number] };

/** Retry-After of a 503 that lasts until an operator acts. The clients of all releases give up at once above 60. */
export const PERMANENT_SECONDS = 120;

/** Conflicts that a retry cannot resolve. A retry after a stop or an erasure could even undo that action. */
const LASTING_CONFLICTS: readonly ErrorCode[] = ['message_exists', 'context_exists', 'context_tombstoned', 'context_purged', 'idempotency_conflict', 'draft_ended', 'archive_off', 'would_lose_quorum'];
/** The field `limit` of a refusal by `max_usd_per_day`. */
export const DAILY_LIMIT = 'usd_per_day';
/** Limits that do not reset every minute. */
const LASTING_LIMITS: readonly unknown[] = [DAILY_LIMIT, 'contexts'];

export const ARCHIVE_UNUSABLE = "This node cannot use the archive: it is off, belongs to another cluster, has gone back, or is set up wrongly. A retry does not help. An operator must act; 'fastpaca archive status' names the cause.";

/** An error for the client. */
export class ApiError extends Error {
  readonly code: ErrorCode;
  readonly status: number;
  readonly fields: ErrorFields;
  /** Retry-After header; only for 429 and 503. */
  readonly retryAfterSeconds: number | null;

  constructor(code: ErrorCode, message: string, fields: ErrorFields = {}, retryAfterSeconds = 1) {
    super(message);
    this.name = 'ApiError';
    this.code = code;
    this.status = ERROR_STATUS[code];
    this.fields = fields;
    this.retryAfterSeconds = this.status === 503 || this.status === 429 ? retryAfterSeconds : null;
  }

  toBody(): Record<string, unknown> {
    return { error: this.code, message: this.message, ...this.fields };
  }

  /** Decodes the result of toBody; null for other values. */
  static fromBody(value: unknown, retryAfterSeconds?: number): ApiError | null {
    if (typeof value !== 'object' || value === null || !('error' in value) || !('message' in value)) return null;
    const { error: code, message, ...fields } = value;
    return typeof code === 'string' && Object.hasOwn(ERROR_STATUS, code) ? new ApiError(code as ErrorCode, String(message), fields as ErrorFields, retryAfterSeconds) : null;
  }
}

/** For requests that are interrupted because the node stops. */
export function stopping(fields: ErrorFields = {}): ApiError {
  return new ApiError('raft_unavailable', 'This node is stopping. Use another node.', fields);
}

/** A handler for `catch` that gives null for an ApiError with one of these codes, and throws any other error. */
export function nullOn(...codes: ErrorCode[]): (error: unknown) => null {
  return (error) => {
    if (error instanceof ApiError && codes.includes(error.code)) return null;
    throw error;
  };
}

/** For `catch`: null if the archive is down, or has lost what was asked for. */
export const nullIfUnreadable = nullOn('archive_unavailable', 'context_lost');

/** For `catch`: null for an error that blames the request. */
export function nullIfRefused(error: unknown): null {
  if (error instanceof ApiError && error.status < 429) return null;
  throw error;
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** The node cannot start. The message is one line. */
export class StartError extends Error {}

/** A restore is refused or has failed. The message is one line, written for people. */
export class RestoreError extends Error {}

/** Whether the archive cannot give a context until an operator acts. Work on many contexts goes on without it. */
export function isLoss(error: unknown): boolean {
  if (!(error instanceof ApiError)) return false;
  return error.code === 'context_lost' || (error.code === 'archive_unavailable' && (error.retryAfterSeconds ?? 0) >= PERMANENT_SECONDS);
}

/** Whether an error with a status that invites a retry (409, 429, 503) will outlast the retries. */
export function isLasting(error: ApiError): boolean {
  if (LASTING_CONFLICTS.includes(error.code) || isErasure(error)) return true;
  if (LASTING_LIMITS.includes(error.fields['limit'])) return true;
  return (error.retryAfterSeconds ?? 0) >= PERMANENT_SECONDS;
}

/** Whether an erasure has ended the call that got this error. */
export function isErasure(error: unknown): boolean {
  if (!(error instanceof ApiError)) return false;
  return error.code === 'context_purged' || error.fields['reason'] === 'erased';
}

/** For requests whose client has disconnected. */
export function disconnected(): ApiError {
  return new ApiError('invalid_request', 'The client disconnected before its answer was ready.');
}
