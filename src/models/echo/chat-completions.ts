/** Chat Completions, as the stand-in serves it. */
import { randomUUID } from 'node:crypto';
import { isObject, stringFrom, type JsonObject } from '../../base/json.ts';
import { MODEL, textOf, wordsOf, type EchoApi, type Message, type Reply } from './reply.ts';

const LIMIT = { type: ['integer', 'null'], minimum: 1 };

export const chatCompletions: EchoApi = {
  path: '/chat/completions',
  schema: {
    type: 'object',
    required: ['messages'],
    properties: {
      messages: { type: 'array', minItems: 1, items: { type: 'object', required: ['role'] } },
      max_tokens: LIMIT,
      max_completion_tokens: LIMIT,
    },
  },

  promptOf: ({ messages, tools, max_tokens, max_completion_tokens }) => ({
    messages: (messages as JsonObject[]).map(messageOf),
    tools,
    outputTokensMax: (max_completion_tokens ?? max_tokens ?? null) as number | null,
  }),

  whole(reply) {
    const message = { role: 'assistant', content: reply.text, refusal: null };
    return {
      ...headOf('chat.completion'),
      choices: [{ index: 0, message, logprobs: null, finish_reason: reasonOf(reply) }],
      usage: usageOf(reply),
    };
  },

  events(reply, { stream_options: options }) {
    const head = headOf('chat.completion.chunk');
    const chunkOf = (delta: JsonObject, finish_reason: string | null = null) => ({
      ...head,
      choices: [{ index: 0, delta, logprobs: null, finish_reason }],
    });
    const chunks: JsonObject[] = [
      chunkOf({ role: 'assistant', content: '' }),
      ...wordsOf(reply.text).map((content) => chunkOf({ content })),
      chunkOf({}, reasonOf(reply)),
    ];
    if (isObject(options) && options['include_usage'] === true) {
      chunks.push({ ...head, choices: [], usage: usageOf(reply) });
    }
    return [...chunks.map((chunk) => `data: ${JSON.stringify(chunk)}`), 'data: [DONE]'];
  },
};

function messageOf({ role, content, tool_calls: calls }: JsonObject): Message {
  return { role: stringFrom(role), text: textOf(content) + (calls ? JSON.stringify(calls) : '') };
}

function headOf(object: string): JsonObject {
  const created = Math.floor(Date.now() / 1000);
  return { id: `chatcmpl-${randomUUID()}`, object, created, model: MODEL };
}

function reasonOf({ isCutOff }: Reply): string {
  return isCutOff ? 'length' : 'stop';
}

function usageOf({ inputTokens, outputTokens }: Reply): JsonObject {
  return {
    prompt_tokens: inputTokens,
    completion_tokens: outputTokens,
    total_tokens: inputTokens + outputTokens,
    cost: 0,
  };
}
