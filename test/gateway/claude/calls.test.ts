/** Anthropic's Messages API at each base URL: routes, keys, errors, streams and the bill. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import Anthropic from '@anthropic-ai/sdk';
import { blockEvents, event, json, say, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { UPSTREAM_KEY } from '../calls/setup.ts';
import {
  answer,
  assistant,
  blocksOf,
  ending,
  MARK,
  REQUEST,
  result,
  START,
  startClaude,
  text,
  use,
  user,
  type Json,
} from './setup.ts';

const { model, url, at, got, last, create, get, stored, contextsOf, client } = await startClaude();
const HI = { ...REQUEST, messages: [{ role: 'user' as const, content: 'Hi' }] };
const sayHello = (seen: Seen) => answer(seen, [text('Hello')]);
const callsOf = async (id: string) => (await get(`${id}/costs?include=failed`))['calls'] as Json[];

test('the model gets the request, its version, betas and query as they came', async () => {
  const request = { ...HI, system: [text('Be brief.', { cache_control: MARK })], novel: { a: 1 } };
  for (const base of ['', '/v1', '/v1/apps/as-came', '/v1/contexts/as-came/v1']) {
    let query: string | undefined;
    model.next.push((seen) => {
      query = seen.out.req.url;
      sayHello(seen);
    });
    await at(base).beta.messages.create({ ...request, betas: ['one', 'two'] } as never, {
      query: { beta: true },
    });
    const { headers } = last();
    assert.deepEqual([got(), query], [request, '/v1/messages?beta=true']);
    assert.deepEqual(
      [headers['anthropic-version'], headers['anthropic-beta'], headers['x-api-key']],
      ['2026-10-21', 'one,two', UPSTREAM_KEY],
    );
  }
  assert.deepEqual(await stored('as-came'), ['Be brief.', 'Hi', 'Hello']);
  assert.deepEqual((await contextsOf('as-came'))[0]?.texts, ['Be brief.', 'Hi', 'Hello']);
});

test('a header names the context, and /messages of a context stays the append', async () => {
  model.next.push(sayHello);
  await at('/v1').messages.create(HI, { headers: { 'fastpaca-context': 'named' } });
  const appended = await call(`${url}/v1/contexts/named/messages`, 'POST', {
    message: HI.messages[0],
  });
  assert.equal(appended.json['seq'], 3);
  const misled = await call(`${url}/v1/contexts/named/messages`, 'POST', HI, {
    'anthropic-version': '2023-06-01',
  });
  assert.match(misled.text, /end the base URL with \/v1/);
  assert.equal((await stored('named')).length, 3);
});

test('a count of tokens and the list of models are passed on with the key', async () => {
  model.next.push((seen) => json(seen, { input_tokens: 4711 }));
  const claude = at('/v1/contexts/counted');
  assert.equal((await claude.messages.countTokens(HI)).input_tokens, 4711);
  assert.deepEqual(
    [last().path, last().headers['x-api-key']],
    ['/v1/messages/count_tokens', UPSTREAM_KEY],
  );
  assert.equal((await claude.models.list()).data[0]?.id, 'gpt-4o');
});

test("the store's key comes as x-api-key only here, and its errors have Anthropic's form", async () => {
  const key = 'a-key-of-thirty-two-characters-or-more';
  const locked = await startClaude({ env: { FASTPACA_API_KEY: key } });
  locked.model.next.push(sayHello);
  await locked.at('/v1/apps/locked', { apiKey: key }).messages.create(HI);
  assert.doesNotMatch(JSON.stringify(locked.last().headers), new RegExp(key));
  for (const refused of [
    () => locked.at('/v1/contexts/c').messages.create(HI),
    () => locked.at('').models.list(),
  ]) {
    await assert.rejects(async () => refused(), {
      status: 401,
      type: 'authentication_error',
      errorCode: 'unauthorized',
    });
  }
  const headers = { 'x-api-key': key, 'anthropic-version': '2023-06-01' };
  assert.equal((await call(`${locked.url}/v1/contexts`, 'GET', undefined, headers)).status, 401);
  const misled = await call(`${locked.url}/v1/contexts/c/messages`, 'POST', HI, headers);
  assert.match(misled.text, /end the base URL/);
  await assert.rejects(at('/v1/contexts/c').messages.create({ ...HI, messages: [] }), {
    type: 'invalid_request_error',
    apiMessage: 'messages must be a list with at least one message.',
  });
});

const CITATION = {
  type: 'web_search_result_location',
  url: 'https://a.example',
  title: 'A',
  cited_text: 'a',
  encrypted_index: 'x',
};
const PAGE = { type: 'web_search_result', url: CITATION.url, title: 'A', encrypted_content: 'e' };
const SEARCH = { type: 'server_tool_use', id: 'srvtoolu_1', name: 'web_search' };
const FOUND = { type: 'web_search_tool_result', tool_use_id: SEARCH.id, content: [PAGE] };
const input = (partial_json: string) => ({ type: 'input_json_delta', partial_json });

test('a streamed answer of every kind of block is stored, billed, replayed and sent back', async () => {
  model.next.push((seen) => {
    event(
      seen,
      START,
      { type: 'ping' },
      ...blockEvents(
        0,
        { type: 'thinking', thinking: '', signature: '' },
        { type: 'thinking_delta', thinking: 'Hm.' },
        { type: 'signature_delta', signature: 'signed' },
      ),
      ...blockEvents(1, { type: 'redacted_thinking', data: 'sealed' }),
      ...blockEvents(2, { ...SEARCH, input: {} }, input('{"query"'), input(':"a"}')),
      ...blockEvents(3, FOUND),
      ...blockEvents(
        4,
        text(''),
        { type: 'citations_delta', citation: CITATION },
        { type: 'text_delta', text: 'It ' },
        { type: 'text_delta', text: 'is.' },
      ),
      ...blockEvents(5, { type: 'novel', words: 'a' }, { type: 'novel_delta', words: 'b' }),
      ...blockEvents(6, { ...use('toolu_1'), input: {} }, input(''), input('{"file":"toolu_1"}')),
      ...ending('tool_use'),
    );
    seen.out.end();
  });
  const claude = at('/v1/contexts/blocks');
  const keyed = { headers: { 'idempotency-key': 'k' } };
  const first = await claude.messages.stream(HI, keyed).finalMessage();
  const content = [
    { type: 'thinking', thinking: 'Hm.', signature: 'signed' },
    { type: 'redacted_thinking', data: 'sealed' },
    { ...SEARCH, input: { query: 'a' } },
    FOUND,
    text('It is.', { citations: [CITATION] }),
    { type: 'novel', words: 'ab' },
    use('toolu_1'),
  ];
  const calls = model.seen.length;
  const again = await claude.messages.stream(HI, keyed).finalMessage();
  assert.deepEqual(
    [JSON.parse(JSON.stringify(again.content)), again.usage, again.stop_reason, model.seen.length],
    [content, first.usage, 'tool_use', calls],
  );
  const [record] = await callsOf('blocks');
  assert.deepEqual(
    ['input_tokens', 'cached_tokens', 'cache_write_tokens', 'output_tokens'].map(
      (name) => record?.[name],
    ),
    [360, 300, 40, 9],
  );
  assert.ok(((await call(`${url}/v1/costs`)).json['total'] as Json)['usd'] > 0);

  const document = {
    type: 'document',
    source: { type: 'text', media_type: 'text/plain', data: 'D' },
    novel: 1,
  };
  const next = {
    ...user({ ...result('toolu_1'), novel: 2 }, document, { type: 'novel' }),
    novel: 3,
  };
  model.next.push(sayHello);
  await claude.messages.create({ ...REQUEST, messages: [next] } as never, {
    query: { cache: 'none' },
  });
  assert.deepEqual(got()['messages'], [...HI.messages, assistant(...content), next]);
});

test('an error before the first output is a refusal: it costs nothing, and its question is taken back', async () => {
  const overloaded = { type: 'error', error: { type: 'overloaded_error', message: 'Overloaded' } };
  model.next.push((seen) => {
    event(
      seen,
      START,
      { type: 'content_block_start', index: 0, content_block: text('') },
      overloaded,
    );
    seen.out.end();
  });
  await assert.rejects(at('/v1/contexts/overloaded').messages.stream(HI).finalMessage(), {
    type: 'overloaded_error',
  });
  assert.deepEqual(await stored('overloaded'), []);
  assert.equal((await callsOf('overloaded'))[0]?.['error'].code, 'overloaded_error');
  assert.deepEqual((await get('overloaded/costs'))['calls'], []);
});

test('a broken stream ends in an error, and its text is stored without the unfinished tool call', async () => {
  model.next.push((seen) => {
    const words = blockEvents(0, text(''), { type: 'text_delta', text: 'I will ' });
    event(seen, START, ...words, ...blockEvents(1, use('toolu_1'), input('{"fi')).slice(0, 2));
    seen.out.end();
  });
  const base = '/v1/contexts/broken';
  await assert.rejects(at(base).messages.stream(HI).finalMessage(), {
    type: 'api_error',
    errorCode: 'upstream_failed',
  });
  await create(base, { messages: [user(text('Go on'))] }, () => [text('Done')]);
  assert.deepEqual(got()['messages'][1], assistant(text('I will ')));
  const { calls } = await get('broken/costs?include=usd');
  assert.partialDeepStrictEqual(calls, [{ input_tokens: 360, usd: null }]);
  const { total } = (await call(`${url}/v1/costs?prefix=broken`)).json;
  assert.partialDeepStrictEqual(total, { calls: 2, usd: null, unmeasured_calls: 1 });
});

test('answers that no request may have as they are do not spoil the next turn', async () => {
  const base = '/v1/contexts/odd';
  model.next.push((seen) => answer(seen, [], 'refusal'));
  await at(base).messages.create(HI);
  assert.deepEqual(await stored('odd'), []);
  const answers = [
    [],
    [text(''), text('A')],
    [{ type: 'thinking', thinking: 'Hm', signature: 's' }],
    [use('toolu_1')],
    [use('toolu_1')],
    [text('B')],
  ];
  for (const [i, content] of answers.entries()) {
    const { faults } = await create(base, { messages: [user(text(`Q${i}`))] }, () => content);
    assert.deepEqual(faults, []);
  }
});

test('a paused turn goes on in its conversation', async () => {
  for (const base of ['/v1/apps/paused', '/v1/contexts/paused']) {
    const asked = [user(text('Search the web for the price of alpacas in the highlands of Peru.'))];
    const paused = await create(base, { messages: asked }, () => [
      text('I will look for that on the web now.'),
      { ...SEARCH, input: {} },
    ]);
    const messages = [...asked, paused.answer];
    await create(base, { messages }, () => [FOUND, text('High.')]);
    assert.deepEqual(got()['messages'], messages);
  }
  assert.deepEqual(
    (await contextsOf('paused')).map(({ texts }) => texts.length),
    [3],
  );
  await create('/v1/contexts/paused', { messages: [user(text('Thanks'))] }, () => [text('Bye')]);
  assert.deepEqual(
    got()
      ['messages'].flatMap(blocksOf)
      .map(({ type }: Json) => type),
    ['text', 'text', SEARCH.type, FOUND.type, 'text', 'text'],
  );
});

test("moving cache marks and Claude Code's attribution change no stored message", async () => {
  const user_id = JSON.stringify({ device_id: 'd1', account_uuid: '', session_id: 's1' });
  let history: Json[] = [];
  for (const step of [1, 2, 3]) {
    const asked =
      step === 1 ? text('Read the files.') : result(`toolu_${step - 1}`, [text('fine')]);
    const system = [
      text(`x-anthropic-billing-header: cch=${step};`),
      text('You code.', step % 2 ? { cache_control: MARK } : {}),
    ];
    const request = {
      system,
      metadata: { user_id },
      messages: [...history, user({ ...asked, cache_control: MARK })],
    };
    const { answer: said } = await create('/v1/apps/moving', request, () => [use(`toolu_${step}`)]);
    assert.deepEqual(got(), { ...REQUEST, ...request });
    history = [...history, user(asked), said];
  }
  const [context, other] = await contextsOf('moving');
  assert.deepEqual([context?.metadata, other], [{ app: 'moving', user_id: 'd1' }, undefined]);
  const all = (await get(`${context?.id}/messages?include=all`))['messages'] as Json[];
  assert.equal(all.length, 7);
  assert.doesNotMatch(JSON.stringify(all.map(({ parts }) => parts)), /cache_control|billing/);
});

test('a conversation goes from Chat Completions to Messages and back, with its calls', async () => {
  const chat = (messages: Json[]) =>
    client('across').chat.completions.create({ model: 'gpt-4o', messages } as never);
  model.next.push((seen) =>
    say(seen, { name: 'read', arguments: { file: 'call_1' } }, { id: '1' }),
  );
  await chat([
    { role: 'system', content: 'Be brief.' },
    { role: 'user', content: 'Read both.' },
  ]);

  const marked = user({ ...result('call_1', 'one'), cache_control: MARK });
  const { faults } = await create('/v1/contexts/across', { messages: [marked] }, () => [
    text('Next.'),
    use('toolu_2'),
  ]);
  assert.deepEqual(
    [faults, got()['system'], got()['messages']],
    [
      [],
      [text('Be brief.')],
      [{ role: 'user', content: 'Read both.' }, assistant(use('call_1')), marked],
    ],
  );

  model.next.push((seen) => say(seen, 'Both are read.'));
  await chat([{ role: 'tool', tool_call_id: 'toolu_2', content: 'two' }]);
  assert.deepEqual(
    got()['messages'].map(({ role, content, tool_calls, tool_call_id }: Json) => [
      role,
      content,
      tool_calls?.[0].id ?? tool_call_id,
    ]),
    [
      ['system', 'Be brief.', undefined],
      ['user', 'Read both.', undefined],
      ['assistant', null, 'call_1'],
      ['tool', 'one', 'call_1'],
      ['assistant', 'Next.', 'toolu_2'],
      ['tool', 'two', 'toolu_2'],
    ],
  );
});

test("the upstream's errors reach Anthropic's package as they came", async () => {
  const body = { type: 'error', error: { type: 'rate_limit_error', message: 'Slow down.' } };
  model.next.push((seen) =>
    json(seen, body, 429, {
      'request-id': 'req_1',
      'anthropic-ratelimit-unified-status': 'rejected',
    }),
  );
  const error = await at('/v1/apps/limited')
    .messages.create(HI)
    .catch((thrown: unknown) => thrown);
  assert.ok(error instanceof Anthropic.RateLimitError);
  assert.deepEqual(
    [error.error, error.requestID, error.headers.get('anthropic-ratelimit-unified-status')],
    [body, 'req_1', 'rejected'],
  );
});
