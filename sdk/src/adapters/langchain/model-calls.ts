/** The model calls that LangChain's messages tell of. Needs no package of LangChain. */
import type { ModelCall } from '../usage.ts';

export interface Answer {
  readonly id?: string | undefined;
  readonly usage_metadata: {
    readonly input_tokens: number;
    readonly output_tokens?: number;
    readonly input_token_details?: {
      readonly cache_read?: number;
      readonly cache_creation?: number;
    };
  };
  readonly response_metadata?: Readonly<Record<string, unknown>>;
}

/** Fields of `response_metadata`: each provider's package has its own. */
const MODEL_FIELDS = ['model_name', 'model', 'model_id', 'modelVersion'];
/** Answers that one history or checkpointer remembers by name. The oldest are evicted. */
const NAMES_MAX = 100_000;
/** Some providers repeat their ids, such as Ollama its `chatcmpl-123`. */
const UNIQUE_ID_CHARS = 20;

/** Set of the answers that were billed, stored or given as input, which knows their copies too. */
export class KnownAnswers {
  /** A shallow copy has the same `usage_metadata`, and needs no id. */
  readonly #usages = new WeakSet<object>();
  readonly #names = new Set<string>();

  /** Returns whether the answer is new. A node's cache gives one answer to many conversations. */
  add(conversation: string, { id, usage_metadata: usage }: Answer): boolean {
    const isNew = !this.#usages.has(usage);
    this.#usages.add(usage);
    if (!id) return isNew;
    const scope = id.length < UNIQUE_ID_CHARS ? conversation : '';
    const name = `${scope} ${id} ${usage.input_tokens} ${usage.output_tokens}`;
    const wasNamed = this.#names.delete(name);
    this.#names.add(name);
    if (this.#names.size > NAMES_MAX) this.#names.delete(this.#names.values().next().value ?? '');
    return isNew && !wasNamed;
  }
}

export function isAnswer<T extends object>(value: T): value is T & Answer {
  return Number((value as Partial<Answer>).usage_metadata?.input_tokens) > 0;
}

/** A bill only: the application makes the prompt, of which the history is a part. */
export function callOf({ usage_metadata: usage, response_metadata: response }: Answer): ModelCall {
  return {
    inputTokens: usage.input_tokens,
    outputTokens: usage.output_tokens,
    cachedTokens: usage.input_token_details?.cache_read,
    cacheWriteTokens: usage.input_token_details?.cache_creation,
    model: MODEL_FIELDS.map((name) => response?.[name]).find((name) => typeof name === 'string'),
    calibrate: false,
  };
}

/** The answers at any depth of a graph's value. */
export function answersIn(value: unknown): Answer[] {
  const answers: Answer[] = [];
  // A set visits what is added to it meanwhile, and each object once.
  const found = new Set([value]);
  for (const each of found) {
    if (typeof each !== 'object' || each === null || ArrayBuffer.isView(each)) continue;
    if (isAnswer(each)) answers.push(each);
    else {
      const members =
        each instanceof Map || each instanceof Set ? each.values() : Object.values(each);
      for (const member of members) if (typeof member === 'object') found.add(member);
    }
  }
  return answers;
}
