/** Turns that meet a long log, another turn, a failing store or a conversation of somebody else. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import { StoredConversation } from '../../../src/gateway/find/stored-conversation.ts';
import { json, respond, say, type Seen } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { startGateway, textsOf, user } from './setup.ts';

const { model, url, client, stored, get, node } = await startGateway();
const at = (path: string) => `${url}/v1/contexts/${path}`;
const post = (id: string, messages: readonly object[], headers = {}) =>
  call(at(`${id}/chat/completions`), 'POST', { model: 'gpt-4o', messages }, headers);
const assistant = (content: string) => ({ role: 'assistant', content });
const system = (content: string) => ({ role: 'system', content });
const chat = (count: number) =>
  Array.from({ length: count }, (_, i) => (i % 2 ? assistant : user)(`${i}`));
const sent = (member = 'messages') => textsOf(model.seen.at(-1)?.body[member]);
const says = (...texts: string[]) =>
  model.next.push(...texts.map((text) => (seen: Seen) => say(seen, text)));
const nextCall = () => new Promise<Seen>((resolve) => model.next.push(resolve));
const conversationOf = (id: string) =>
  new StoredConversation(node, id, { client: () => 'program' });
const RETRY = { 'x-stainless-retry-count': '1' };

test('a turn waits unless it is the retry of the open one', async (t) => {
  const polls = t.mock.method(node.store.typed, 'openDrafts');
  for (const [text, headers] of [
    ['Q', {}],
    ['Other', RETRY],
  ] as const) {
    const id = `waits-${text}`;
    const held = nextCall();
    const first = post(id, [user('Q')]);
    const seen = await held;
    polls.mock.resetCalls();
    says('B');
    const second = post(id, [user(text)], headers);
    await until('the wait', () => polls.mock.callCount() > 1);
    say(seen, 'A');
    assert.deepEqual([(await first).status, (await second).status], [200, 200]);
    assert.deepEqual(await stored(id), ['Q', 'A', text, 'B']);
  }
});

test('a turn plans again if its context changes after it was read', async (t) => {
  says('A', 'B');
  await post('raced', [user('Q')]);
  const { mock } = t.mock.method(node.store.typed, 'openDrafts');
  mock.mockImplementationOnce(async () => {
    await call(at('raced/messages'), 'POST', { messages: [user('Next')] });
    return [];
  });
  await post('raced', [user('Next')]);
  assert.deepEqual(await stored('raced'), ['Q', 'A', 'Next', 'B']);
});

test('a first attempt that its retry has overtaken gets the answer of the retry', async (t) => {
  says('A', 'B');
  await post('overtaken', [user('Q')]);
  const { mock } = t.mock.method(node.store.typed, 'openDrafts');
  mock.mockImplementationOnce(async () => {
    await post('overtaken', [user('Next')], RETRY);
    return [];
  });
  const { headers } = await post('overtaken', [user('Next')]);
  assert.deepEqual(
    [headers.get('idempotent-replayed'), headers.get('fastpaca-context')],
    ['true', 'overtaken'],
  );
  assert.deepEqual(await stored('overtaken'), ['Q', 'A', 'Next', 'B']);
});

test('a question is taken back if its window cannot be read, and the model is not called', async (t) => {
  says('A');
  await post('unread', [user('Q')]);
  const calls = model.seen.length;
  t.mock.method(node.store.typed, 'windowParts', () => Promise.reject(new ApiError('timeout', '')));
  assert.notEqual((await post('unread', [user('Next')])).status, 200);
  assert.deepEqual([await stored('unread'), model.seen.length], [['Q', 'A'], calls]);
  assert.deepEqual((await get('unread/drafts'))['drafts'], []);
});

test('a question of several commands is taken back if one of them is overtaken', async (t) => {
  const writes = await node.store.atomicCalls();
  const { mock } = t.mock.method(Object.getPrototypeOf(writes) as typeof writes, 'begin');
  mock.mockImplementationOnce(async () => ({ kind: 'overtaken' }), 1);
  assert.equal((await post('halved', chat(1001))).status, 409);
  assert.deepEqual([await stored('halved'), (await get('halved/drafts'))['drafts']], [[], []]);
});

test('a purge between the commands of a question ends its call at an application', async (t) => {
  const ask = (messages: readonly object[]) =>
    call(`${url}/v1/apps/long/chat/completions`, 'POST', { model: 'gpt-4o', messages });
  says('A');
  await ask([user('Q')]);
  const writes = await node.store.atomicCalls();
  const begin = writes.begin.bind(writes);
  t.mock.method(writes, 'begin').mock.mockImplementationOnce(async (beginning) => {
    await node.store.purge(beginning.context);
    return begin(beginning);
  }, 1);
  const { status } = await ask([user('Q'), { role: 'assistant', content: 'A' }, ...chat(1001)]);
  assert.equal(status, 404);
});

test('an erasure reaches the copies in each command of a long question', async () => {
  await post('batches', chat(1003));
  await post('batches', [system('S'), ...chat(1003)], { 'fastpaca-history': 'whole' });
  for (const seq of [999, 1000]) await call(at(`batches/messages/${seq}?erase=true`), 'DELETE');
  const { messages } = await conversationOf('batches').log.end(7);
  assert.deepEqual(
    messages.slice(0, -1).map(({ parts }) => parts[0]?.['text']),
    ['995', '996', '997', '1000', '1001', '1002'],
  );
});

test('a system prompt of many messages is found before a long log', async () => {
  const prompt = ['a', 'b', 'c', 'd', 'e'].map(system);
  await post('prompts', [...prompt, ...chat(41)]);
  const log = await conversationOf('prompts').log.end(3);
  assert.deepEqual([log.prompt.length, log.messages.length, log.isWhole], [5, 3, false]);
  const more = await conversationOf('prompts').log.end(43);
  assert.deepEqual([more.messages.length, more.isWhole], [42, true]);
});

test('the end of a log is read in smaller pages if one is too large', async (t) => {
  await post('pages', chat(9));
  const { typed } = node.store;
  const tail = typed.tail.bind(typed);
  let limitMax = 3;
  t.mock.method(typed, 'tail', (...given: Parameters<typeof tail>) =>
    given[1].limit > limitMax
      ? Promise.reject(new ApiError('payload_too_large', ''))
      : tail(...given),
  );
  const { messages, isWhole } = await conversationOf('pages').log.end(10);
  assert.deepEqual(
    [messages.map(({ seq }) => seq), isWhole],
    [[1, 2, 3, 4, 5, 6, 7, 8, 9, 10], true],
  );
  limitMax = 0;
  await assert.rejects(conversationOf('pages').log.end(10), { code: 'payload_too_large' });
});

test('a log whose first messages were removed is read to its beginning', async () => {
  await post('rewound', chat(3));
  await post('rewound', [user('Other')], { 'fastpaca-history': 'whole', 'fastpaca-task': '' });
  const conversation = conversationOf('rewound');
  assert.equal((await conversation.log.end(10)).isWhole, true);
  assert.equal(await conversation.message(7), null);
});

test('the former content of an edited message does not count as removed', async (t) => {
  await post('edited', [system('S'), ...chat(3)]);
  await post('edited', [system('T'), ...chat(2), user('Other')]);
  const removed = () => conversationOf('edited').log.removed(7);
  assert.deepEqual(
    (await removed()).map(({ seq }) => seq),
    [4, 5],
  );
  t.mock.method(node.store.typed, 'page', () =>
    Promise.reject(new ApiError('archive_unavailable', '')),
  );
  assert.deepEqual(await removed(), []);
});

test('a response of several items is replayed whole, and its input lacks them', async () => {
  const output = ['a', 'b'].map((id) => ({
    id,
    type: 'function_call',
    call_id: id,
    name: 'f',
    arguments: '{}',
  }));
  model.next.push((seen) => respond(seen, output));
  const { responses } = client('items');
  const { id } = await responses.create({ model: 'gpt-4o', input: 'Q' });
  assert.deepEqual((await responses.retrieve(id)).output, output);
  assert.deepEqual(textsOf(await Array.fromAsync(responses.inputItems.list(id))), ['Q']);
  await assert.rejects(conversationOf('pages').response(id), { code: 'not_found' });
});

test('a response keeps its tools after an earlier one with the same tools is deleted', async () => {
  const tools = [{ type: 'function' as const, name: 'find_it', parameters: {}, strict: false }];
  const { responses } = client('tools');
  const ask = async (input: string) => {
    model.next.push((seen) => json(seen, { object: 'response', output: [], tools }));
    return (await responses.create({ model: 'gpt-4o', input, tools })).id;
  };
  const [first, second] = [await ask('1'), await ask('2')];
  await responses.delete(first);
  assert.partialDeepStrictEqual(await responses.retrieve(second), { tools, output: [] });
});

test('a conversation that does not exist is neither created nor counted', async () => {
  const { responses } = client(null);
  const conversation = 'conv_missing';
  await assert.rejects(responses.create({ model: 'gpt-4o', input: 'Q', conversation }), {
    status: 404,
  });
  await assert.rejects(responses.inputTokens.count({ conversation }), { status: 404 });
});

test('in a named context, a turn with store: false is kept', async () => {
  says('A', 'B');
  const { responses } = client('named');
  const { id } = await responses.create({ model: 'gpt-4o', input: '1' });
  await responses.create({ model: 'gpt-4o', input: '2', previous_response_id: id, store: false });
  assert.deepEqual(await stored('named'), ['1', 'A', '2', 'B']);
});

test('a turn that is not kept gets the window that its own input leaves space for', async () => {
  const { responses } = client(null, { defaultHeaders: { 'fastpaca-budget': '1000' } });
  const words = (name: string, count: number) => `${name} ${'word '.repeat(count)}`;
  let { id } = await responses.create({ model: 'gpt-4o', input: 'First' });
  for (const input of [words('Old', 400), 'New'])
    ({ id } = await responses.create({ model: 'gpt-4o', input, previous_response_id: id }));
  const hasOld = async (input: string) => {
    await responses.create({ model: 'gpt-4o', input, previous_response_id: id, store: false });
    return sent('input').some((text) => text.startsWith('Old'));
  };
  assert.deepEqual([await hasOld('Short'), await hasOld(words('Long', 600))], [true, false]);
});

test('a whole history gets the window under a policy that shortens results', async () => {
  const policy = { strategy: 'last_n', config: { max_result_tokens: 300 } };
  assert.ok((await call(at('short'), 'PUT', { policy })).status < 300);
  const content = 'word '.repeat(2000);
  const tool_calls = [{ id: 'c', type: 'function', function: { name: 'f', arguments: '{}' } }];
  const loop = [
    { role: 'assistant', tool_calls },
    { role: 'tool', tool_call_id: 'c', content },
  ];
  await post('short', [user('Q'), ...loop]);
  assert.ok(Number(sent()[2]?.length) < content.length / 2);
});

test("an application's call keeps the metadata of a conversation, and a later one may name its user", async () => {
  const app = client(null, { baseURL: `${url}/v1/apps/shop` });
  const { id: conversation } = await client(null).conversations.create({
    metadata: { topic: 't' },
  });
  await app.responses.create({ model: 'gpt-4o', input: '1', conversation });
  await app.responses.create({ model: 'gpt-4o', input: '2', conversation, user: 'ada' });
  assert.deepEqual((await get(conversation))['metadata'], {
    app: 'shop',
    topic: 't',
    user_id: 'ada',
  });
  const { id } = await app.responses.create({ model: 'gpt-4o', input: '1', user: 'ada' });
  await app.responses.create({ model: 'gpt-4o', input: '2', previous_response_id: id });
});

test('a side request names its context, and is billed under its own model', async () => {
  model.next.push((seen) =>
    json(seen, { choices: [], usage: { prompt_tokens: 1, completion_tokens: 1 } }),
  );
  const { headers } = await post('side', [user('Title?')], { 'fastpaca-task': 'title' });
  assert.equal(headers.get('fastpaca-context'), 'side');
  assert.partialDeepStrictEqual((await get('side/costs'))['calls'], [
    { model: 'gpt-4o', status: 'completed' },
  ]);
});
