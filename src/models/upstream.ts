/** Client of the operator's model server, which has OpenAI's API. */
import { Readable } from 'node:stream';
import { Agent, type Dispatcher } from 'undici';
import { ApiError } from '../base/errors.ts';
import { isObject, parseOr, type JsonObject } from '../base/json.ts';
import type { Config } from '../config/config.ts';
import { reportReader, type ReportReader } from '../service/index.ts';
import { readRefusal, type Refusal } from './refusal.ts';

/** A stream has about 300 bytes for each token. */
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;
/** A larger body is sent in pieces, which undici does not keep. */
const JOINED_BYTES_MAX = 64 * 1024;
/** Causes of a connection that broke after it was made. */
const BROKEN = /^(?:UND_ERR_SOCKET|ECONNRESET|EPIPE|ETIMEDOUT)$/;
const ERROR_CODE = /^[\w.-]{1,64}$/;
const RETRY_AFTER_MS_MAX = 3_600_000;
/** A shorter key is a placeholder, and may be part of any word. */
const SECRET_CHARS_MIN = 5;

/** Its message has no text of the upstream, which may quote a key or a conversation. */
export class UpstreamError extends Error {
  /** 0: no answer came. 200: the error was within an answer. */
  readonly status: number;
  readonly refusal: Refusal;
  /** The code in the body, as a record may have it. */
  readonly code: string;
  readonly retryAfterMs: number;
  /** The upstream has not refused the request, so its model may have been paid. */
  readonly mayHaveWorked: boolean;

  constructor(
    message: string,
    { status = 0, retryAfterMs = 0, body = '', mayHaveWorked = false } = {},
  ) {
    super(message);
    this.status = status;
    this.refusal = readRefusal(status, body);
    this.code = errorCodeIn(body);
    this.retryAfterMs = retryAfterMs;
    this.mayHaveWorked = mayHaveWorked;
  }

  /** Whether other requests would fail too. */
  get isOutage(): boolean {
    return this.refusal.kind === 'outage' || this.refusal.kind === 'crowded';
  }
}

/** For an error that came with status 200, in place of an answer or within its stream. */
export function errorWithin(error: JsonObject, { mayHaveWorked = false } = {}): UpstreamError {
  const body = JSON.stringify(error);
  return new UpstreamError('the upstream answered with an error', {
    status: 200,
    body,
    mayHaveWorked,
  });
}

export interface UpstreamAnswer {
  readonly status: number;
  readonly headers: Dispatcher.ResponseData['headers'];
  /** Unread, unless the answer is an error. */
  readonly body: Dispatcher.ResponseData['body'];
  /** The body of an error, without the key and the URL's query. */
  readonly text: string;
  readonly error: UpstreamError | null;
  /** Takes the same out of an error that comes within the body. */
  readonly withoutSecrets: (text: string) => string;
}

interface SentBody {
  /** Emptied as they are sent. */
  readonly pieces: Buffer[];
  /** Called once a large body has been sent. */
  readonly onSent?: () => void;
}

interface Sending {
  /** Null: a GET. */
  readonly body: SentBody | null;
  readonly credentials?: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
}

type UpstreamSettings = Pick<NonNullable<Config['upstream']>, 'url' | 'key' | 'timeoutMs'>;

export class Upstream {
  readonly url: string;
  /** The longest silence. */
  readonly timeoutMs: number;
  readonly #base: URL;
  /** Of every request. */
  readonly #headers: Readonly<Record<string, string>>;
  /** Texts that no answer may show. */
  readonly #secrets: readonly string[];
  readonly #agent: Agent;
  #reader: Promise<ReportReader> | undefined;

  constructor({ url, key, timeoutMs }: UpstreamSettings) {
    this.url = url;
    this.timeoutMs = timeoutMs;
    this.#base = new URL(url);
    this.#headers = {
      'content-type': 'application/json',
      // Without this header a server may choose any encoding, and undici decodes none.
      'accept-encoding': 'identity',
      ...(key !== null && { authorization: `Bearer ${key}` }),
    };
    this.#secrets = [key ?? '', this.#base.search.slice(1)];
    this.#agent = new Agent({
      headersTimeout: timeoutMs,
      bodyTimeout: timeoutMs,
      maxResponseSize: ANSWER_BYTES_MAX,
    });
  }

  /** Reads the usage that this server reports. */
  get reader(): Promise<ReportReader> {
    return (this.#reader ??= reportReader(this.url));
  }

  /** Ends the calls that are under way. */
  close(): Promise<void> {
    return this.#agent.destroy();
  }

  /** A GET without `json`. Throws UpstreamError. */
  async call(
    path: string,
    json?: object,
    signal = AbortSignal.timeout(this.timeoutMs),
  ): Promise<JsonObject> {
    const body = json === undefined ? null : { pieces: [Buffer.from(JSON.stringify(json))] };
    const text = await this.open(path, { body, signal })
      .then(async (answer) => answer.error ?? answer.body.text())
      .catch(
        (error: unknown) =>
          new UpstreamError(
            `the upstream did not answer (${causeOf(error)}): check FASTPACA_UPSTREAM_URL`,
            { mayHaveWorked: BROKEN.test(causeOf(error)) },
          ),
      );
    if (text instanceof UpstreamError) throw text;
    const answer = parseOr(text, null);
    if (isObject(answer) && isObject(answer['error'])) throw errorWithin(answer['error']);
    if (isObject(answer)) return answer;
    throw new UpstreamError('the upstream answered without JSON: check FASTPACA_UPSTREAM_URL');
  }

  /** Resolves with the headers of the answer. Throws the errors of undici. */
  async open(path: string, { body, credentials, signal }: Sending): Promise<UpstreamAnswer> {
    const { origin, pathname, search } = this.#base;
    const length = body?.pieces.reduce((sum, piece) => sum + piece.length, 0);
    const { statusCode: status, ...answer } = await this.#agent.request({
      origin,
      path: `${pathname.replace(/\/*$/, path)}${search}`,
      method: body === null ? 'GET' : 'POST',
      headers: { ...credentials, ...this.#headers, 'content-length': length?.toString() },
      body: body && contentOf(body, length ?? 0),
      signal,
    });
    const withoutSecrets = (given: string) => masked(given, this.#secrets);
    if (status < 300) return { ...answer, status, text: '', error: null, withoutSecrets };
    const text = withoutSecrets(await answer.body.text());
    const retryAfterMs = delayOf(String(answer.headers['retry-after']));
    const error = new UpstreamError(`the upstream answered ${status}${adviceFor(status)}`, {
      status,
      body: text,
      retryAfterMs,
    });
    return { ...answer, status, text, error, withoutSecrets };
  }
}

/** undici keeps a buffer until the answer has ended, but not the pieces of a stream. */
function contentOf({ pieces, onSent }: SentBody, length: number): Buffer | Readable {
  if (length <= JOINED_BYTES_MAX) return Buffer.concat(pieces.splice(0));
  return new Readable({
    read() {
      const piece = pieces.shift() ?? null;
      if (piece === null) onSent?.();
      this.push(piece);
    },
  });
}

function masked(text: string, secrets: readonly string[]): string {
  // Some servers write a slash in JSON with a backslash.
  const spellings = secrets.flatMap((secret) => [secret, secret.replaceAll('/', '\\/')]);
  return spellings
    .filter(({ length }) => length >= SECRET_CHARS_MIN)
    .reduce((rest, secret) => rest.replaceAll(secret, '***'), text);
}

/** The code of an error; '' if it has none. Its other texts can quote the conversation. */
function errorCodeIn(text: string): string {
  const body = parseOr(text, null);
  if (!isObject(body)) return '';
  const { code, type } = isObject(body['error']) ? body['error'] : body;
  const name = [code, type].find((each) => typeof each === 'string' && ERROR_CODE.test(each));
  // OpenRouter's errors have only a number.
  return String(name ?? (Number.isSafeInteger(code) ? code : ''));
}

/** The error for a program whose call of the upstream has failed. */
export function failureOf(error: unknown, signal: AbortSignal): ApiError {
  if (signal.aborted) return signal.reason;
  const cause = causeOf(error);
  if (/^UND_ERR_(?:HEADERS|BODY)_TIMEOUT$/.test(cause)) {
    return new ApiError(
      'upstream_timeout',
      'The upstream was silent for longer than FASTPACA_UPSTREAM_TIMEOUT_MS.',
    );
  }
  const isEndless = cause === 'UND_ERR_RES_EXCEEDED_MAX_SIZE';
  return new ApiError(
    'upstream_failed',
    isEndless
      ? `The upstream's answer has more than ${ANSWER_BYTES_MAX} bytes.`
      : `The connection to the upstream failed (${cause}). Check that the model server runs at the URL of --upstream or FASTPACA_UPSTREAM_URL.`,
    BROKEN.test(cause) ? { outcome: 'unknown' } : {},
  );
}

/** Not the message, which may have the URL. */
function causeOf(error: unknown): string {
  const { code, name } = Object(error);
  return typeof code === 'string' ? code : String(name);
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
