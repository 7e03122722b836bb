/** Two stand-ins for the upstreams of one node: one with OpenAI's API, and one with Anthropic's. */
import type { TestContext } from 'node:test';
import type { ModelApi } from '../../../src/base/base-urls.ts';
import { json, say, serveModel, type Seen } from '../../support/model/index.ts';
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
  const { origin, close } = await serveModel((seen) => {
    const isList = seen.path === '/v1/models';
    state[isList ? 'lists' : 'seen'].push(seen);
    if (isList) json(seen, pageOf(api, new URL(seen.url, origin).searchParams), state.listStatus);
    else (state.next.shift() ?? reply)(seen);
  });
  t.after(close);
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
