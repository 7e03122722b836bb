/**
 * Client of OpenAI's POST /embeddings. It sends only `model` and `input`: vLLM refuses `dimensions`
 * for most models, and every server answers with numbers by default.
 */
import { isObject, type JsonObject } from '../../base/json.ts';
import { CallMeter, completed, refused, withInputTokens, type MeterParts } from '../call-meter.ts';
import { recordInLedger, type Ledger, type LedgerParts } from '../ledger-record.ts';
import { UpstreamError, type Upstream } from '../upstream.ts';

export const CALL_MS_MAX = 30_000;
/** A text that every model takes. Its call tells a refused text from a server that refuses all. */
const CONTROL_TEXT = 'Hello.';
/** The lengths at which a refused text is tried again. Small models take 128 to 512 tokens. */
const SHORTER_LENGTHS = [400, 200, 100];
/**
 * Statuses that one text can cause. llama.cpp refuses a long one with 500, and a firewall with 403.
 * 0 is no answer, as when a call is too large for a slow server.
 */
const STATUSES_OF_TEXTS = [0, 200, 400, 403, 413, 422, 500];
/** The bound of pgvector. */
const DIMENSIONS_MAX = 16_000;

/** Of length 1. */
export type Vector = readonly number[];

export interface EmbedderOptions extends MeterParts, LedgerParts {
  readonly upstream: Upstream;
  readonly model: string;
}

interface Sending {
  readonly ledger: Ledger;
  readonly signal: AbortSignal;
}

/** All methods throw UpstreamError. */
export class Embedder {
  readonly model: string;
  /** Of the last answer. 0 before the first one, and after a failure. */
  dimensions = 0;
  readonly #options: EmbedderOptions;

  constructor(options: EmbedderOptions) {
    this.#options = options;
    this.model = options.model;
  }

  async check(signal: AbortSignal): Promise<void> {
    await this.#call([CONTROL_TEXT], { ledger: { tenant: '' }, signal });
  }

  /** Null for a text that the server refuses at every length. */
  async embed(texts: readonly string[], sending: Sending): Promise<(Vector | null)[]> {
    const vectors = await this.#attempt(texts, sending);
    if (vectors !== null) return vectors;
    await this.check(sending.signal);
    return this.#embedRefused(texts, sending);
  }

  async #embedRefused(texts: readonly string[], sending: Sending): Promise<(Vector | null)[]> {
    if (texts.length === 1) return [await this.#embedShorter(texts[0] ?? '', sending)];
    const vectors: (Vector | null)[] = [];
    const middle = texts.length >> 1;
    for (const half of [texts.slice(0, middle), texts.slice(middle)]) {
      const own = (await this.#attempt(half, sending)) ?? (await this.#embedRefused(half, sending));
      vectors.push(...own);
    }
    return vectors;
  }

  async #embedShorter(text: string, sending: Sending): Promise<Vector | null> {
    for (const length of [text.length, ...SHORTER_LENGTHS]) {
      const [vector] = (await this.#attempt([text.trim().slice(0, length)], sending)) ?? [];
      if (vector !== undefined) return vector;
    }
    await this.check(sending.signal);
    return null;
  }

  /** Null if the failure may be due to the texts. */
  async #attempt(texts: readonly string[], sending: Sending): Promise<Vector[] | null> {
    try {
      return await this.#call(texts, sending);
    } catch (error) {
      if (!(error instanceof UpstreamError) || sending.signal.aborted) throw error;
      if (STATUSES_OF_TEXTS.includes(error.status)) return null;
      throw error;
    }
  }

  async #call(texts: readonly string[], { ledger, signal }: Sending): Promise<Vector[]> {
    const { upstream, model } = this.#options;
    const meter = new CallMeter(this.#options, { prefix: 'embedding-', model, isAside: true });
    // Half of a surrogate pair is no valid JSON to most servers.
    const body = { model, input: texts.map((text) => text.toWellFormed()) };
    const bounded = AbortSignal.any([signal, AbortSignal.timeout(CALL_MS_MAX)]);
    const response = await upstream.call('/embeddings', body, bounded).catch((error) => {
      this.dimensions = 0;
      void recordInLedger(this.#options, { ledger, meter, outcome: refused(error) });
      // To an operator, the upstream is the server of the chats.
      error.message = error.message.replace(/^the upstream/, 'the embedding server');
      throw error;
    });
    const outcome = completed(withInputTokens(response));
    void recordInLedger(this.#options, { ledger, meter, outcome });
    const vectors = vectorsIn(response, texts.length);
    this.dimensions = vectors?.[0]?.length ?? 0;
    if (vectors !== null) return vectors;
    const advice = `check that FASTPACA_EMBEDDING_MODEL is an embedding model of ${upstream.names.url}`;
    const message = `the embedding server answered without a vector for each text: ${advice}`;
    throw new UpstreamError(message, { status: 200 });
  }
}

/** In the order of the texts. Null unless each has a valid one. */
function vectorsIn({ data }: JsonObject, count: number): Vector[] | null {
  const items = Array.isArray(data) ? data.filter(isObject) : [];
  // Gemini leaves out an index of 0.
  const indexOf = (item: JsonObject): number => Number(item['index'] ?? 0);
  const vectors = items
    .toSorted((a, b) => indexOf(a) - indexOf(b))
    .map(({ embedding }) => unitVector(embedding))
    .filter((vector) => vector !== null);
  const isUniform = vectors.every(({ length }) => length === vectors[0]?.length);
  return items.length === count && vectors.length === count && isUniform ? vectors : null;
}

/** Rounded, which shortens its text. Postgres also refuses a number that is too small for a real. */
function unitVector(embedding: unknown): Vector | null {
  if (!Array.isArray(embedding) || embedding.length > DIMENSIONS_MAX) return null;
  if (!embedding.every(Number.isFinite)) return null;
  const length = Math.hypot(...embedding);
  return length === 0 ? null : embedding.map((value) => Math.round((value / length) * 1e6) / 1e6);
}
