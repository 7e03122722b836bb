/** Reads and caches the upstream's list of models. */
import { isObject, type JsonObject } from '../base/json.ts';
import { within } from '../base/pause.ts';

/** Members in the lists of vLLM, Anthropic, LiteLLM, OpenRouter, Groq, Mistral and llama.cpp. */
const SIZE_FIELDS = [
  'max_model_len',
  'max_input_tokens',
  'context_length',
  'context_window',
  'max_context_length',
  'n_ctx',
];

/** Anthropic's list has pages, of 20 models unless the request asks for more. */
const PAGE_SIZE = 1000;
const PAGES_MAX = 10;
const TIMEOUT_MS = 30_000;
/** A slower list serves only later calls. */
const LIST_WAIT_MS = 3000;
/** A short list is that of a server nearby, which may be restarted with another size at any time. */
const LIST_MS = { perModel: 1000, min: 5000, max: 300_000 };
const NO_LIST = [404, 405];

export interface ListedModel {
  readonly id: string;
  /** The tokens that it takes; null if the list does not say. */
  readonly size: number | null;
}

/** The part of an Upstream that its list needs. */
export interface ListServer {
  call(target: string, json: undefined, signal: AbortSignal): Promise<JsonObject>;
}

type Failure = Error & { readonly status: number };

export class ModelList {
  readonly #upstream: ListServer;
  readonly #now: () => number;
  /** The last list that was read. A failed read leaves it in place. */
  #models: readonly ListedModel[] = [];
  #failure: Failure | null = null;
  /** The read under way, and a bounded wait for it. */
  #reading: { readonly done: Promise<void>; readonly waited: Promise<void> } | null = null;
  #dueAt = 0;
  #isUp = false;

  constructor(upstream: ListServer, now: () => number) {
    this.#upstream = upstream;
    this.#now = now;
  }

  /** Waits for a current list. Throws UpstreamError, also for a server that has no list. */
  async ids(): Promise<string[]> {
    const mayRecover = this.#failure !== null && !NO_LIST.includes(this.#failure.status);
    if (mayRecover || this.#dueAt <= this.#now()) await this.#startReading().done;
    if (this.#failure !== null) throw this.#failure;
    return this.#models.map(({ id }) => id);
  }

  /** Waits only until the upstream has answered once. Never rejects. */
  async refresh(): Promise<void> {
    if (!this.#isUp) await this.#startReading().waited;
    else if (this.#dueAt <= this.#now()) this.#startReading();
  }

  /** The upstream has answered another request. */
  noteAnswer(): void {
    this.#isUp = true;
  }

  /** A server with one model takes any name for it. */
  sizeOf(name: string): number | null {
    const isAlone = this.#models.length === 1;
    return this.#models.find(({ id }) => isAlone || id === name)?.size ?? null;
  }

  #startReading() {
    if (this.#reading !== null) return this.#reading;
    const done = this.#read();
    this.#reading = { done, waited: within(LIST_WAIT_MS, done, undefined) };
    return this.#reading;
  }

  async #read(): Promise<void> {
    let ms = LIST_MS.max;
    try {
      this.#models = await listModels(this.#upstream);
      this.#failure = null;
      this.#isUp = true;
      ms = Math.min(ms, Math.max(LIST_MS.min, this.#models.length * LIST_MS.perModel));
    } catch (error) {
      this.#failure = error as Failure;
      // A server may have no list, or give it only to callers with a key of their own.
      const hasAnswered = this.#failure.status > 0 && this.#failure.status < 500;
      this.#isUp ||= hasAnswered;
      if (!hasAnswered) ms = LIST_MS.min;
    }
    this.#dueAt = this.#now() + ms;
    this.#reading = null;
  }
}

/** Throws UpstreamError. */
export async function listModels(
  upstream: ListServer,
  signal = AbortSignal.timeout(TIMEOUT_MS),
): Promise<ListedModel[]> {
  let entries: JsonObject[] = [];
  let target = '/models';
  for (let page = 0; page < PAGES_MAX; page++) {
    const {
      data,
      has_more: hasMore,
      last_id: last,
    } = await upstream.call(target, undefined, signal);
    if (Array.isArray(data)) entries = entries.concat(data.filter(isObject));
    if (hasMore !== true || typeof last !== 'string') break;
    target = `/models?${new URLSearchParams({ limit: String(PAGE_SIZE), after_id: last })}`;
  }
  return entries.flatMap((entry) => {
    const { id } = entry;
    return typeof id === 'string' ? [{ id, size: sizeOf(entry) }] : [];
  });
}

function sizeOf(entry: JsonObject): number | null {
  const fields = { ...(isObject(entry['meta']) && entry['meta']), ...entry };
  const sizes = SIZE_FIELDS.map((field) => fields[field]);
  return (
    sizes.find((size): size is number => Number.isSafeInteger(size) && Number(size) > 0) ?? null
  );
}
