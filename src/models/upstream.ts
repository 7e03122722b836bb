/** Client of a model server of the operator. */
import { Readable } from 'node:stream';
import type { Dispatcher } from 'undici';
import type { ModelApi } from '../base/base-urls.ts';
import { ApiError } from '../base/errors.ts';
import { isObject, parseOr, type JsonObject } from '../base/json.ts';
import {
  EMBEDDING_SETTINGS,
  UPSTREAM_SETTINGS,
  type Endpoint,
  type SettingNames,
} from '../config/upstream-settings.ts';
import { reportReader, type ReportReader } from '../prices/index.ts';
import { decompressed, type AnswerBody } from './answer-body.ts';
import { createDispatcher, explainFailure, type ConnectionSettings } from './connection.ts';
import { readRefusal, type Refusal } from './refusal.ts';
import { ModelSizes } from './model-sizes.ts';

/** A larger body is sent in pieces, which undici does not keep. */
const JOINED_BYTES_MAX = 64 * 1024;
const ERROR_CODE = /^[\w.-]{1,64}$/;
const RETRY_AFTER_MS_MAX = 3_600_000;
/** A shorter key is a placeholder, and may be part of any word. */
const SECRET_CHARS_MIN = 5;
/** The API version for a request that names none. */
const ANTHROPIC_VERSION = '2023-06-01';

/** An upstream's error. The message omits its text, which may quote a key or a conversation. */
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

/** Wraps an error that came with status 200, in place of an answer or within its stream. */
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
  readonly body: AnswerBody;
  /** The URL that was called, without its query. */
  readonly address: string;
  readonly names: SettingNames;
  /** Dollars, if a header says what the call has cost. */
  readonly chargedUsd: number | null;
  /** The body of an error, without the key and the URL's query. */
  readonly text: string;
  readonly error: UpstreamError | null;
  /** Takes the same out of an error that comes within the body. */
  readonly withoutSecrets: (text: string) => string;
}

interface SentBody {
  readonly type: string;
  /** Emptied as they are sent. */
  readonly pieces: Buffer[];
  /** Called once the pieces are no longer held. */
  readonly onSent?: () => void;
}

interface Sending {
  /** The API of the request. Defaults to the upstream's. */
  readonly api?: ModelApi;
  /** The body; null for a GET. */
  readonly body: SentBody | null;
  readonly headers?: Readonly<Record<string, string>>;
  /** Parameters as they stand in a URL. Those of the upstream's own URL replace them. */
  readonly query?: readonly string[];
  readonly signal: AbortSignal;
}

export type UpstreamSettings = Endpoint &
  ConnectionSettings & {
    /** The API of the calls that the store makes by itself. Absent: OpenAI's. */
    readonly api?: ModelApi;
    /** Names of the settings, for error messages. Defaults to the variables of that API. */
    readonly names?: SettingNames;
  };

/** An error of a connection, with the address that was called and the settings that name it. */
interface CallFailure extends Error {
  upstream?: Pick<UpstreamAnswer, 'address' | 'names'>;
}

export class Upstream {
  readonly url: string;
  /** The longest silence. */
  readonly timeoutMs: number;
  readonly api: ModelApi;
  readonly names: SettingNames;
  readonly sizes: ModelSizes;
  readonly #base: URL;
  readonly #key: string | null;
  /** Texts that no answer may show. */
  readonly #secrets: readonly string[];
  readonly #agent: Dispatcher;
  #reader: Promise<ReportReader> | undefined;

  constructor(settings: UpstreamSettings) {
    const { url, key, timeoutMs, api = 'openai' } = settings;
    this.url = url;
    this.timeoutMs = timeoutMs;
    this.#base = new URL(url);
    this.api = api;
    this.names = settings.names ?? UPSTREAM_SETTINGS[api];
    this.#key = key;
    const parameters = [...this.#base.searchParams].filter(([name]) => !name.includes('version'));
    this.#secrets = [
      key ?? '',
      this.#base.search.slice(1),
      ...parameters.map(([, value]) => value),
    ];
    this.#agent = createDispatcher(settings);
    this.sizes = new ModelSizes(this);
  }

  get hasKey(): boolean {
    return this.#key !== null;
  }

  /** Reads the usage that this server reports. */
  get reader(): Promise<ReportReader> {
    return (this.#reader ??= reportReader(this.url));
  }

  /** The provider that the records of its calls name. */
  async provider(): Promise<string> {
    const read = await this.reader;
    return read({ id: 'unsent' }, true).details?.billing?.provider ?? '';
  }

  /** Ends the calls that are under way. */
  close(): Promise<void> {
    return this.#agent.destroy();
  }

  /** A GET without `json`. `target`: a path, which may have a query. Throws UpstreamError. */
  async call(
    target: string,
    json?: object,
    signal = AbortSignal.timeout(this.timeoutMs),
  ): Promise<JsonObject> {
    const [path = '', search] = target.split('?');
    const query = search?.split('&') ?? [];
    const body = json === undefined ? null : jsonBody(json);
    const unanswered = (error: unknown): never => {
      const { cause, remedy, mayHaveWorked } = explainFailure(error, this.names);
      const advice = remedy === null ? `: check ${this.names.url}` : `. ${remedy}`;
      const message = `the upstream did not answer (${cause}) at ${this.#addressOf(path)}${advice}`;
      throw new UpstreamError(message, { mayHaveWorked });
    };
    const opened = await this.open(path, { body, query, signal }).catch(unanswered);
    if (opened.error !== null) throw opened.error;
    const answer = parseOr(await opened.body.text().catch(unanswered), null);
    if (isObject(answer) && isObject(answer['error'])) {
      const error = errorWithin(answer['error']);
      error.message += ` (${this.names.url})`;
      throw error;
    }
    if (isObject(answer)) return withCharge(answer, opened.chargedUsd);
    const fault = answer === null ? 'without JSON' : 'in another format';
    throw new UpstreamError(`the upstream answered ${fault}: check ${urlCheckOf(this.names.url)}`);
  }

  /** Resolves with the headers of the answer. Throws the errors of undici. */
  async open(path: string, sending: Sending): Promise<UpstreamAnswer> {
    const called = { address: this.#addressOf(path), names: this.names };
    const locate = (error: CallFailure): void => void (error.upstream = called);
    try {
      const { statusCode: status, headers, body: raw } = await this.#request(path, sending);
      const body = (await decompressed({ headers, body: raw })).on('error', locate);
      return await this.#answerOf({ status, headers, body, ...called });
    } catch (error) {
      if (error instanceof Error) locate(error);
      throw error;
    }
  }

  #request(path: string, { api = this.api, body, headers = {}, query = [], signal }: Sending) {
    const { origin, search, searchParams } = this.#base;
    const isFree = (parameter: string): boolean =>
      [...new URLSearchParams(parameter).keys()].every((name) => !searchParams.has(name));
    const parameters = [search.slice(1), ...query.filter(isFree)].filter(Boolean).join('&');
    const length = body?.pieces.reduce((sum, piece) => sum + piece.length, 0);
    const ofBody = body && { 'content-type': body.type, 'content-length': String(length) };
    return this.#agent.request({
      origin,
      path: `${this.#pathOf(path)}${parameters && `?${parameters}`}`,
      method: body === null ? 'GET' : 'POST',
      headers: { ...this.#headersFor(api, headers), ...ofBody },
      body: body && contentOf(body, length ?? 0),
      signal,
    });
  }

  #headersFor(api: ModelApi, given: Readonly<Record<string, string>>): Record<string, string> {
    // A compressor may hold back the events of a stream.
    const headers: Record<string, string> = { ...given, 'accept-encoding': 'identity' };
    if (api === 'anthropic') headers['anthropic-version'] ??= ANTHROPIC_VERSION;
    if (this.#key === null) return headers;
    // vLLM reads only this one, also in Anthropic's API.
    headers['authorization'] = `Bearer ${this.#key}`;
    if (api === 'anthropic') headers['x-api-key'] = this.#key;
    return headers;
  }

  #pathOf(path: string): string {
    return `${this.#base.pathname.replace(/\/+$/, '')}${path}`;
  }

  #addressOf(path: string): string {
    return `${this.#base.origin}${this.#pathOf(path)}`;
  }

  async #answerOf(
    head: Pick<UpstreamAnswer, 'status' | 'headers' | 'body' | 'address' | 'names'>,
  ): Promise<UpstreamAnswer> {
    const { status } = head;
    const withoutSecrets = (given: string) => masked(given, this.#secrets);
    const answer = { ...head, chargedUsd: chargeIn(head.headers), withoutSecrets };
    if (status < 300) return { ...answer, text: '', error: null };
    const text = withoutSecrets(await answer.body.text());
    const retryAfterMs = delayOf(String(answer.headers['retry-after']));
    const details = { status, body: text, retryAfterMs };
    const error = new UpstreamError(`the upstream answered ${status}`, details);
    error.message +=
      error.refusal.kind === 'content'
        ? ': it refuses the contents'
        : adviceFor(status, this.names);
    return { ...answer, text, error };
  }
}

function jsonBody(json: object): SentBody {
  return { type: 'application/json', pieces: [Buffer.from(JSON.stringify(json))] };
}

/** LiteLLM's header. It is 0 for a model whose price LiteLLM does not know. */
function chargeIn(headers: UpstreamAnswer['headers']): number | null {
  const usd = Number(headers['x-litellm-response-cost']);
  return usd > 0 ? usd : null;
}

function withCharge(response: JsonObject, cost: number | null): JsonObject {
  const { usage } = response;
  return cost === null || !isObject(usage) ? response : { ...response, usage: { ...usage, cost } };
}

/** undici keeps a buffer until the answer has ended, but not the pieces of a stream. */
function contentOf({ pieces, onSent }: SentBody, length: number): Buffer | Readable {
  if (length <= JOINED_BYTES_MAX) {
    onSent?.();
    return Buffer.concat(pieces.splice(0));
  }
  const content = new Readable({
    read() {
      this.push(pieces.shift() ?? null);
    },
  });
  // The last piece is read only when the socket has taken the others.
  return content.once('close', () => onSent?.());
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
  const { address, names = UPSTREAM_SETTINGS.openai } =
    (error as CallFailure | null)?.upstream ?? {};
  const { cause, remedy, mayHaveWorked } = explainFailure(error, names);
  const upstream = address === undefined ? 'upstream' : `upstream at ${address}`;
  if (/^UND_ERR_(?:HEADERS|BODY)_TIMEOUT$/.test(cause)) {
    return new ApiError(
      'upstream_timeout',
      `The ${upstream} was silent for longer than FASTPACA_UPSTREAM_TIMEOUT_MS.`,
    );
  }
  const setting = names.option === undefined ? names.url : `${names.option} or ${names.url}`;
  const advice = remedy ?? `Check that the model server runs at the URL of ${setting}.`;
  return new ApiError(
    'upstream_failed',
    `The call of the ${upstream} failed (${cause}). ${advice}`,
    mayHaveWorked ? { outcome: 'unknown' } : {},
  );
}

function adviceFor(status: number, { url, key }: SettingNames): string {
  if (status === 401 || status === 403) return `: check ${key}`;
  if (status < 400) return `: set ${url} to the address that it redirects to`;
  if (![400, 404, 422].includes(status)) return ` (${url})`;
  return `: check the model, and ${urlCheckOf(url)}`;
}

function urlCheckOf(setting: string): string {
  const needsV1 = setting === UPSTREAM_SETTINGS.openai.url || setting === EMBEDDING_SETTINGS.url;
  return needsV1 ? `that ${setting} has its /v1` : setting;
}

/** Retry-After has seconds or a date. */
function delayOf(header: string): number {
  const ms = /^[\d.]+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - Date.now();
  return Math.min(RETRY_AFTER_MS_MAX, Math.max(0, ms || 0));
}
