/** The window that a write asks for with its answer, which saves the read after every question. */
import { DIALECTS } from '../base/dialects.ts';
import { closed, invalid, validate, type ValueOf } from '../base/validation.ts';
import { PROVIDERS, type CacheTtl } from '../providers/index.ts';

/** Parameters that a window takes both in a query and in the body of a write. */
export const WINDOW_OPTIONS = {
  for: {
    type: 'string',
    enum: PROVIDERS,
    description: "Messages in this provider's request shape; absent: as stored.",
  },
  dialect: {
    type: 'string',
    enum: DIALECTS,
    description: "With for: replaces the context's dialect for this answer.",
  },
  ui_steps: {
    type: 'boolean',
    default: false,
    description: 'With for=ai-sdk: steps of stored UI messages stay UI messages.',
  },
  cache: {
    type: 'string',
    enum: ['5m', '1h', 'off'],
    description: "With for: adds marks for the provider's prompt cache; absent: off.",
  },
  budget_tokens: {
    type: 'integer',
    minimum: 1,
    maximum: 100_000_000,
    description: 'Replaces token_budget for this answer.',
  },
  full: {
    type: 'boolean',
    default: false,
    description: 'The whole stored window, regardless of the budget.',
  },
} as const;

export const WINDOW_REQUEST = closed(
  {
    ...WINDOW_OPTIONS,
    attachments: { type: 'string', enum: ['inline', 'links'] },
  },
  [],
);

export type WindowRequest = ValueOf<typeof WINDOW_REQUEST>;

/** The answer of an append, a rewind or the end of a draft. */
export interface Written {
  /** A JSON object and a line break. */
  readonly body: string;
  readonly replayed: boolean;
  /** The window to add to the answer, and its version. */
  readonly window?:
    | { readonly request: WindowRequest; readonly version: number; readonly isReplay: boolean }
    | undefined;
}

/** Null if no window is wanted. Throws ApiError invalid_request. */
export function windowRequest(value: unknown): WindowRequest | null {
  if (value === undefined || value === false) return null;
  if (value === true) return {};
  if (typeof value !== 'object') {
    throw invalid('window', 'window must be true or an object such as {"for":"openai"}.');
  }
  validate(WINDOW_REQUEST, value, 'window');
  cacheTtlOf(value as WindowRequest, 'window.cache');
  assertDialect(value as WindowRequest, 'window.dialect');
  assertUiSteps(value as WindowRequest, 'window.ui_steps');
  return value as WindowRequest;
}

/** Throws ApiError invalid_request. */
export function assertDialect(
  options: { readonly for?: string | null; readonly dialect?: string | null },
  path = 'dialect',
): void {
  if (options.dialect == null || options.for != null) return;
  throw invalid(path, `${path} requires for: pass one of ${PROVIDERS.join(', ')}.`);
}

/** Throws ApiError invalid_request. */
export function assertUiSteps(
  options: { readonly for?: string | null; readonly ui_steps?: boolean },
  path = 'ui_steps',
): void {
  if (options.ui_steps === true && options.for !== 'ai-sdk')
    throw invalid(path, `${path} requires for=ai-sdk.`);
}

interface CacheOptions {
  readonly for?: string | null;
  readonly cache?: CacheTtl | 'off' | null;
}

/** Undefined if no marks are wanted. Throws ApiError invalid_request. */
export function cacheTtlOf(
  { for: provider, cache }: CacheOptions,
  path = 'cache',
): CacheTtl | undefined {
  if (cache == null || cache === 'off') return undefined;
  if (provider != null) return cache;
  throw invalid(path, `${path}=${cache} requires for: pass one of ${PROVIDERS.join(', ')}.`);
}
