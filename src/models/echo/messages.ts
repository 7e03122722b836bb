/** Anthropic's Messages API, as the stand-in serves it. */
import { randomUUID } from 'node:crypto';
import { stringFrom, type JsonObject } from '../../base/json.ts';
import { MODEL, textOf, wordsOf, type EchoApi, type Reply } from './reply.ts';

export const messages: EchoApi = {
  path: '/messages',
  schema: {
    type: 'object',
    required: ['messages'],
    properties: {
      messages: { type: 'array', minItems: 1, items: { type: 'object', required: ['role'] } },
      max_tokens: { type: 'integer', minimum: 0 },
    },
  },

  promptOf: ({ system, messages: sent, tools, max_tokens }) => ({
    messages: [
      ...(system ? [{ role: 'system', content: system }] : []),
      ...(sent as JsonObject[]),
    ].map(({ role, content }) => ({ role: stringFrom(role), text: textOf(content) })),
    tools,
    outputTokensMax: (max_tokens ?? null) as number | null,
  }),

  whole: (reply) => ({
    ...headOf(),
    content: [{ type: 'text', text: reply.text }],
    ...endOf(reply),
    usage: usageOf(reply),
  }),

  events(reply) {
    const started = { content: [], stop_reason: null, stop_sequence: null };
    const usage = { ...usageOf(reply), output_tokens: 0 };
    const events = [
      { type: 'message_start', message: { ...headOf(), ...started, usage } },
      { type: 'content_block_start', index: 0, content_block: { type: 'text', text: '' } },
      ...wordsOf(reply.text).map((text) => ({
        type: 'content_block_delta',
        index: 0,
        delta: { type: 'text_delta', text },
      })),
      { type: 'content_block_stop', index: 0 },
      { type: 'message_delta', delta: endOf(reply), usage: usageOf(reply) },
      { type: 'message_stop' },
    ];
    return events.map((event) => `event: ${event.type}\ndata: ${JSON.stringify(event)}`);
  },
};

function headOf(): JsonObject {
  const id = `msg_${randomUUID().replaceAll('-', '')}`;
  return { id, type: 'message', role: 'assistant', model: MODEL };
}

function endOf({ isCutOff }: Reply): JsonObject {
  return { stop_reason: isCutOff ? 'max_tokens' : 'end_turn', stop_sequence: null };
}

function usageOf({ inputTokens, outputTokens }: Reply): JsonObject {
  return { input_tokens: inputTokens, output_tokens: outputTokens, cost: 0 };
}
