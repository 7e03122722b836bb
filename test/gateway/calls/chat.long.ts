/** Chat Completions through the gateway, with OpenAI's package as the program. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { delta, endChat, json, say, type Seen } from '../../support/model/index.ts';
import { freePort } from '../../support/ports.ts';
import { call, until } from '../../support/processes.ts';
import { startGateway, textsOf, UPSTREAM_KEY, user } from './setup.ts';

const { model, url, client, stored, get } = await startGateway();
const last = (): Seen => model.seen.at(-1) as Seen;
const post = (id: string, body: unknown, headers = {}) =>
  call(`${url}/v1/contexts/${id}/chat/completions`, 'POST', body, headers);
const ask = (text: string, more = {}) => ({ model: 'gpt-4o', messages: [user(text)], ...more });
const says = (...texts: string[]) =>
  model.next.push(...texts.map((text) => (seen: Seen) => say(seen, text)));
const callsOf = async (id: string) =>
  (await get(`${id}/costs`))['calls'] as { input_tokens: number }[];

/** Starts a stream whose upstream has said "Hel", and waits. */
async function begin(id: string) {
  model.next.push((seen) => delta(seen, { role: 'assistant', content: 'Hel' }));
  const stream = await client(id).chat.completions.create({ ...ask('Q'), stream: true });
  const chunks = stream[Symbol.asyncIterator]();
  assert.equal((await chunks.next()).value.choices[0].delta.content, 'Hel');
  const rest = () => Array.fromAsync({ [Symbol.asyncIterator]: () => chunks });
  return { stream, rest, seen: last() };
}

test('a history that fits reaches the upstream byte for byte, and so does its answer', async () => {
  const body =
    '{"model":"gpt-4o","seed":12345678901234567890,"x":{"a":1.0},"messages":[{"role":"user","content":"Q","own":1}]}';
  const answer = '{"choices": [{"message": {"content": "A", "own": 2}}]}';
  model.next.push(({ out }) =>
    out.writeHead(200, { 'x-ratelimit-remaining-tokens': '7', 'set-cookie': 'a=b' }).end(answer),
  );
  const { text, headers } = await post('same', body, { authorization: 'Bearer of-the-caller' });
  assert.deepEqual([last().text, text], [body, answer]);
  assert.equal(last().headers.authorization, `Bearer ${UPSTREAM_KEY}`);
  const names = [
    'x-ratelimit-remaining-tokens',
    'set-cookie',
    'fastpaca-context',
    'fastpaca-version',
  ];
  assert.deepEqual(
    names.map((name) => headers.get(name)),
    ['7', null, 'same', '1'],
  );
});

test('errors of the upstream come as they are, without its key, and a refused question is not kept', async () => {
  const error = (key: string) => ({ error: { message: `No, ${key}` } });
  model.next.push((seen) => json(seen, error(UPSTREAM_KEY), 400, { 'retry-after': '3' }));
  const { status, json: body, headers } = await post('refused', ask('Bad'));
  assert.deepEqual([status, body, headers.get('retry-after')], [400, error('***'), '3']);
  assert.deepEqual(await stored('refused'), []);
});

test('a stream shows its usage only if asked, and is billed either way', async () => {
  for (const include_usage of [false, true]) {
    const stream = await client('usage').chat.completions.create({
      ...ask('Q'),
      stream: true,
      stream_options: { include_usage },
    });
    const chunks = await Array.fromAsync(stream);
    assert.equal(
      chunks.some(({ usage }) => usage),
      include_usage,
    );
    assert.deepEqual(last().body['stream_options'], { include_usage: true });
  }
  await until('the bill', async () => (await callsOf('usage')).length === 2);
  assert.deepEqual(
    (await callsOf('usage')).map((each) => each.input_tokens),
    [20, 20],
  );
});

test('streamed tool calls and reasoning are stored, so that their result alone goes on', async () => {
  model.next.push((seen) => {
    for (const reasoning_content of ['Let me ', 'look.'])
      delta(seen, { role: 'assistant', reasoning_content });
    delta(seen, {
      tool_calls: [
        { index: 0, id: 'c1', type: 'function', function: { name: 'f', arguments: '{"a"' } },
      ],
    });
    delta(seen, { tool_calls: [{ index: 0, function: { arguments: ':1}' } }] });
    endChat(seen, 'tool_calls');
  });
  await post('tools', ask('Q', { stream: true }));
  await post('tools', {
    model: 'gpt-4o',
    messages: [{ role: 'tool', tool_call_id: 'c1', content: 'R' }],
  });
  const [, asked, result] = last().body['messages'] as Record<string, unknown>[];
  assert.deepEqual(asked?.['tool_calls'], [
    { id: 'c1', type: 'function', function: { name: 'f', arguments: '{"a":1}' } },
  ]);
  assert.deepEqual(result, { role: 'tool', tool_call_id: 'c1', content: 'R' });
  assert.match(JSON.stringify(await get('tools/messages')), /Let me look\./);
});

test('pieces of tool calls without an index belong to the call before them', async () => {
  const extra_content = { google: { thought_signature: 'S' } };
  const called = (id: string, text: string) => ({
    id,
    type: 'function',
    function: { name: 'f', arguments: text },
  });
  const rest = { id: '', type: '', function: { arguments: ':1}' } };
  model.next.push((seen) => {
    for (const piece of [called('c1', '{"a"'), rest, { extra_content }, called('c2', '{}')])
      delta(seen, { tool_calls: [piece] });
    endChat(seen);
  });
  const { text } = await post('no-index', ask('Q', { stream: true }));
  assert.match(text, /\[DONE\]/);
  const messages = ['c1', 'c2'].map((id) => ({ role: 'tool', tool_call_id: id, content: 'R' }));
  await post('no-index', { model: 'gpt-4o', messages });
  const [, asked] = last().body['messages'] as Record<string, unknown>[];
  assert.deepEqual(asked?.['tool_calls'], [
    { ...called('c1', '{"a":1}'), extra_content },
    called('c2', '{}'),
  ]);
});

test('the gateway sends Accept-Encoding: identity, even if the program accepts gzip', async () => {
  await post('plain', ask('Q'), { 'accept-encoding': 'gzip' });
  assert.equal(last().headers['accept-encoding'], 'identity');
});

test("retries of OpenAI's package store the question once", async () => {
  model.next.push(
    (seen) => json(seen, { error: {} }, 500, { 'retry-after-ms': '1' }),
    ({ out }) => out.destroy(),
  );
  says('A');
  await client('retry', { maxRetries: 2 }).chat.completions.create(ask('Q'));
  assert.deepEqual(await stored('retry'), ['Q', 'A']);
});

test('a retry of a finished call gets its answer again, and the same words later are a new turn', async () => {
  for (const stream of [false, true]) {
    const id = `again-${stream}`;
    says('A', 'B');
    await post(id, ask('Q', { stream }));
    const again = await post(id, ask('Q', { stream }), { 'x-stainless-retry-count': '1' });
    assert.match(again.text, /"content":"A"/);
    await post(id, ask('Q', { stream }), { 'idempotency-key': 'k' });
    assert.match(
      (await post(id, ask('Q', { stream }), { 'idempotency-key': 'k' })).text,
      /"content":"B"/,
    );
    assert.equal((await post(id, ask('Other'), { 'idempotency-key': 'k' })).status, 409);
    assert.deepEqual(await stored(id), ['Q', 'A', 'Q', 'B']);
  }
});

test('an answer under way is a draft, and a second turn waits for it', async () => {
  const { seen, rest } = await begin('live');
  await until('the chunk', async () => /"offset":1/.test(JSON.stringify(await get('live/drafts'))));
  says('B');
  const second = post('live', ask('Next'));
  await get('live/drafts');
  delta(seen, { content: 'lo' });
  endChat(seen);
  await Promise.all([rest(), second]);
  assert.deepEqual(await stored('live'), ['Q', 'Hello', 'Next', 'B']);
});

test('a program that leaves ends the call, which is kept and billed; its retry replaces it', async () => {
  const { seen, stream } = await begin('left');
  stream.controller.abort();
  await once(seen.out, 'close');
  await until('the bill', async () => (await callsOf('left')).length === 1);
  assert.deepEqual(await stored('left'), ['Q', 'Hel']);
  says('A');
  await post('left', ask('Q', { stream: true }), { 'x-stainless-retry-count': '1' });
  assert.deepEqual(await stored('left'), ['Q', 'A']);
});

test('a stream that breaks off, or cannot be stored, ends with an error', async () => {
  const broken = await begin('broken');
  broken.seen.out.end();
  await assert.rejects(broken.rest(), /ended its stream/);
  assert.deepEqual(await stored('broken'), ['Q', 'Hel']);
  const { seen, rest } = await begin('gone');
  await call(`${url}/v1/contexts/gone`, 'DELETE');
  endChat(seen);
  await assert.rejects(rest(), /could not be stored/);
});

test("a new context takes the model's size, or the headers' settings", async () => {
  await post('listed', ask('Q', { model: 'small', max_tokens: 1000, user: 'u-1' }));
  const { token_budget, metadata } = await get('listed');
  assert.ok(Number(token_budget) > 2900 && Number(token_budget) <= 3000);
  assert.deepEqual(metadata, { user_id: 'u-1' });
  await post('told', ask('Q'), { 'fastpaca-budget': '500', 'fastpaca-policy': 'summary' });
  assert.partialDeepStrictEqual(await get('told'), {
    token_budget: 500,
    policy: { strategy: 'summary' },
  });
  const { status, json: body } = await post('told', ask('Q'), { 'fastpaca-budget': 'much' });
  assert.deepEqual([status, Object(body['error']).param], [400, 'Fastpaca-Budget']);
});

test('a history beyond the budget is cut, keeps its system prompt, and is stored whole', async () => {
  const messages = [{ role: 'system', content: 'S' }];
  for (let i = 0; i < 20; i++) {
    messages.push(user(`Q${i} ${'word '.repeat(100)}`));
    says(`A${i}`);
    await post('long', { model: 'gpt-4o', messages }, { 'fastpaca-budget': '500' });
    assert.ok(last().text.length < 3500);
    assert.deepEqual(
      [textsOf(last().body['messages'])[0], textsOf(last().body['messages']).at(-1)],
      ['S', messages.at(-1)?.content],
    );
    messages.push({ role: 'assistant', content: `A${i}` });
  }
  assert.deepEqual(await stored('long'), textsOf(messages));
});

test('a system prompt that is added to a long conversation loses none of it', async () => {
  const messages = Array.from({ length: 1010 }, (_, i) => ({
    role: i % 2 ? 'assistant' : 'user',
    content: `${i}`,
  }));
  await post('added', { model: 'gpt-4o', messages });
  await post('added', ask('More'));
  const edited = [{ role: 'system', content: 'S' }, ...messages.slice(1004, 1006), user('Edited')];
  const { status } = await post('added', { model: 'gpt-4o', messages: edited });
  assert.deepEqual([status, (await stored('added'))[0]], [200, '0']);
  assert.partialDeepStrictEqual(model.seen.at(-1)?.body['messages'], edited);
});

test('a stream of an odd form ends well, and its words are stored', async () => {
  const { seen, rest } = await begin('odd');
  delta(seen, { tool_calls: [null] });
  endChat(seen);
  await rest();
  assert.deepEqual(await stored('odd'), ['Q', 'Hel']);
});

test('a system prompt replaces the stored one, is added in front, or holds', async () => {
  says('A', 'B', 'C', 'D');
  const system = (content: string) => ({ role: 'system', content });
  const sent = async (...messages: object[]) =>
    (await post('prompt', { model: 'gpt-4o', messages })) && textsOf(last().body['messages']);
  await sent(user('1'));
  assert.deepEqual(await sent(system('S'), user('2')), ['S', '1', 'A', '2']);
  assert.deepEqual(await sent(system('T'), user('3')), ['T', '1', 'A', '2', 'B', '3']);
  assert.deepEqual(await sent(user('4')), ['T', '1', 'A', '2', 'B', '3', 'C', '4']);
});

test('with Fastpaca-History, a request for a title is billed and not stored', async () => {
  says('A', 'Title');
  for (const text of ['Q', 'Write a title'])
    await post('title', ask(text), { 'fastpaca-history': 'whole' });
  assert.deepEqual(textsOf(last().body['messages']), ['Write a title']);
  assert.deepEqual(await stored('title'), ['Q', 'A']);
  await until('the bill', async () => (await callsOf('title')).length === 2);
});

test('Fastpaca-Task tells a title that comes first from an edit of the first question', async () => {
  says('Title', 'A', 'B');
  for (const [text, task] of Object.entries({ 'Write a title': 'title', Q: '', Edited: '' }))
    await post('task', ask(text), { 'fastpaca-history': 'whole', 'fastpaca-task': task });
  assert.deepEqual(await stored('task'), ['Edited', 'B']);
  await until('the bill', async () => (await callsOf('task')).length === 3);
});

test('a large image is stored once and sent again', async () => {
  const image_url = {
    url: `data:image/png;base64,${Buffer.alloc(90_000, 'png\0').toString('base64')}`,
  };
  await post('image', {
    model: 'gpt-4o',
    messages: [{ role: 'user', content: [{ type: 'image_url', image_url }] }],
  });
  await post('image', {
    model: 'gpt-4o',
    messages: [{ role: 'system', content: 'S' }, user('And?')],
  });
  assert.equal(last().text.split(image_url.url).length, 2);
});

test('calls without a context are passed on', async () => {
  assert.equal((await client('any').models.list()).data.length, 2);
  says('A');
  const { choices } = await client(null).chat.completions.create(ask('Q'));
  assert.equal(choices[0]?.message.content, 'A');
  model.next.push((seen) => json(seen, { data: [{ embedding: [1] }] }));
  await client(null).embeddings.create({ model: 'e', input: 'x', encoding_format: 'float' });
  assert.equal(last().path, '/v1/embeddings');
});

test('an upstream that does not run gets an error with the remedy', async () => {
  const alone = await startGateway({ upstream: `http://127.0.0.1:${await freePort()}/v1` });
  await assert.rejects(alone.client('c').chat.completions.create(ask('Q')), {
    status: 502,
    message: /ECONNREFUSED.*model server runs.*--upstream/,
  });
});

test('too many calls are refused', async () => {
  const small = await startGateway({ callsMax: 2 });
  small.model.next.push(() => undefined);
  const leaving = new AbortController();
  const held = assert.rejects(
    small.client('c').chat.completions.create(ask('Q'), { signal: leaving.signal }),
  );
  await until('the call', () => small.model.seen.length === 1);
  await assert.rejects(small.client('d').chat.completions.create(ask('Q')), { status: 429 });
  leaving.abort();
  await held;
});

test('a whole history keeps the budget after a cut has shortened one of its results', async () => {
  const tool_calls = [{ id: 'c', type: 'function', function: { name: 'f', arguments: '{}' } }];
  const result = { role: 'tool', tool_call_id: 'c', content: 'word '.repeat(5000) };
  const messages: object[] = [user('Q'), { role: 'assistant', tool_calls }, result];
  for (const next of ['Q2', 'Q3']) {
    says('A');
    await post('shortened', { model: 'gpt-4o', messages }, { 'fastpaca-budget': '2000' });
    assert.ok(last().text.length < 15_000, `${last().text.length} characters before ${next}`);
    messages.push({ role: 'assistant', content: 'A' }, user(next));
  }
});
