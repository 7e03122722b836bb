/** Reports the token counts of an answer's first model call. Later steps send more than the window. */
import type { LanguageModelUsage, TextStreamPart, ToolSet } from 'ai';
import type { Context } from '../context.ts';

type Parts = ReadableStream<TextStreamPart<ToolSet>>;

export class UsageReport {
  readonly #chat: Context;
  readonly #version: number;
  #first: LanguageModelUsage | undefined;

  /** `version`: of the window that the model is sent. */
  constructor(chat: Context, version: number) {
    this.#chat = chat;
    this.#version = version;
  }

  watch(parts: Parts): Parts {
    return parts.pipeThrough(
      new TransformStream({
        transform: (part, controller) => {
          if (part.type === 'finish-step') this.#first ??= part.usage;
          controller.enqueue(part);
        },
      }),
    );
  }

  /** Sends nothing if the provider counted nothing. */
  async send(): Promise<void> {
    const { inputTokens, outputTokens = 0, inputTokenDetails } = this.#first ?? {};
    if (!inputTokens) return;
    await this.#chat.usage({
      version: this.#version,
      input_tokens: inputTokens,
      cached_tokens: Math.min(inputTokens, inputTokenDetails?.cacheReadTokens ?? 0),
      output_tokens: outputTokens,
    });
  }
}
