/** Reports the token counts of an answer's first model call. Later steps send more than the window. */
import type { TextStreamPart, ToolSet } from 'ai';
import type { Context } from '../../client/context.ts';
import { hasCode } from '../../client/errors.ts';

type Part = TextStreamPart<ToolSet>;

export class UsageReport {
  readonly #chat: Context;
  readonly #version: number;
  #first: Extract<Part, { type: 'finish-step' }> | undefined;
  /** The provider ran tools in the first call, so its counts are the sum of several passes. */
  #isSum = false;

  /** `version`: of the window that the model is sent. */
  constructor(chat: Context, version: number) {
    this.#chat = chat;
    this.#version = version;
  }

  watch(parts: ReadableStream<Part>): ReadableStream<Part> {
    return parts.pipeThrough(
      new TransformStream({
        transform: (part, controller) => {
          if (this.#first === undefined) this.#isSum ||= showsSeveralPasses(part);
          if (part.type === 'finish-step') this.#first ??= part;
          controller.enqueue(part);
        },
      }),
    );
  }

  /** Sends nothing if the provider counted nothing. */
  async send(): Promise<void> {
    const { inputTokens, outputTokens = 0, inputTokenDetails } = this.#first?.usage ?? {};
    if (!inputTokens) return;
    const cached = Math.min(inputTokens, inputTokenDetails?.cacheReadTokens ?? 0);
    const written = Math.min(inputTokens - cached, inputTokenDetails?.cacheWriteTokens ?? 0);
    const model = this.#first?.response.modelId;
    const usage = {
      version: this.#version,
      input_tokens: inputTokens,
      cached_tokens: cached,
      output_tokens: outputTokens,
    };
    try {
      await this.#chat.usage({
        ...usage,
        ...(model && { model }),
        ...(written > 0 && { cache_write_tokens: written }),
        ...(this.#isSum && { calibrate: false }),
      });
    } catch (error) {
      if (!hasCode(error, 'invalid_request')) throw error;
      // Older nodes refuse these fields. They learn from every report, so a sum would shrink the window.
      if (!this.#isSum) await this.#chat.usage(usage);
    }
  }
}

function showsSeveralPasses(part: Part): boolean {
  // Some providers show their search only by its sources.
  if (part.type === 'source') return true;
  if (part.type !== 'finish-step') return 'providerExecuted' in part && !!part.providerExecuted;
  // Anthropic lists its passes, such as a compaction of its own.
  const iterations = part.usage.raw?.['iterations'];
  return Array.isArray(iterations) && iterations.length > 1;
}
