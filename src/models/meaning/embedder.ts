/**
 * Client of OpenAI's POST /embeddings. It sends only `model` and `input`: vLLM refuses `dimensions`
 * for most models, and every server answers with numbers by default.
 */
import { randomInt } from 'node:crypto';
import { isObject, type JsonObject } from '../../base/json.ts';
import type { EmbeddingSettings } from '../../config/upstream-settings.ts';
import { CallMeter, completed, refused, withInputTokens, type MeterParts } from '../call-meter.ts';
import { recordInLedger, type Ledger, type LedgerParts } from '../ledger-record.ts';
import { UpstreamError, type Upstream } from '../upstream.ts';
import { SHORTER_LENGTHS, type Outcome } from './call-planner.ts';

export const CALL_MS_MAX = 30_000;
/** Statuses that one text can cause. A firewall refuses with 403. */
const REFUSALS = [400, 403, 413, 422];
/** The same, but also of passing faults. llama.cpp refuses a long text with 500. */
const UNCLEAR_STATUSES = [200, 500];
/** A proxy's report that it passed the call on, and got no answer. */
const PROXY_STATUSES = [502, 504];
/** The bound of pgvector. */
const DIMENSIONS_MAX = 16_000;

/** Of length 1. */
export type Vector = readonly number[];

export interface EmbedderOptions extends MeterParts, LedgerParts {
  readonly upstream: Upstream;
  readonly model: string;
  readonly prefixes: EmbeddingSettings['prefixes'];
}

interface Sending {
  readonly ledger: Ledger;
  readonly signal: AbortSignal;
}

/** All methods throw UpstreamError. */
export class Embedder {
  /** The name under which vectors are stored. Without a passage prefix, it is the model's own. */
  readonly model: string;
  /** Of the last answer. 0 before the first one. */
  dimensions = 0;
  /** False before the first answer, and from a failure until the next answer. */
  isAnswering = false;
  readonly #options: EmbedderOptions;
  readonly #questions = new Set<Promise<unknown>>();

  constructor(options: EmbedderOptions) {
    const { model, prefixes } = options;
    this.#options = options;
    this.model = prefixes.passage === '' ? model : `${model} ${JSON.stringify(prefixes.passage)}`;
  }

  /**
   * Sends a text that every model takes. After the first, a cache in between cannot know it, and
   * it is as long as a fully shortened text, so a server that is short of memory fails for both.
   */
  async check(signal: AbortSignal): Promise<void> {
    const unique = `Hello ${randomInt(2 ** 32)}.`.padEnd(Math.min(...SHORTER_LENGTHS), ' Hello.');
    const text = this.dimensions === 0 ? 'Hello.' : unique;
    await this.embedPassages([text], { ledger: { tenant: '' }, signal });
  }

  /** Embeds questions, and shortens them if the server refuses them. */
  async embed(questions: readonly string[], sending: Sending): Promise<(Vector | null)[]> {
    const call = this.#ask(questions, sending);
    this.#questions.add(call);
    return call.finally(() => this.#questions.delete(call));
  }

  /** Waits only for the questions that are under way now, so later ones cannot stop the backlog. */
  async afterQuestions(): Promise<void> {
    await Promise.allSettled(this.#questions);
  }

  /** Makes one call, in which equal texts are sent once. */
  async embedPassages(texts: readonly string[], sending: Sending): Promise<(Vector | null)[]> {
    const distinct = [...new Set(texts)];
    const input = distinct.map((text) => this.#options.prefixes.passage + text);
    const vectors = await this.#call(input, sending);
    return texts.map((text) => vectors[distinct.indexOf(text)] ?? null);
  }

  async #ask(questions: readonly string[], sending: Sending): Promise<Vector[]> {
    const input = questions.map((text) => this.#options.prefixes.query + text);
    try {
      return await this.#call(input, sending);
    } catch (error) {
      const length = SHORTER_LENGTHS.find((max) => questions.some((text) => text.length > max));
      const outcome = error instanceof UpstreamError ? outcomeOf(error) : null;
      if (length === undefined || (outcome !== 'refused' && outcome !== 'unclear')) throw error;
      const shorter = questions.map((text) => shortened(text, length));
      return this.#ask(shorter, sending);
    }
  }

  async #call(texts: readonly string[], { ledger, signal }: Sending): Promise<Vector[]> {
    const { upstream, model } = this.#options;
    const meter = new CallMeter(this.#options, { prefix: 'embedding-', model, isAside: true });
    // Half of a surrogate pair is no valid JSON to most servers.
    const body = { model, input: texts.map((text) => text.toWellFormed()) };
    const bounded = AbortSignal.any([signal, AbortSignal.timeout(CALL_MS_MAX)]);
    const response = await upstream.call('/embeddings', body, bounded).catch((error) => {
      // A check after a rate limit would only use up the next request.
      if (error.status !== 429) this.isAnswering = false;
      void recordInLedger(this.#options, { ledger, meter, outcome: refused(error) });
      // To an operator, the upstream is the server of the chats.
      error.message = error.message.replace(/^the upstream/, 'the embedding server');
      throw error;
    });
    const outcome = completed(withInputTokens(response));
    void recordInLedger(this.#options, { ledger, meter, outcome });
    const vectors = vectorsIn(response, texts.length);
    this.dimensions = vectors?.[0]?.length ?? this.dimensions;
    this.isAnswering = vectors !== null;
    if (vectors !== null) return vectors;
    const advice = `check that FASTPACA_EMBEDDING_MODEL is an embedding model of ${upstream.names.url}`;
    const message = `the embedding server answered without a vector for each text: ${advice}`;
    throw new UpstreamError(message, { status: 200, mayHaveWorked: true });
  }
}

export function shortened(text: string, length: number): string {
  return text.trim().slice(0, length);
}

export function outcomeOf({ status, refusal, mayHaveWorked }: UpstreamError): Outcome {
  if (mayHaveWorked) return status === 200 ? 'garbled' : 'lost';
  if (refusal.kind === 'crowded') return 'down';
  // OpenAI refuses a call above the quota with 429.
  if (refusal.kind === 'tooLong' || REFUSALS.includes(status)) return 'refused';
  if (status === 429) return 'limited';
  if (PROXY_STATUSES.includes(status)) return 'lost';
  return UNCLEAR_STATUSES.includes(status) ? 'unclear' : 'down';
}

/** In the order of the texts. Null unless each has exactly one, which is valid. */
function vectorsIn({ data }: JsonObject, count: number): Vector[] | null {
  if (!Array.isArray(data) || data.length !== count || !data.every(isObject)) return null;
  const hasIndexes = data.some(({ index }) => index !== undefined && index !== null);
  // Gemini leaves out an index of 0.
  const byIndex = new Map(
    data.map((item, i) => [hasIndexes ? Number(item['index'] ?? 0) : i, item]),
  );
  const vectors = data
    .map((_, i) => unitVector(byIndex.get(i)?.['embedding']))
    .filter((vector) => vector !== null);
  const isUniform = vectors.every(({ length }) => length === vectors[0]?.length);
  return vectors.length === count && isUniform ? vectors : null;
}

/** Rounded, which shortens its text. Postgres also refuses a number that is too small for a real. */
function unitVector(embedding: unknown): Vector | null {
  if (!Array.isArray(embedding) || embedding.length > DIMENSIONS_MAX) return null;
  if (!embedding.every(Number.isFinite)) return null;
  const length = Math.hypot(...embedding);
  return length === 0 ? null : embedding.map((value) => Math.round((value / length) * 1e6) / 1e6);
}
