/** Client of the operator's model server, which has OpenAI's API. */
import { Agent, request } from 'undici';
import { isObject, type JsonObject } from '../base/json.ts';

/** A model on a CPU may take minutes for one answer. */
const CALL_MS_MAX = 600_000;
const ANSWER_BYTES_MAX = 8 * 1024 * 1024;
const RETRY_AFTER_MS_MAX = 3_600_000;
/** No two servers word this refusal alike. */
const CONTEXT_FULL = /context.{0,20}(?:length|size|window)|request too large/i;
const TOO_LONG = /too (?:long|large|many tokens)|maximum.{0,40}tokens/i;

/** Its message has no text of the upstream, which may quote a key or a conversation. */
export class UpstreamError extends Error {
  /** 0: no answer came. */
  readonly status: number;
  readonly retryAfterMs: number;
  readonly #body: string;

  constructor(message: string, { status = 0, retryAfterMs = 0, body = '' } = {}) {
    super(message);
    this.status = status;
    this.retryAfterMs = retryAfterMs;
    this.#body = body;
  }

  mentions(pattern: RegExp): boolean {
    return pattern.test(this.#body);
  }

  get isTooLong(): boolean {
    // A timeout or a rate limit may use the vaguer words too.
    const isRefusal = [400, 422].includes(this.status) && this.mentions(TOO_LONG);
    return isRefusal || this.status === 413 || this.mentions(CONTEXT_FULL);
  }

  /** Whether other requests would fail too. */
  get isOutage(): boolean {
    return this.status >= 500 || [0, 401, 402, 408, 429].includes(this.status);
  }
}

export class Upstream {
  readonly url: string;
  readonly #key: string | null;
  readonly #agent = new Agent({
    headersTimeout: CALL_MS_MAX,
    bodyTimeout: CALL_MS_MAX,
    maxResponseSize: ANSWER_BYTES_MAX,
  });

  constructor({ url, key }: { readonly url: string; readonly key: string | null }) {
    this.url = url;
    this.#key = key;
  }

  /** Ends the calls that are under way. */
  close(): Promise<void> {
    return this.#agent.destroy();
  }

  /** A GET without `json`. Throws UpstreamError. */
  async call(path: string, json?: object): Promise<JsonObject> {
    const url = new URL(this.url);
    url.pathname = url.pathname.replace(/\/*$/, path);
    const { status, retryAfter, body } = await this.#send(url, json).catch((error) => {
      const cause = typeof error?.code === 'string' ? error.code : error?.name;
      throw new UpstreamError(
        `the upstream did not answer (${cause}): check FASTPACA_UPSTREAM_URL`,
      );
    });
    if (status >= 300) {
      const message = `the upstream answered ${status}${adviceFor(status)}`;
      throw new UpstreamError(message, { status, body, retryAfterMs: delayOf(retryAfter) });
    }
    try {
      const answer: unknown = JSON.parse(body);
      if (isObject(answer)) return answer;
    } catch {
      // The error of the parser would quote the body.
    }
    throw new UpstreamError('the upstream answered without JSON: check FASTPACA_UPSTREAM_URL');
  }

  async #send(url: URL, json: object | undefined) {
    const answer = await request(url, {
      method: json === undefined ? 'GET' : 'POST',
      headers: {
        'content-type': 'application/json',
        ...(this.#key !== null && { authorization: `Bearer ${this.#key}` }),
      },
      body: json === undefined ? null : JSON.stringify(json),
      dispatcher: this.#agent,
      signal: AbortSignal.timeout(CALL_MS_MAX),
    });
    const retryAfter = String(answer.headers['retry-after']);
    return { status: answer.statusCode, retryAfter, body: await answer.body.text() };
  }
}

function adviceFor(status: number): string {
  if (status === 401 || status === 403) return ': check FASTPACA_UPSTREAM_KEY';
  if (status < 400) return ': set FASTPACA_UPSTREAM_URL to the address that it redirects to';
  const isRefusal = [400, 404, 422].includes(status);
  return isRefusal ? ': check the model, and that FASTPACA_UPSTREAM_URL has its /v1' : '';
}

/** Retry-After has seconds or a date. */
function delayOf(header: string): number {
  const ms = /^[\d.]+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - Date.now();
  return Math.min(RETRY_AFTER_MS_MAX, Math.max(0, ms || 0));
}
