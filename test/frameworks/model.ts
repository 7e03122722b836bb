/** A model with the APIs of Anthropic and OpenAI. It calls a tool once, and remembers a name. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text as readText } from 'node:stream/consumers';
import { after } from 'node:test';

interface ToolCall {
  readonly name: string;
  readonly input: object;
}

export const CALL_ID = 'toolu_mock';

/** Returns its address. It stops after the tests. */
export async function startModel(call: ToolCall): Promise<string> {
  const server = createServer(async (request, response) => {
    const body = await readText(request);
    const name = /My name is (\w+)/.exec(body)?.[1] ?? 'unknown';
    const isAsked = body.includes('What is my name?');
    const isCalling = !isAsked && body.includes(`"${call.name}"`) && !body.includes(CALL_ID);
    const text = isAsked ? `Your name is ${name}.` : `Hello ${name}!`;
    const isOpenAi = request.url?.endsWith('/chat/completions');
    response.writeHead(200, {
      'content-type': isOpenAi ? 'application/json' : 'text/event-stream',
    });
    response.end((isOpenAi ? completion : events)(isCalling ? call : text));
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  after(() => server.closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function completion(answer: string | ToolCall): string {
  const isText = typeof answer === 'string';
  const called = isText ? null : { name: answer.name, arguments: JSON.stringify(answer.input) };
  const message = isText
    ? { role: 'assistant', content: answer }
    : { role: 'assistant', tool_calls: [{ id: CALL_ID, type: 'function', function: called }] };
  return JSON.stringify({
    choices: [{ index: 0, message, finish_reason: isText ? 'stop' : 'tool_calls' }],
  });
}

function events(answer: string | ToolCall): string {
  const isText = typeof answer === 'string';
  const usage = { input_tokens: 1, output_tokens: 1 };
  const id = `msg_${crypto.randomUUID()}`;
  const message = { id, type: 'message', role: 'assistant', model: 'mock', content: [], usage };
  const content_block = isText
    ? { type: 'text', text: '' }
    : { type: 'tool_use', id: CALL_ID, name: answer.name, input: {} };
  const delta = isText
    ? { type: 'text_delta', text: answer }
    : { type: 'input_json_delta', partial_json: JSON.stringify(answer.input) };
  return [
    { type: 'message_start', message },
    { type: 'content_block_start', index: 0, content_block },
    { type: 'content_block_delta', index: 0, delta },
    { type: 'content_block_stop', index: 0 },
    { type: 'message_delta', delta: { stop_reason: isText ? 'end_turn' : 'tool_use' }, usage },
    { type: 'message_stop' },
  ]
    .map((event) => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`)
    .join('');
}
