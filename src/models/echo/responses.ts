/** The Responses API, as the stand-in serves it. It keeps no state. */
import { randomUUID } from 'node:crypto';
import type { JsonObject } from '../../base/json.ts';
import { MODEL, textOf, wordsOf, type EchoApi, type Message, type Reply } from './reply.ts';

export const responses: EchoApi = {
  path: '/responses',
  schema: {
    type: 'object',
    required: ['input'],
    properties: {
      input: { type: ['string', 'array'], items: { type: 'object' } },
      max_output_tokens: { type: ['integer', 'null'], minimum: 1 },
    },
  },

  promptOf({ input, instructions, tools, max_output_tokens: limit = null }) {
    const items = typeof input === 'string' ? [{ role: 'user', content: input }] : input;
    const system = instructions ? [{ role: 'system', text: textOf(instructions) }] : [];
    const messages = [...system, ...(items as JsonObject[]).map(messageOf)];
    return { messages, tools, outputTokensMax: limit as number | null };
  },

  whole: (reply, request) => responseOf(reply, request, itemOf(reply)),

  events(reply, request) {
    const { text } = reply;
    const item = itemOf(reply);
    const response = responseOf(reply, request, item);
    const unfinished = { status: 'in_progress', incomplete_details: null, output: [], usage: null };
    const emptyItem = { ...item, status: 'in_progress', content: [] };
    const at = { item_id: item['id'], output_index: 0, content_index: 0 };
    const deltaOf = (delta: string) => ({
      type: 'response.output_text.delta',
      ...at,
      delta,
      logprobs: [],
    });
    const events = [
      { type: 'response.created', response: { ...response, ...unfinished } },
      { type: 'response.in_progress', response: { ...response, ...unfinished } },
      { type: 'response.output_item.added', output_index: 0, item: emptyItem },
      { type: 'response.content_part.added', ...at, part: partOf('') },
      ...wordsOf(text).map(deltaOf),
      { type: 'response.output_text.done', ...at, text, logprobs: [] },
      { type: 'response.content_part.done', ...at, part: partOf(text) },
      { type: 'response.output_item.done', output_index: 0, item },
      { type: `response.${statusOf(reply)}`, response },
    ];
    return events.map(
      (event, sequence_number) =>
        `event: ${event.type}\ndata: ${JSON.stringify({ ...event, sequence_number })}`,
    );
  },
};

/** An item without a role is the result of a tool, or something that the model has made. */
function messageOf(item: JsonObject): Message {
  const { role, content, output, type, name = type, arguments: input = '' } = item;
  if (typeof role === 'string') return { role, text: textOf(content) };
  if (output !== undefined) return { role: 'tool', text: textOf(output) };
  return { role: 'assistant', text: `${textOf(name)} ${textOf(input)}` };
}

function statusOf({ isCutOff }: Reply): string {
  return isCutOff ? 'incomplete' : 'completed';
}

function partOf(text: string): JsonObject {
  return { type: 'output_text', text, annotations: [], logprobs: [] };
}

function itemOf(reply: Reply): JsonObject {
  return {
    id: `msg_${randomUUID().replaceAll('-', '')}`,
    type: 'message',
    role: 'assistant',
    status: statusOf(reply),
    content: [partOf(reply.text)],
  };
}

function responseOf(reply: Reply, request: JsonObject, item: JsonObject): JsonObject {
  const { inputTokens, outputTokens, isCutOff } = reply;
  return {
    id: `resp_${randomUUID().replaceAll('-', '')}`,
    object: 'response',
    created_at: Math.floor(Date.now() / 1000),
    model: MODEL,
    status: statusOf(reply),
    error: null,
    incomplete_details: isCutOff ? { reason: 'max_output_tokens' } : null,
    output: [item],
    instructions: request['instructions'] ?? null,
    metadata: request['metadata'] ?? {},
    tools: request['tools'] ?? [],
    tool_choice: request['tool_choice'] ?? 'auto',
    parallel_tool_calls: request['parallel_tool_calls'] ?? true,
    usage: {
      input_tokens: inputTokens,
      input_tokens_details: { cached_tokens: 0 },
      output_tokens: outputTokens,
      output_tokens_details: { reasoning_tokens: 0 },
      total_tokens: inputTokens + outputTokens,
      cost: 0,
    },
  };
}
