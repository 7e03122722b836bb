/** The calls below a base URL that are passed on: their paths, queries, uploads and bills. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { text as textOf } from 'node:stream/consumers';
import { test } from 'node:test';
import Anthropic from '@anthropic-ai/sdk';
import OpenAI, { toFile } from 'openai';
import { call } from '../../support/processes.ts';
import { startGateway, UPSTREAM_KEY } from '../../gateway/calls/setup.ts';
import { answering, CHAT, JSON_HEADERS, SSE_HEADERS, startRawUpstream } from './raw-upstream.ts';

const upstream = await startRawUpstream();
const { url, client, counted } = await startGateway({ upstream: upstream.url });
const last = () => upstream.received.at(-1) ?? assert.fail('the upstream got no call');
const BASES = ['/v1', '/v1/contexts/c', '/v1/contexts/c/v1', '/v1/contexts/v1'];
const POSTS = `completions embeddings moderations rerank audio/speech audio/transcriptions
  audio/translations images/generations images/edits images/variations responses/compact
  responses/input_tokens messages/count_tokens`.split(/\s+/);

/** Unlike fetch, it sends the path as it is written. */
async function send(method: string, path: string, headers = {}) {
  const request = httpRequest(url, { method, path, headers: { ...JSON_HEADERS, ...headers } });
  const sent = request.end(method === 'POST' ? '{"model":"m"}' : undefined);
  const [answer] = (await once(sent, 'response')) as [IncomingMessage];
  return { status: answer.statusCode, text: await textOf(answer) };
}

/** The growth of `without_context` during `work`. */
async function billed(work: () => Promise<unknown>) {
  const read = async () => (await call(`${url}/v1/costs`)).json['without_context'];
  const before = (await read()) as Record<string, number>;
  await work();
  const after = (await read()) as Record<string, number>;
  const more = (name: string) => Number(((after[name] ?? 0) - (before[name] ?? 0)).toFixed(9));
  return { calls: more('calls'), input: more('input_tokens'), usd: more('priced_usd') };
}

test('each call of the list reaches the upstream from each base URL, with its query', async () => {
  for (const base of BASES) {
    for (const path of POSTS) {
      assert.equal((await send('POST', `${base}/${path}?a=1&a=%20`)).status, 200, base + path);
      assert.equal(last().url, `/v1/${path}?a=1&a=%20`);
      assert.equal(String(last().bytes), '{"model":"m"}');
    }
    for (const id of ['gpt-5', 'org/m:free', 'org%2Fm', '/models/m.gguf', 'a%20b', "$'"]) {
      assert.equal((await send('GET', `${base}/models/${id}?b`)).status, 200, id);
      assert.equal(last().url, `/v1/models/${id}?b`);
    }
  }
});

test('no other path reaches the upstream', async () => {
  const count = upstream.received.length;
  const ids = [
    '..',
    '../files',
    '%2e%2e%2Ffiles',
    'a/../../files',
    '%252e%252e/files',
    '..;/files',
  ];
  for (const base of BASES) {
    for (const id of [...ids, '..%5Cfiles', 'a%3Fb', 'a%00', '.%20./files']) {
      const { status, text } = await send('GET', `${base}/models/${id}`);
      assert.equal(status, 400, id);
      assert.match(JSON.parse(text).error.message, /id of a model/);
    }
    for (const path of ['files', 'audio/voices', 'audio/../files', 'images/', 'embedings']) {
      for (const method of ['GET', 'POST'])
        assert.equal((await send(method, `${base}/${path}`)).status, 404, `${base}/${path}`);
    }
    assert.equal((await send('DELETE', `${base}/models/m`)).status, 404);
  }
  assert.equal(upstream.received.length, count);
});

test("at a wrong base URL, the providers' packages show the right ones", async () => {
  const refusal = { status: 404, message: /base URL.*\/v1\/apps\/NAME/ };
  for (const base of ['', '/apps/shop', '/v1/app/shop', '/api/v1', '/v1/chat/completions']) {
    const openai = new OpenAI({ baseURL: url + base, apiKey: 'key' });
    await assert.rejects(openai.chat.completions.create(CHAT), refusal, base);
    await assert.rejects(openai.models.list({ query: { a: 1 } }), refusal, base);
  }
  const anthropic = new Anthropic({ baseURL: `${url}/apps/shop`, apiKey: 'key' });
  await assert.rejects(anthropic.messages.create({ ...CHAT, max_tokens: 1 }), refusal);
  const withoutV1 = await send('POST', '/messages', { 'anthropic-version': '2023-06-01' });
  assert.match(withoutV1.text, refusal.message);
});

test('a wrong method, and a wrong path of the store, do not blame the base URL', async () => {
  assert.match((await send('GET', '/v1/chat/completions')).text, /openapi\.json/);
  for (const path of ['/v1/context/c/messages', '/v1/contexts/models']) {
    const { text } = await send('POST', path);
    assert.equal(JSON.parse(text).error, 'not_found');
    assert.match(text, /openapi\.json/);
  }
});

test('a further /v1 below a context leads to the gateway, and to no call of the store', async () => {
  await client('twice/v1').chat.completions.create(CHAT, { query: { 'api-version': 'preview' } });
  assert.equal(last().url, '/v1/chat/completions?api-version=preview');
  const append = (path: string) =>
    call(`${url}/v1/contexts/twice${path}`, 'POST', { message: CHAT.messages[0] });
  assert.equal((await append('/v1/messages')).json['type'], 'error');
  assert.equal((await call(`${url}/v1/contexts/twice/v1/messages/1`, 'DELETE')).status, 404);
  assert.equal((await append('/messages')).json['seq'], 3);
});

test("the query of the upstream's URL wins", async () => {
  const other = await startGateway({ upstream: `${upstream.url}?api-version=1` });
  await call(`${other.url}/v1/rerank?x=1&api%2Dversion=2&access_token=t`, 'POST', {});
  assert.equal(last().url, '/v1/rerank?api-version=1&x=1');
});

test('an upload arrives as it was sent, and is billed under its model', async () => {
  const audio = Buffer.alloc(300_000, '\xff\0\r\nname="model"\r\n\r\nother\r\n', 'latin1');
  upstream.next.push(answering({ text: 'Hi', usage: { input_tokens: 14, output_tokens: 2 } }));
  const file = await toFile(audio, 'a.mp3');
  const { calls, input } = await billed(async () => {
    const answer = await client('c').audio.transcriptions.create({ file, model: 'listener' });
    assert.equal(answer.text, 'Hi');
  });
  assert.deepEqual([calls, input, counted.at(-1)?.model], [1, 14, 'listener']);
  const headers = { 'content-type': String(last().headers['content-type']) };
  const form = await new Response(new Uint8Array(last().bytes), { headers }).formData();
  assert.deepEqual(Buffer.from(await (form.get('file') as File).arrayBuffer()), audio);
});

test('an upload needs its boundary, and a call that takes one', async () => {
  const form = { 'content-type': 'multipart/form-data' };
  assert.match((await send('POST', '/v1/images/edits', form)).text, /boundary/);
  assert.equal((await send('POST', '/v1/embeddings', form)).status, 415);
});

test('a binary answer reaches the program as it came, and is on the bill', async () => {
  const sound = Buffer.from([0x7b, 0xff, 0x22, 0, 0xfb]);
  upstream.next.push((out) => out.writeHead(200, { 'content-type': 'audio/mpeg' }).end(sound));
  const { calls } = await billed(async () => {
    const answer = await client(null).audio.speech.create({ model: 't', voice: 'a', input: 'Hi' });
    assert.equal(answer.headers.get('content-type'), 'audio/mpeg');
    assert.deepEqual(Buffer.from(await answer.arrayBuffer()), sound);
  });
  assert.equal(calls, 1);
});

test('a stream is passed on as it comes, and billed by its last usage', async () => {
  const { promise: seen, resolve } = Promise.withResolvers<void>();
  upstream.next.push(async (out) => {
    out.writeHead(200, SSE_HEADERS).write('data: {"choices":[{"text":"A"}],"usage":null}\n\n');
    await seen;
    out.end('data: {"choices":[],"usage":{"prompt_tokens":7,"cost":0.5}}\n\ndata: [DONE]\n\n');
  });
  const bill = await billed(async () => {
    const request = { model: 'm', prompt: 'Q', stream: true } as const;
    for await (const { choices } of await client(null).completions.create(request))
      if (choices[0]?.text === 'A') resolve();
  });
  assert.deepEqual(bill, { calls: 1, input: 7, usd: 0.5 });
});

test('an answer is billed by its usage or its charge', async () => {
  const cost = (usd: string) => ({ 'x-litellm-response-cost': usd });
  const listed = { model: 'gpt-4o', usage: { input_tokens: 1000, output_tokens: 0 } };
  const rows = [
    ['responses/input_tokens', answering({ input_tokens: 9 }), 0, 0, 0],
    ['moderations', answering({ results: [] }, cost('0.0')), 0, 0, 0],
    ['rerank', answering({ usage: { total_tokens: 30 } }), 1, 30, 0],
    ['images/generations', answering({ usage: { cost_in_usd_ticks: 2e8 } }), 1, 0, 0.02],
    ['audio/speech', answering({}, cost('1.5e-05')), 1, 0, 0.000015],
    ['responses/compact', answering(listed, cost('0.25')), 1, 1000, 0.25],
    ['responses/compact', answering(listed, cost('0')), 1, 1000, 0.0025],
    ['responses/compact', answering(listed, cost('None')), 1, 1000, 0.0025],
  ] as const;
  for (const [path, answer, calls, input, usd] of rows) {
    upstream.next.push(answer);
    assert.deepEqual(await billed(() => send('POST', `/v1/${path}`)), { calls, input, usd }, path);
  }
});

test("an error with status 200 does not show the upstream's key", async () => {
  const error = { error: { message: `Bad key ${UPSTREAM_KEY} é` } };
  const masked = JSON.stringify(error).replace(UPSTREAM_KEY, '***');
  upstream.next.push(answering(error));
  assert.equal((await send('POST', '/v1/embeddings')).text, masked);
  upstream.next.push((out) => {
    const event = `data: ${JSON.stringify(error)}\n\n`;
    out.writeHead(200, SSE_HEADERS).write(event.slice(0, 45), () => out.end(event.slice(45)));
  });
  assert.equal((await send('POST', '/v1/completions')).text, `data: ${masked}\n\n`);
});
