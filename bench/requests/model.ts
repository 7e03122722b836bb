/** A stand-in for a model server with all three APIs. It parses no request, however large. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

export const ANSWER = 'The lamp is ordered, and will arrive on Monday morning.';
const CHAT = { id: 'chatcmpl-1', created: 1, model: 'gpt-4.1' };
const CHAT_USAGE = { prompt_tokens: 100, completion_tokens: 10 };
const USAGE = { input_tokens: 100, output_tokens: 10 };
const MESSAGE = { id: 'msg_1', type: 'message', role: 'assistant', model: 'claude', usage: USAGE };
const TEXT = { type: 'text', text: ANSWER };

type Piece = string | Buffer;

function event(data: JsonEvent): string {
  return `${data.type ? `event: ${data.type}\n` : ''}data: ${JSON.stringify(data)}\n\n`;
}

type JsonEvent = { readonly type?: string } & Record<string, unknown>;

function chat(isStreamed: boolean): Piece[] {
  const message = { role: 'assistant', content: ANSWER };
  const choice = { index: 0, finish_reason: 'stop', [isStreamed ? 'delta' : 'message']: message };
  const whole = { ...CHAT, choices: [choice], usage: CHAT_USAGE };
  return isStreamed ? [event(whole), 'data: [DONE]\n\n'] : [JSON.stringify(whole)];
}

function messages(isStreamed: boolean): Piece[] {
  const end = { stop_reason: 'end_turn' };
  if (!isStreamed) return [JSON.stringify({ ...MESSAGE, content: [TEXT], ...end })];
  return [
    { type: 'message_start', message: { ...MESSAGE, content: [] } },
    { type: 'content_block_start', index: 0, content_block: TEXT },
    { type: 'content_block_stop', index: 0 },
    { type: 'message_delta', delta: end, usage: USAGE },
    { type: 'message_stop' },
  ].map(event);
}

/** Like OpenAI, it repeats members of the request: in a stream at the beginning and at the end. */
function responses(isStreamed: boolean, repeated: Buffer): Piece[] {
  const content = [{ ...TEXT, type: 'output_text', annotations: [] }];
  const output = [{ type: 'message', id: 'msg_1', role: 'assistant', content }];
  const response = (fields: object): Piece[] => [
    '{"id":"resp_1","object":"response",',
    repeated,
    JSON.stringify(fields).slice(1),
  ];
  const whole = response({ status: 'completed', output, usage: USAGE });
  if (!isStreamed) return whole;
  const around = (type: string, pieces: Piece[]): Piece[] => [
    `event: ${type}\ndata: {"type":"${type}","response":`,
    ...pieces,
    '}\n\n',
  ];
  return [
    ...around('response.created', response({ status: 'in_progress', output: [] })),
    event({ type: 'response.output_text.delta', output_index: 0, delta: ANSWER }),
    ...around('response.completed', whole),
  ];
}

export async function startModel() {
  const answerTo = (path: string): Piece[] => {
    if (path.endsWith('/responses')) return responses(model.isStreamed, model.repeated);
    if (path.endsWith('/messages')) return messages(model.isStreamed);
    if (path.endsWith('/chat/completions')) return chat(model.isStreamed);
    return [JSON.stringify({ data: [], usage: CHAT_USAGE })];
  };
  const server = createServer((request, response) => {
    request.resume().once('end', () => {
      const type = model.isStreamed ? 'text/event-stream' : 'application/json';
      response.writeHead(200, { 'content-type': type });
      for (const piece of answerTo(request.url ?? '')) response.write(piece);
      response.end();
    });
  });
  server.keepAliveTimeout = 0;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const model = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`,
    isStreamed: false,
    /** The members that a response repeats, each followed by a comma. */
    repeated: Buffer.alloc(0) as Buffer,
    close: () => server.close().closeAllConnections(),
  };
  return model;
}
