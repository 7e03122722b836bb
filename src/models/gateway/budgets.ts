/** The budget of a conversation: the size of its model, less the answer and the tools. */
import { isObject, type JsonObject } from '../../base/json.ts';
import { loadPricePackage } from '../../service/index.ts';
import type { TooLong } from '../refusal.ts';
import type { Upstream } from '../upstream.ts';
import type { Turn } from './call.ts';

type Request = Pick<Turn, 'protocol' | 'body'>;

/** Of a model that nobody lists. The first "context too long" corrects it. */
const SIZE_DEFAULT = 128_000;
const ANSWER_TOKENS_MAX = 16_384;
const CHARS_PER_TOKEN = 4;
const LIST_MS = 300_000;
const LIST_WAIT_MS = 3000;
/** Members of the model lists of vLLM, OpenRouter, Groq, Mistral and llama.cpp. */
const SIZE_FIELDS = [
  'max_model_len',
  'context_length',
  'context_window',
  'max_context_length',
  'n_ctx',
];

export class Budgets {
  readonly #upstream: Upstream;
  #list: { readonly models: Promise<JsonObject[]>; readonly expiresAt: number } | undefined;

  constructor(upstream: Upstream) {
    this.#upstream = upstream;
  }

  async of(request: Request): Promise<number> {
    const name = request.protocol.modelOf(request.body.fields);
    const models = await this.#models();
    const listed = models.find(({ id }) => id === name) ?? (models.length === 1 ? models[0] : {});
    const fields = { ...(isObject(listed?.['meta']) && listed['meta']), ...listed };
    const told = SIZE_FIELDS.map((field) => fields[field]).find(
      (size): size is number => Number.isSafeInteger(size) && Number(size) > 0,
    );
    if (told !== undefined) return budgetWithin(told, request);
    const { calcPrice } = await loadPricePackage();
    const known =
      calcPrice({}, name, { providerApiUrl: this.#upstream.url }) ?? calcPrice({}, name);
    return budgetWithin(known?.model.context_window ?? SIZE_DEFAULT, request);
  }

  #models(): Promise<JsonObject[]> {
    if (this.#list === undefined || this.#list.expiresAt < Date.now()) {
      const models = this.#upstream
        .call('/models', undefined, AbortSignal.timeout(LIST_WAIT_MS))
        .then(
          ({ data }) => (Array.isArray(data) ? data.filter(isObject) : []),
          () => [],
        );
      this.#list = { models, expiresAt: Date.now() + LIST_MS };
    }
    return this.#list.models;
  }
}

/** The budget that a refusal as too long implies, and the tokens that were sent; each if it tells. */
export function afterRefusal({ limit, sent }: TooLong, request: Request) {
  return { budget: limit && budgetWithin(limit, request), sent: sent ?? undefined };
}

function budgetWithin(size: number, { protocol, body }: Request): number {
  const { answerTokens, fixedChars } = protocol.roomOf(body.fields);
  const answer = answerTokens ?? Math.min(ANSWER_TOKENS_MAX, size / 4);
  const room = size - answer - fixedChars / CHARS_PER_TOKEN;
  return Math.ceil(Math.min(100_000_000, Math.max(size / 4, room)));
}
