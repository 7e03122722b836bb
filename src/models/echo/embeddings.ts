/** The stand-in's embeddings: hashed counts of words, so texts that share words are near. */
import { crc32 } from 'node:zlib';
import type { JsonObject } from '../../base/json.ts';
import { CONTEXT_TOKENS, MODEL, tokensOf, TooLongError } from './reply.ts';

export interface EmbeddingsRequest {
  readonly input: string | readonly string[];
  readonly dimensions?: number | null;
  readonly encoding_format?: unknown;
}

const DIMENSIONS_DEFAULT = 256;
/** The bounds are those of OpenAI. */
export const EMBEDDINGS_SCHEMA = {
  type: 'object',
  required: ['input'],
  properties: {
    input: { type: ['string', 'array'], maxItems: 2048, items: { type: 'string' } },
    dimensions: { type: ['integer', 'null'], minimum: 1, maximum: 3072 },
  },
};

/** Throws TooLongError. */
export function embed({ input, dimensions, encoding_format }: EmbeddingsRequest): JsonObject {
  const texts = [input].flat();
  const counts = texts.map(tokensOf);
  const excess = counts.find((count) => count > CONTEXT_TOKENS);
  if (excess !== undefined) throw new TooLongError(excess);

  const data = texts.map((text, index) => {
    const vector = vectorOf(text, dimensions ?? DIMENSIONS_DEFAULT);
    const embedding =
      encoding_format === 'base64' ? Buffer.from(vector.buffer).toString('base64') : [...vector];
    return { object: 'embedding', index, embedding };
  });
  const tokens = counts.reduce((sum, count) => sum + count, 0);
  const usage = { prompt_tokens: tokens, total_tokens: tokens, cost: 0 };
  return { object: 'list', data, model: MODEL, usage };
}

function vectorOf(text: string, dimensions: number): Float32Array {
  const counts = new Float32Array(dimensions);
  for (const word of text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [text]) {
    const at = crc32(word) % dimensions;
    counts[at] = (counts[at] ?? 0) + 1;
  }
  const length = Math.hypot(...counts);
  return counts.map((count) => count / length);
}
