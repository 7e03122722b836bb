/** A stand-in that keeps the bytes of each request, for tests of the transport to the upstream. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { after } from 'node:test';

export interface Received extends Pick<IncomingMessage, 'method' | 'url' | 'headers'> {
  readonly bytes: Buffer;
}
type Script = (out: ServerResponse) => unknown;

export const JSON_HEADERS = { 'content-type': 'application/json' };
export const SSE_HEADERS = { 'content-type': 'text/event-stream' };
export const CHAT = { model: 'gpt-4o', messages: [{ role: 'user' as const, content: 'Q' }] };
export const COMPLETION = {
  model: 'gpt-4o',
  choices: [{ index: 0, message: { role: 'assistant', content: 'A' }, finish_reason: 'stop' }],
};

export function answering(value: object, headers = {}): Script {
  return (out) => out.writeHead(200, { ...JSON_HEADERS, ...headers }).end(JSON.stringify(value));
}

/** Resolves to the port. The server closes after the tests of the file. */
export async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  after(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

/** Each of `next` answers one call, and others get COMPLETION. The list of models is no such call. */
export async function startRawUpstream(server: Server = createServer()) {
  const received: Received[] = [];
  const next: Script[] = [];
  server.on('request', async (request: IncomingMessage, out: ServerResponse) => {
    const { method, url = '', headers } = request;
    const bytes = await buffer(request);
    if (/\/models(?:\?|$)/.test(url)) return answering({ data: [] })(out);
    received.push({ method, url, headers, bytes });
    return (next.shift() ?? answering(COMPLETION))(out);
  });
  const port = await listen(server);
  return { port, url: `http://127.0.0.1:${port}/v1`, received, next };
}
