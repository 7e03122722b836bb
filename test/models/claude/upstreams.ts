/** Two stand-ins for the upstreams of one node: one with OpenAI's API, and one with Anthropic's. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text as bodyOf } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import type { ModelApi } from '../../../src/base/base-urls.ts';
import { json, say, type Seen } from '../gateway/setup.ts';
import { answer, text } from './setup.ts';

const PAGE_SIZE = 20;
const MODELS: Record<ModelApi, readonly { readonly id: string }[]> = {
  openai: [{ id: 'gpt-4o' }, { id: 'o3' }],
  anthropic: Array.from({ length: 25 }, (_, i) => ({ id: `own-${i}`, max_input_tokens: 9000 + i })),
};

function pageOf(api: ModelApi, query: URLSearchParams): object {
  const all = MODELS[api];
  const start = all.findIndex(({ id }) => id === query.get('after_id')) + 1;
  const data = all.slice(start, start + PAGE_SIZE);
  return { data, has_more: start + PAGE_SIZE < all.length, last_id: data.at(-1)?.id };
}

/** Each of `next` answers one call. */
async function startUpstream(t: TestContext, api: ModelApi) {
  const state = {
    seen: [] as Seen[],
    lists: [] as Seen[],
    next: [] as ((seen: Seen) => void)[],
    listStatus: 200,
  };
  const reply = (seen: Seen): void =>
    api === 'openai' ? say(seen, 'Said by openai') : answer(seen, [text('Said by anthropic')]);
  const server = createServer(async (request, out) => {
    const { pathname: path, searchParams } = new URL(request.url ?? '', 'http://upstream');
    const sent = await bodyOf(request);
    const body = JSON.parse(sent || '{}');
    const seen = { path, text: sent, headers: request.headers, body, out };
    state[path === '/v1/models' ? 'lists' : 'seen'].push(seen);
    if (path === '/v1/models') json(seen, pageOf(api, searchParams), state.listStatus);
    else (state.next.shift() ?? reply)(seen);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close().closeAllConnections());
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const key = `the-key-of-${api}`;
  const env: Record<string, string> =
    api === 'openai'
      ? { FASTPACA_UPSTREAM_URL: `${origin}/v1`, FASTPACA_UPSTREAM_KEY: key }
      : { FASTPACA_ANTHROPIC_URL: origin, FASTPACA_ANTHROPIC_KEY: key };
  return Object.assign(state, { origin, key, env });
}

export async function startUpstreams(t: TestContext) {
  return {
    openai: await startUpstream(t, 'openai'),
    anthropic: await startUpstream(t, 'anthropic'),
  };
}
