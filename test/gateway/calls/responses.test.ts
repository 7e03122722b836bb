/** The Responses API through the gateway, over an upstream without state. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  encodeResponse,
  event,
  outputItem,
  respond,
  say,
  send,
  type Seen,
} from '../../support/model/index.ts';
import { startGateway, textsOf, user } from './setup.ts';

const { model, client, stored, get } = await startGateway();
const openai = client(null);
const sent = () => (model.seen.at(-1) as Seen).body;

function turn(input: string, answer: string, more = {}, by = openai) {
  model.next.push((seen) => say(seen, answer));
  return by.responses.create({ model: 'gpt-4o', input, ...more });
}

test('previous_response_id goes on, and each branch keeps its own history', async () => {
  const first = await turn('1', 'A', { instructions: 'Only now.' });
  const left = await turn('2', 'B', { previous_response_id: first.id });
  assert.deepEqual(sent(), { model: 'gpt-4o', input: sent()['input'], store: false });
  assert.deepEqual(textsOf(sent()['input']), ['1', 'A', '2']);
  const right = await turn('3', 'C', { previous_response_id: first.id });
  await turn('4', 'D', { previous_response_id: left.id });
  assert.deepEqual(textsOf(sent()['input']), ['1', 'A', '2', 'B', '4']);
  await turn('5', 'E', { previous_response_id: right.id });
  assert.deepEqual(textsOf(sent()['input']), ['1', 'A', '3', 'C', '5']);
});

test('the retry of a branch finds its fork', async () => {
  const first = await turn('1', 'A');
  await turn('2', 'B', { previous_response_id: first.id });
  const branch = () =>
    openai.responses.create(
      { model: 'gpt-4o', input: '3', previous_response_id: first.id },
      { headers: { 'idempotency-key': 'branch' } },
    );
  assert.equal((await branch()).id, (await branch()).id);
});

test('responses are found after a system prompt was put before them', async () => {
  const named = client('prompted');
  const first = await turn('1', 'A', {}, named);
  const input = [{ role: 'system', content: 'S' }, user('2')];
  const second = await turn('', 'B', { input }, named);
  for (const { id } of [first, second]) assert.equal((await openai.responses.retrieve(id)).id, id);
  await openai.responses.delete(second.id);
  assert.deepEqual(await stored('prompted'), ['S', '1', 'A']);
});

test('a history without its reasoning is cut as the window is', async () => {
  const { responses } = client('thinks', { defaultHeaders: { 'fastpaca-budget': '1000' } });
  const input: { role: 'user' | 'assistant'; content: string }[] = [];
  for (let i = 0; i < 8; i++) {
    input.push(user(`${i} ${'word '.repeat(150)}`));
    const thoughts = [1, 2, 3].map((n) => ({ id: `rs_${i}${n}`, type: 'reasoning', summary: [] }));
    const content = [{ type: 'output_text', text: `A${i}` }];
    model.next.push((seen) =>
      respond(seen, [...thoughts, { type: 'message', role: 'assistant', content }]),
    );
    await responses.create({ model: 'gpt-4o', input });
    input.push({ role: 'assistant', content: `A${i}` });
  }
  assert.doesNotMatch(JSON.stringify(sent()['input']), /"1 word/);
});

test('the rules before the first task stay, also under a later policy', async () => {
  const input = [user('Rules'), user('Task one')];
  const budget = { 'fastpaca-budget': '1000' };
  await client('rules', { defaultHeaders: budget }).responses.create({ model: 'gpt-4o', input });
  for (const strategy of ['last_n', 'skip_parts', 'manual']) {
    const named = client('rules', { defaultHeaders: { ...budget, 'fastpaca-policy': strategy } });
    for (let i = 0; i < 4; i++)
      await turn(`Task ${strategy} ${i} ${'word '.repeat(400)}`, 'A', {}, named);
    assert.equal(textsOf(sent()['input'])[0], 'Rules');
    assert.doesNotMatch(JSON.stringify(sent()['input']), new RegExp(`Task one|${strategy} 0`));
    const policy = { strategy, config: { pin_first_messages: true } };
    assert.partialDeepStrictEqual(await get('rules'), { policy });
  }
});

test('in a named context, a branch takes the place of what followed', async () => {
  const named = client('named');
  const first = await turn('1', 'A', {}, named);
  await turn('2', 'B', { previous_response_id: first.id }, named);
  await turn('3', 'C', { previous_response_id: first.id }, named);
  assert.deepEqual(await stored('named'), ['1', 'A', '3', 'C']);
});

test('a response is read, listed and deleted', async () => {
  const first = await turn('1', 'A');
  const second = await turn('2', 'B', { previous_response_id: first.id });
  assert.deepEqual(await openai.responses.retrieve(second.id), second);
  const items = await Array.fromAsync(openai.responses.inputItems.list(second.id, { limit: 1 }));
  assert.deepEqual(textsOf(items), ['2', 'A', '1']);
  await openai.responses.delete(second.id);
  await assert.rejects(openai.responses.retrieve(second.id), { status: 404 });
  await assert.rejects(
    openai.responses.create({ model: 'm', input: '3', previous_response_id: second.id }),
    { status: 404 },
  );
  assert.deepEqual(await openai.responses.retrieve(first.id), first);
});

test("a stream has our id, also when it is replayed to the package's accumulator", async () => {
  model.next.push((seen) => say(seen, 'A'));
  const stream = () =>
    openai.responses
      .stream({ model: 'gpt-4o', input: '1' }, { headers: { 'idempotency-key': 'k' } })
      .finalResponse();
  const [first, again] = [await stream(), await stream()];
  assert.deepEqual(again, first);
  assert.equal((await openai.responses.retrieve(first.id)).output_text, 'A');
});

test('a stream without the events of its items is stored whole', async () => {
  const { events } = encodeResponse([outputItem('A', '1')], { id: '1' });
  const terse = events.filter((each) => 'response' in each);
  model.next.push((seen) => send(seen, { body: {}, events: terse }));
  await client('terse').responses.stream({ model: 'gpt-4o', input: 'Q' }).done();
  assert.deepEqual(await stored('terse'), ['Q', 'A']);
});

test('a stream gets the members that llama.cpp leaves out', async () => {
  const call = { type: 'function_call', call_id: 'c', name: 'find', arguments: '{}' };
  const thought = { id: 't', type: 'reasoning', summary: [] };
  const response = { id: 'r', object: 'response' };
  model.next.push((seen) => {
    event(seen, { type: 'response.created', response });
    event(seen, { type: 'response.output_item.added', item: thought });
    event(seen, { type: 'response.reasoning_text.delta', item_id: 't', delta: 'Hm.' });
    event(seen, { type: 'response.output_item.added', item: { ...call, arguments: '' } });
    event(seen, { type: 'response.function_call_arguments.delta', item_id: 'c', delta: '{}' });
    event(seen, { type: 'response.completed', response: { ...response, output: [thought, call] } });
    seen.out.end();
  });
  const answer = await openai.responses.stream({ model: 'gpt-4o', input: '1' }).finalResponse();
  assert.deepEqual([answer.model, answer.output[1]?.id], ['gpt-4o', 'c']);
  model.next.push((seen) => respond(seen, [call]));
  const whole = await openai.responses.create({ model: 'gpt-4o', input: '1' });
  assert.deepEqual(whole.output, [{ ...call, id: 'c' }]);
});

test('a conversation gives its items and takes the new ones', async () => {
  const { id } = await openai.conversations.create({ items: [user('1')] });
  const { conversation } = await turn('2', 'A', { conversation: id });
  assert.deepEqual([conversation, sent()['conversation']], [{ id }, undefined]);
  assert.deepEqual(textsOf(sent()['input']), ['1', '2']);
  assert.deepEqual(await stored(id), ['1', '2', 'A']);
  assert.ok(Number((await get(id))['token_budget']) > 100_000);
  const config = { limit: 10_000, pin_first_messages: true };
  assert.partialDeepStrictEqual(await get(id), { policy: { config } });
});

test('reasoning and calls return to the model, also by item_reference', async () => {
  const reasoning = { id: 'rs_1', type: 'reasoning', summary: [], encrypted_content: 'secret' };
  const called = { id: 'fc_1', type: 'function_call', call_id: 'c1', name: 'f', arguments: '{}' };
  const output = { type: 'function_call_output', call_id: 'c1', output: 'R' } as const;
  const { responses } = client('refs');
  model.next.push((seen) => respond(seen, [reasoning, called]));
  await responses.create({ model: 'gpt-5', input: '1' });
  assert.deepEqual(sent()['include'], ['reasoning.encrypted_content']);
  const references = ['rs_1', 'fc_1'].map((id) => ({ type: 'item_reference' as const, id }));
  await responses.create({ model: 'gpt-5', input: [user('1'), ...references, output] });
  assert.partialDeepStrictEqual(sent()['input'], [{ role: 'user' }, reasoning, called, output]);
  assert.equal((await stored('refs')).length, 5);
  const unknown = responses.create({
    model: 'gpt-5',
    input: [{ type: 'item_reference', id: 'rs_2' }],
  });
  await assert.rejects(unknown, { status: 400, param: 'input[0]' });
});

test('store: false is passed on, and background is refused by name', async () => {
  model.next.push((seen) => say(seen, 'A', { id: 'own' }));
  const { id } = await openai.responses.create({ model: 'gpt-4o', input: '1', store: false });
  assert.equal(id, 'resp_own');
  await assert.rejects(openai.responses.create({ model: 'm', input: '1', background: true }), {
    status: 400,
    param: 'background',
  });
});

test('a turn with store: false gets its conversation, and is billed but not kept', async () => {
  const call = { type: 'function_call', id: 'fc_1', call_id: 'c1', name: 'pin', arguments: '{}' };
  model.next.push((seen) => respond(seen, [call]));
  const { data: first, response } = await openai.responses
    .create({ model: 'gpt-4o', input: '1' })
    .withResponse();
  const context = response.headers.get('fastpaca-context') ?? '';
  const output = (text: string) => ({ type: 'function_call_output', call_id: 'c1', output: text });
  await turn('', 'Kept', { previous_response_id: first.id, input: [output('0000')] });

  const unkept = await turn('', 'B', {
    previous_response_id: first.id,
    input: [output('1234')],
    store: false,
  });
  assert.deepEqual(sent(), {
    model: 'gpt-4o',
    input: [user('1'), call, output('1234')],
    store: false,
  });
  await assert.rejects(openai.responses.retrieve(unkept.id), { status: 404 });
  assert.doesNotMatch(JSON.stringify(await get(`${context}/messages?include=all`)), /"1234"/);
  assert.equal(Object((await get(`${context}/costs`))['calls']).length, 3);
});

test('a compaction and a count of tokens get the conversation that they name', async () => {
  const { id: conversation } = await openai.conversations.create();
  const first = await turn('1', 'A', { conversation });
  await turn('2', 'B', { conversation });
  await openai.responses.compact({ model: 'gpt-4o', previous_response_id: first.id, input: '3' });
  assert.deepEqual(
    [Object.keys(sent()), textsOf(sent()['input'])],
    [
      ['model', 'input'],
      ['1', 'A', '3'],
    ],
  );
  await openai.responses.inputTokens.count({ conversation });
  assert.deepEqual(
    [Object.keys(sent()), textsOf(sent()['input'])],
    [['input'], ['1', 'A', '2', 'B']],
  );
});

test('an event names its response by our id, and an id of another server names none', async () => {
  model.next.push((seen) => {
    event(seen, {
      type: 'response.output_text.delta',
      response_id: 'r',
      output_index: 0,
      delta: 'A',
    });
    say(seen, 'A');
  });
  const events = await Array.fromAsync(
    await openai.responses.create({ model: 'gpt-4o', input: '1', stream: true }),
  );
  assert.equal(Object(events[0]).response_id, Object(events.at(-1)).response.id);
  await assert.rejects(openai.responses.retrieve('resp_other'), /no such response/);
});
