/** Finds the token counts of each model call of an answer. */
import type { LanguageModelCallEndEvent as CallEnd } from 'ai';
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
