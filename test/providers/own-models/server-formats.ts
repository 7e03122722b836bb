/** The three formats of llama-server as an application uses them: answers stay as they came. */
import assert from 'node:assert/strict';
import { call } from '../../support/processes.ts';

export type Json = ReturnType<typeof JSON.parse>;

export interface Format {
  readonly name: string;
  readonly path: string;
  readonly request: (window: Json, options: { hasTools: boolean; tokensMax: number }) => Json;
  /** `ids`: of the answer's calls. `tokens`: of the whole prompt. */
  readonly read: (answer: Json) => { message: Json; ids: string[]; tokens: number; cached: number };
  readonly results: (ids: readonly string[], text: string) => Json[];
}

/** POST, or GET without a body. Any refusal fails the test. */
export async function post(url: string, body?: object): Promise<Json> {
  const { status, text, json } = await call(url, body === undefined ? 'GET' : 'POST', body);
  assert.ok(status < 300, `${url}: ${status} ${text}\n${JSON.stringify(body)}`);
  return json;
}

const TOOL = { name: 'find_order', description: 'Finds an order by its number.' };
const parameters = { type: 'object', properties: { order: { type: 'string' } } };

export const FORMATS: readonly Format[] = [
  {
    name: 'openai',
    path: '/v1/chat/completions',
    request: ({ messages }, { hasTools, tokensMax }) => ({
      messages,
      max_tokens: tokensMax,
      tools: hasTools ? [{ type: 'function', function: { ...TOOL, parameters } }] : [],
    }),
    read: ({ choices: [{ message }], usage }) => ({
      message,
      ids: (message.tool_calls ?? []).map(({ id }: Json) => id),
      tokens: usage.prompt_tokens,
      cached: usage.prompt_tokens_details.cached_tokens,
    }),
    results: (ids, content) => ids.map((id) => ({ role: 'tool', tool_call_id: id, content })),
  },
  {
    name: 'anthropic',
    path: '/v1/messages',
    request: ({ system, messages }, { hasTools, tokensMax }) => ({
      system,
      messages,
      max_tokens: tokensMax,
      tools: hasTools ? [{ ...TOOL, input_schema: parameters }] : [],
    }),
    read: ({ role, content, usage }) => ({
      message: { role, content },
      ids: content.flatMap(({ type, id }: Json) => (type === 'tool_use' ? [id] : [])),
      tokens: usage.input_tokens + usage.cache_read_input_tokens,
      cached: usage.cache_read_input_tokens,
    }),
    results: (ids, content) => [
      {
        role: 'user',
        content: ids.map((id) => ({ type: 'tool_result', tool_use_id: id, content })),
      },
    ],
  },
  {
    name: 'openai-responses',
    path: '/v1/responses',
    request: ({ instructions, input }, { hasTools, tokensMax }) => ({
      instructions,
      input,
      max_output_tokens: tokensMax,
      tools: hasTools ? [{ type: 'function', ...TOOL, parameters }] : [],
    }),
    read: ({ output, usage }) => ({
      message: { role: 'assistant', parts: output },
      ids: output.flatMap(({ call_id: id }: Json) => id ?? []),
      tokens: usage.input_tokens,
      cached: usage.input_tokens_details.cached_tokens,
    }),
    results: (ids, output) => [
      {
        role: 'tool',
        parts: ids.map((id) => ({ type: 'function_call_output', call_id: id, output })),
      },
    ],
  },
];
