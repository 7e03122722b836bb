/** Finds the token counts of each model call in the stream of an answer. */
import type { TextStreamPart, ToolSet } from 'ai';
import type { UsageReporter } from '../usage.ts';

type Part = TextStreamPart<ToolSet>;

/** Passes the parts on, and reports each step that ends. `isWindow`: the first one is sent only the window. */
export function reportSteps(
  parts: ReadableStream<Part>,
  usage: UsageReporter,
  isWindow: boolean,
): ReadableStream<Part> {
  let isWindowOnly = isWindow;
  return parts.pipeThrough(
    new TransformStream({
      transform(part, controller) {
        isWindowOnly &&= !showsMoreInput(part);
        if (part.type === 'finish-step') {
          const { inputTokens, outputTokens, inputTokenDetails } = part.usage;
          usage.add({
            inputTokens,
            outputTokens,
            cachedTokens: inputTokenDetails?.cacheReadTokens,
            cacheWriteTokens: inputTokenDetails?.cacheWriteTokens,
            model: part.response.modelId,
            calibrate: isWindowOnly,
          });
        }
        controller.enqueue(part);
      },
    }),
  );
}

/** Whether the provider made several passes in one call, whose counts are then their sum. */
function showsMoreInput(part: Part): boolean {
  // Some providers show their search only by its sources.
  if (part.type === 'source') return true;
  if (part.type !== 'finish-step') return 'providerExecuted' in part && !!part.providerExecuted;
  // Anthropic lists its passes, such as a compaction of its own.
  const iterations = part.usage.raw?.['iterations'];
  return Array.isArray(iterations) && iterations.length > 1;
}
