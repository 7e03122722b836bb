/** Requests and answers of Chat Completions and of the Responses API, for the scripted model. */
import type { ServerResponse } from 'node:http';

/** A part of a message. All fields but the first two are those of the Messages API. */
export interface Block {
  readonly type?: string;
  readonly text?: string;
  readonly name?: string;
  readonly input?: object;
  readonly content?: string | readonly Block[];
  readonly signature?: string;
}

/** A message of Chat Completions or of the Messages API, or an item of the Responses API. */
export interface Item {
  readonly type?: string;
  readonly role?: string;
  readonly content?: string | readonly Block[] | null;
  readonly output?: string;
  readonly name?: string;
  readonly arguments?: string;
  readonly tools?: readonly object[];
  readonly tool_calls?: readonly { readonly function: Item }[];
}

export interface Body {
  readonly model: string;
  readonly stream?: boolean;
  readonly stream_options?: { readonly include_usage?: boolean };
  readonly instructions?: string;
  readonly system?: string | readonly Block[];
  readonly thinking?: object;
  readonly tools?: readonly object[];
  readonly messages?: readonly Item[];
  readonly input?: readonly Item[];
}

export interface ToolCall {
  readonly name: string;
  readonly namespace?: string;
  readonly arguments: object;
}

/** A text, or the call of a tool. `tool_search` is the Responses API's search for deferred tools. */
export type Answer = string | ToolCall;

export interface Reply {
  readonly id: string;
  readonly answer: Answer;
  /** With the tokens that were read from the cache or written to it. */
  readonly inputTokens: number;
  readonly cacheReadTokens: number;
  readonly cacheWriteTokens: number;
  readonly outputTokens: number;
}

const CREATED = 1_767_225_600;

export function itemsOf(body: Body): readonly Item[] {
  return body.messages ?? body.input ?? [];
}

export function blocksOf({ content }: Item): readonly Block[] {
  return typeof content === 'string' ? [{ type: 'text', text: content }] : (content ?? []);
}

export function textOf(item: Item): string {
  const texts = blocksOf(item).map((block) => block.text ?? textOf(block));
  return item.output ?? texts.join('');
}

/** The text of the newest question or result. Pydantic AI can put a system message after it. */
export function lastTextOf(body: Body): string {
  return textOf(itemsOf(body).findLast(({ role }) => role !== 'system') ?? {});
}

export function sendJson(out: ServerResponse, status: number, value: object): void {
  out.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(value));
}

/** Refuses a request that is too long, with the status and the words of OpenAI. */
export function sendTooLong(out: ServerResponse): void {
  const error = {
    message:
      'Your input exceeds the context window of this model. Please adjust your input and try again.',
    type: 'invalid_request_error',
    param: 'input',
    code: 'context_length_exceeded',
  };
  sendJson(out, 400, { error });
}

export function sendCompletion(out: ServerResponse, body: Body, reply: Reply): void {
  const head = { id: `chatcmpl-${reply.id}`, created: CREATED, model: body.model };
  const message = chatMessage(reply);
  const finish_reason = typeof reply.answer === 'string' ? 'stop' : 'tool_calls';
  const usage = {
    prompt_tokens: reply.inputTokens,
    completion_tokens: reply.outputTokens,
    total_tokens: reply.inputTokens + reply.outputTokens,
  };
  if (!body.stream) {
    const choices = [{ index: 0, message, finish_reason }];
    return sendJson(out, 200, { ...head, object: 'chat.completion', choices, usage });
  }
  const chunks: object[] = [
    { choices: [{ index: 0, delta: message, finish_reason: null }] },
    { choices: [{ index: 0, delta: {}, finish_reason }] },
  ];
  if (body.stream_options?.include_usage) chunks.push({ choices: [], usage });
  out.writeHead(200, { 'content-type': 'text/event-stream' });
  for (const chunk of chunks) {
    const data = { ...head, object: 'chat.completion.chunk', ...chunk };
    out.write(`data: ${JSON.stringify(data)}\n\n`);
  }
  out.end('data: [DONE]\n\n');
}

function chatMessage({ id, answer }: Reply): object {
  if (typeof answer === 'string') return { role: 'assistant', content: answer };
  const called = { name: answer.name, arguments: JSON.stringify(answer.arguments) };
  const call = { index: 0, id: `call_${id}`, type: 'function', function: called };
  return { role: 'assistant', content: null, tool_calls: [call] };
}

export function sendResponse(out: ServerResponse, body: Body, reply: Reply): void {
  const head = {
    id: `resp_${reply.id}`,
    object: 'response',
    created_at: CREATED,
    model: body.model,
  };
  const item = outputItem(reply);
  const usage = {
    input_tokens: reply.inputTokens,
    output_tokens: reply.outputTokens,
    total_tokens: reply.inputTokens + reply.outputTokens,
  };
  const response = { ...head, status: 'completed', output: [item], usage };
  if (!body.stream) return sendJson(out, 200, response);
  const events = [
    { type: 'response.created', response: { ...head, status: 'in_progress', output: [] } },
    { type: 'response.output_item.added', output_index: 0, item },
    { type: 'response.output_item.done', output_index: 0, item },
    { type: 'response.completed', response },
  ];
  out.writeHead(200, { 'content-type': 'text/event-stream' });
  for (const [sequence_number, event] of events.entries()) {
    out.write(`event: ${event.type}\ndata: ${JSON.stringify({ ...event, sequence_number })}\n\n`);
  }
  out.end();
}

function outputItem({ id, answer }: Reply): object {
  if (typeof answer === 'string') {
    const content = [{ type: 'output_text', text: answer, annotations: [] }];
    return { type: 'message', id: `msg_${id}`, status: 'completed', role: 'assistant', content };
  }
  const call = { call_id: `call_${id}`, status: 'completed' };
  if (answer.name === 'tool_search') {
    const search = { execution: 'client', arguments: answer.arguments };
    return { type: 'tool_search_call', id: `tsc_${id}`, ...call, ...search };
  }
  return {
    type: 'function_call',
    id: `fc_${id}`,
    ...call,
    ...answer,
    arguments: JSON.stringify(answer.arguments),
  };
}
