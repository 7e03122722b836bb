/** The base URLs of the gateway: those that a program can use in place of a provider's. */
import { ApiError } from './errors.ts';

/** Routes below /v1. */
export const BASE_URLS = ['', '/contexts/:id', '/apps/:app'] as const;
export type BaseUrl = (typeof BASE_URLS)[number];

/** The families of APIs. Each may have an upstream of its own. */
export type ModelApi = 'openai' | 'anthropic';

const NAMED = BASE_URLS.filter(Boolean).map((route) => route.replace(/:\w+/, '[^/?]+'));
/** Many programs add a /v1 of their own to a base URL. */
const URL_PARTS = new RegExp(`^/v1(${NAMED.join('|')})?(/v1(?=/))*(/[^?]*)(.*)$`);
const FREE_PATH = /^\/(models|moderations|messages\/count_tokens|responses\/input_tokens)(\/|$)/;

export interface SplitUrl {
  readonly base: string;
  /** A further /v1 followed it. */
  readonly hasFurtherV1: boolean;
  /** As it was written. It begins with a slash. */
  readonly path: string;
  /** With its question mark; '' if there is none. */
  readonly search: string;
}

/** Splits a request's URL behind its longest base URL. Null outside /v1. */
export function splitAtBase(url: string): SplitUrl | null {
  const [, named = '', further, path, search = ''] = URL_PARTS.exec(url) ?? [];
  return path === undefined
    ? null
    : { base: `/v1${named}`, hasFurtherV1: further !== undefined, path, search };
}

/** Null unless the URL is one at which OpenAI serves WebSocket. After 426, Codex uses HTTP at once. */
export function webSocketRefusal(url: string): ApiError | null {
  if (splitAtBase(url)?.path !== '/responses') return null;
  const message = 'The gateway has no WebSocket. Send each request as a POST to this URL.';
  return new ApiError('upgrade_required', message);
}

/** Whether a call at this path of the upstream costs nothing, unless its answer has a usage. */
export function isFreePath(path: string): boolean {
  return FREE_PATH.test(path);
}
