/**
 * Calls of a replay, which the JavaScript client sends and repeats. Its `fetch` is wrapped, because
 * bodies must keep the bytes of the file, and answers the bytes of the node.
 */
import { createClient, FastpacaError, type Call, type ClientOptions } from '../sdk/src/index.ts';
import { messageOf } from '../src/base/errors.ts';

const RESPONSE_TIMEOUT_MS = 15_000;

export interface Answer<T> {
  readonly value: T;
  readonly body: Buffer;
  /** Index of the node that gave it. */
  readonly node: number;
}

type RawCall = Call & { readonly body?: Buffer };

function isTransient(error: unknown): error is FastpacaError {
  return error instanceof FastpacaError && [0, 429, 502, 503, 504].includes(error.status);
}

export class ReplayClient {
  readonly urls: readonly string[];
  retries = 0;
  readonly #deadlineMs: number;
  readonly #apiKey: string;

  constructor(urls: readonly string[], options: { deadlineMs: number; apiKey: string | null }) {
    this.urls = urls;
    this.#deadlineMs = options.deadlineMs;
    this.#apiKey = options.apiKey ?? '';
  }

  /** Calls node `first`, and all nodes if it fails. Throws at a refusal, and at the deadline. */
  async call<T>(call: RawCall, first: number): Promise<Answer<T>> {
    const { method = 'GET', path } = call;
    const deadline = performance.now() + this.#deadlineMs;
    const onRetry = (error: FastpacaError, { pauseMs } = { pauseMs: 0 }): void => {
      if (performance.now() + pauseMs > deadline) {
        const within = `within ${this.#deadlineMs / 1000} s`;
        throw new Error(`${method} /v1${path} found no answer ${within}; last: ${error.message}`);
      }
      this.retries += 1;
    };
    try {
      // A client that knows all nodes would choose one itself, also for reading back.
      return await this.#send<T>(call, { baseUrl: this.urls[first], retries: 0 }).catch((error) => {
        if (!isTransient(error)) throw error;
        onRetry(error);
        return this.#send<T>(call, { baseUrl: this.urls, retries: Infinity, onRetry });
      });
    } catch (error) {
      if (!(error instanceof FastpacaError)) throw error;
      throw new Error(`${method} answered ${error.status} ${error.code}: ${error.message}`);
    }
  }

  /** Asks every node once whether it is ready. `problem` is null, or says why not. */
  readiness(): Promise<{ reachable: boolean; problem: string | null }[]> {
    const ask = async (url: string) => {
      try {
        const signal = AbortSignal.timeout(RESPONSE_TIMEOUT_MS);
        const response = await fetch(`${url}/health/ready`, { signal });
        const text = await response.text();
        return { reachable: true, problem: response.ok ? null : text.slice(0, 200) };
      } catch (error) {
        return { reachable: false, problem: reason(error) };
      }
    };
    return Promise.all(this.urls.map(ask));
  }

  async #send<T>({ body, ...call }: RawCall, options: ClientOptions): Promise<Answer<T>> {
    let last = { body: Buffer.alloc(0), node: 0 };
    const client = createClient({
      ...options,
      apiKey: this.#apiKey,
      timeoutMs: RESPONSE_TIMEOUT_MS,
      fetch: async (url, request) => {
        const response = await fetch(url, { ...request, body: body ?? null });
        const node = this.urls.indexOf(new URL(String(url)).origin);
        last = { body: Buffer.from(await response.clone().arrayBuffer()), node };
        return response;
      },
    });
    // The empty object makes the client declare a JSON body.
    const value = await client.request<T>({ ...call, body: body && {} });
    return { value, ...last };
  }
}

/** `fetch` hides the failure in a cause, which may be a bundle of one failure for each address. */
function reason(error: unknown): string {
  if (error instanceof AggregateError) return error.errors.map(reason).join(', ');
  return error instanceof Error && error.cause ? reason(error.cause) : messageOf(error);
}
