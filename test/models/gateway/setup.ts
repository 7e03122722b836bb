/** A stand-in for a model server, and a store whose gateway calls it. */
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text as bodyOf } from 'node:stream/consumers';
import { after } from 'node:test';
import OpenAI from 'openai';
import { Gateway } from '../../../src/models/gateway/gateway.ts';
import { Upstream } from '../../../src/models/upstream.ts';
import type { CountedCall } from '../../../src/telemetry/metrics.ts';
import { startApi } from '../../http/tables.ts';
import { call } from '../../support/processes.ts';

export const UPSTREAM_KEY = 'the-key-of-the-upstream';
const USAGE = { prompt_tokens: 20, completion_tokens: 5 };

export interface Seen {
  readonly path: string;
  readonly text: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Record<string, unknown>;
  readonly out: ServerResponse;
}
type Script = (seen: Seen) => unknown;

export const user = (content: string) => ({ role: 'user' as const, content });

export function event({ out }: Seen, data: object | string): void {
  if (!out.headersSent) out.writeHead(200, { 'content-type': 'text/event-stream' });
  out.write(`data: ${typeof data === 'string' ? data : JSON.stringify(data)}\n\n`);
}

export function delta(seen: Seen, fields: object, finish_reason: string | null = null): void {
  const choices = [{ index: 0, delta: fields, finish_reason }];
  event(seen, { id: 'c', object: 'chat.completion.chunk', model: 'gpt-4o', choices });
}

export function endChat(seen: Seen, reason = 'stop'): void {
  delta(seen, {}, reason);
  event(seen, { id: 'c', choices: [], usage: USAGE });
  event(seen, '[DONE]');
  seen.out.end();
}

export function json({ out }: Seen, value: object, status = 200, headers = {}): void {
  out.writeHead(status, { 'content-type': 'application/json', ...headers });
  out.end(JSON.stringify(value));
}

export function respond(seen: Seen, output: readonly object[]): void {
  const usage = { input_tokens: 20, output_tokens: 5 };
  const response = { id: 'r', object: 'response', status: 'completed', output, usage };
  if (seen.body['stream'] !== true) return json(seen, response);
  event(seen, { type: 'response.created', response: { ...response, output: [], usage: null } });
  event(seen, { type: 'response.completed', response });
  seen.out.end();
}

/** Answers in the API and form that was asked for. */
export function say(seen: Seen, content: string): void {
  if (seen.path.endsWith('/responses')) {
    const parts = [{ type: 'output_text', text: content, annotations: [] }];
    const id = `msg_${content.replaceAll(/\W/g, '')}`;
    respond(seen, [
      { id, type: 'message', role: 'assistant', status: 'completed', content: parts },
    ]);
  } else if (seen.body['stream'] === true) {
    delta(seen, { role: 'assistant', content });
    endChat(seen);
  } else {
    const choices = [{ index: 0, message: { role: 'assistant', content }, finish_reason: 'stop' }];
    json(seen, { id: 'c', object: 'chat.completion', model: 'gpt-4o', choices, usage: USAGE });
  }
}

/** Each of `next` answers one call. Others get "A" and the number of the call. */
export async function startModel() {
  const model = { url: '', seen: [] as Seen[], next: [] as Script[] };
  const server = createServer(async (request, out) => {
    const [text, path = ''] = [await bodyOf(request), request.url?.split('?')[0]];
    const seen = { path, text, headers: request.headers, body: JSON.parse(text || '{}'), out };
    if (path.endsWith('/models'))
      return json(seen, { data: [{ id: 'gpt-4o' }, { id: 'small', max_model_len: 4000 }] });
    const number = model.seen.push(seen);
    return model.next.length > 0 ? model.next.shift()?.(seen) : say(seen, `A${number}`);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  after(() => server.close().closeAllConnections());
  model.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`;
  return model;
}

/** Texts of Chat Completions' messages or of the Responses API's items. */
export function textsOf(messages: unknown): string[] {
  return (messages as { content?: string | { text?: string }[] | null }[]).map(({ content }) =>
    typeof content === 'string' ? content : (content ?? []).map(({ text }) => text).join(''),
  );
}

export async function storedTexts(url: string, id: string): Promise<string[]> {
  const { json: page } = await call(`${url}/v1/contexts/${id}/messages?limit=1000`);
  return (page['messages'] as { parts: { text?: string }[] }[]).map(({ parts }) =>
    parts.map(({ text }) => text).join(''),
  );
}

export async function startGateway({
  env = {},
  timeoutMs = 60_000,
  callsMax = 100,
  upstream = '',
} = {}) {
  const model = await startModel();
  const config = { url: upstream || model.url, key: UPSTREAM_KEY, timeoutMs };
  const counted: CountedCall[] = [];
  const metrics = { modelCalled: (each: CountedCall) => void counted.push(each) };
  const logger = { warn() {}, info() {}, error() {} };
  const { app, node } = await startApi({
    env,
    gatewayOver: (store) =>
      new Gateway({ store, logger, metrics, callsMax, upstream: new Upstream(config) }),
  });
  const url = await app.listen({ host: '127.0.0.1', port: 0 });
  return {
    model,
    url,
    node,
    counted,
    /** `id` null: the base URL without a context. */
    client: (id: string | null, options = {}) =>
      new OpenAI({
        baseURL: `${url}/v1${id === null ? '' : `/contexts/${id}`}`,
        apiKey: 'none',
        maxRetries: 0,
        ...options,
      }),
    stored: (id: string) => storedTexts(url, id),
    get: async (path: string) => (await call(`${url}/v1/contexts/${path}`)).json,
  };
}
