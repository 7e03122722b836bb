/** A server in place of a model. Its summary is a list of the newest values of its prompt that fit. */
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { count } from '../chats.ts';
import { valuesIn } from './facts.ts';

/** Of the limit. A summary that reaches the limit counts as cut off. */
const FILLED_SHARE = 0.8;

interface Request {
  readonly messages: readonly { readonly role: string; readonly content: string }[];
  readonly max_tokens: number;
}

function summaryOf({ messages, max_tokens: limit }: Request): string {
  const values = messages.flatMap(({ role, content }) =>
    role === 'user' ? valuesIn(content) : [],
  );
  let left = limit * FILLED_SHARE;
  const kept = [...new Set(values.toReversed())].filter((one) => (left -= count(` ${one}`)) >= 0);
  return ['Values:', ...kept.toReversed()].join(' ');
}

export async function startStandIn(): Promise<{ server: Server; url: string }> {
  const server = createServer(async (request, response) => {
    if (request.method !== 'POST') return void response.writeHead(404).end();
    const message = { role: 'assistant', content: summaryOf((await json(request)) as Request) };
    response.end(JSON.stringify({ choices: [{ message, finish_reason: 'stop' }] }));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1` };
}
