/** Reads the upstream's list of models. */
import { isObject, type JsonObject } from '../base/json.ts';
import type { Upstream } from './upstream.ts';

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

export interface ListedModel {
  readonly id: string;
  /** The tokens that it takes; null if the list does not say. */
  readonly size: number | null;
}

/** Throws UpstreamError. */
export async function listModels(
  upstream: Pick<Upstream, 'call'>,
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
