/** Clients for pages: they get tokens from the application's backend, and cache them. */
import { createClient, type Client } from '../../client/client.ts';

/** A token or JWT, or the result of `createToken`. */
export type TokenAnswer = string | { readonly token: string };

export interface BrowserClientOptions {
  /** Address of a node as the page reaches it, or of several. */
  readonly baseUrl: string | readonly string[];
  /** Asks your backend for a token. Called again before the token expires, and after a 401. */
  readonly token: () => TokenAnswer | PromiseLike<TokenAnswer>;
}

/** A token is replaced after this share of its life. */
const RENEW_RATIO = 0.8;

/** A client for a page, with a cached token in place of a key. */
export function createBrowserClient({ baseUrl, token }: BrowserClientOptions): Client {
  return new TokenCache(token).createClient(baseUrl);
}

export class TokenCache {
  readonly #ask: BrowserClientOptions['token'];
  #cached: { readonly token: string; readonly renewAt: number } | null = null;
  #asking: Promise<string> | null = null;

  constructor(ask: BrowserClientOptions['token']) {
    checkTokenFunction(ask);
    this.#ask = ask;
  }

  /** Concurrent callers share one request. */
  async get(): Promise<string> {
    if (this.#cached !== null && Date.now() < this.#cached.renewAt) return this.#cached.token;
    return (this.#asking ??= this.#renew().finally(() => (this.#asking = null)));
  }

  clear(): void {
    this.#cached = null;
  }

  createClient(baseUrl: BrowserClientOptions['baseUrl'], retries?: number): Client {
    const watched: typeof fetch = async (url, request) => {
      const response = await fetch(url, request);
      if (response.status !== 401) return response;
      const sent = new Headers(request?.headers).get('authorization');
      if (sent === `Bearer ${this.#cached?.token}`) this.clear();
      return response;
    };
    return createClient({ baseUrl, retries, apiKey: () => this.get(), fetch: watched });
  }

  async #renew(): Promise<string> {
    const answer = await this.#ask();
    const token: unknown = typeof answer === 'string' ? answer : answer?.token;
    // The value stays out of the message: it may be a key.
    if (typeof token !== 'string' || !/^[\w-]+\.[\w-]+\.[\w-]+$/.test(token)) {
      throw new TypeError(
        'The function "token" returned no token. Return the result of createToken, or a JWT; never a key.',
      );
    }
    const lifeMs = expiryOf(token) - Date.now();
    // With a wrong clock or without an expiry, the 401 tells when the token has ended.
    this.#cached = { token, renewAt: lifeMs > 0 ? Date.now() + lifeMs * RENEW_RATIO : Infinity };
    return token;
  }
}

export function checkTokenFunction(token: unknown): void {
  if (typeof token === 'function') return;
  throw new TypeError('token must be a function that asks your backend for a token.');
}

/** NaN if the token names none. */
function expiryOf(token: string): number {
  const claims = (token.split('.')[1] ?? '').replaceAll('-', '+').replaceAll('_', '/');
  try {
    return 1000 * (JSON.parse(atob(claims)) as { exp: number }).exp;
  } catch {
    return NaN;
  }
}
