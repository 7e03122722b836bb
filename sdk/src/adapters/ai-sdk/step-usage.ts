/** Finds the token counts of each model call of an answer. */
import type { LanguageModelCallEndEvent as CallEnd, UIMessageChunk } from 'ai';
import type { ModelCall } from '../usage.ts';

/** `isWindow`: the first call of the answer is sent only the window. */
export function callOf(end: CallEnd, isWindow: boolean): ModelCall {
  const { inputTokens, outputTokens, inputTokenDetails } = end.usage;
  return {
    inputTokens,
    outputTokens,
    cachedTokens: inputTokenDetails?.cacheReadTokens,
    cacheWriteTokens: inputTokenDetails?.cacheWriteTokens,
    model: end.modelId,
    calibrate: isWindow && !hasSeveralPasses(end),
  };
}

/** The call that a chunk begins, if it tells the input. Claude's does, so a stop loses no bill. */
export function startedCallOf(chunk: UIMessageChunk): (ModelCall & { id: string }) | undefined {
  if (chunk.type !== 'custom' || chunk.kind !== 'anthropic.message_start') return undefined;
  const { id, model, usage } = { ...chunk.providerMetadata?.['anthropic'] };
  const count = (name: string): number => Number(Object(usage)[`${name}_tokens`] ?? 0);
  const [cachedTokens, cacheWriteTokens] = [
    count('cache_read_input'),
    count('cache_creation_input'),
  ];
  return {
    id: String(id),
    inputTokens: count('input') + cachedTokens + cacheWriteTokens,
    outputTokens: count('output'),
    cachedTokens,
    cacheWriteTokens,
    model: typeof model === 'string' ? model : undefined,
    calibrate: false,
  };
}

/** Whether the provider made several passes in one call, whose counts are then their sum. */
function hasSeveralPasses({ content, usage }: CallEnd): boolean {
  // Anthropic lists its passes, such as a compaction of its own.
  const iterations = usage.raw?.['iterations'];
  if (Array.isArray(iterations) && iterations.length > 1) return true;
  // Some providers show their search only by its sources.
  return content.some(
    (part) => part.type === 'source' || ('providerExecuted' in part && part.providerExecuted),
  );
}
