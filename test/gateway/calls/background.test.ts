/** Tools that run in the background, and the check that a prompt has the request's newest messages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clock } from '../../http/tables.ts';
import { json, say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import {
  answer,
  assistant,
  result,
  startClaude,
  text,
  use,
  user,
  type Json,
} from '../claude/setup.ts';

const { model, url, got, get, create } = await startClaude();
const PAGE = 'word '.repeat(500);
const BUDGET = { 'fastpaca-budget': '3000' };
const WAYS = [
  { base: 'apps', sendsHistory: true },
  { base: 'contexts', sendsHistory: true },
  { base: 'contexts', sendsHistory: false },
];

for (const { base, sendsHistory } of WAYS) {
  const way = `${base}, ${sendsHistory ? 'whole history' : 'new messages'}`;

  test(`a running tool outlasts cuts, and its outcome keeps its place (${way})`, async () => {
    const name = `running-${base}-${sendsHistory}`;
    const history: Json[] = [];
    const send = async (message: Json, next: string) => {
      history.push(message);
      model.next.push((seen) => answer(seen, [use(next)], 'tool_use'));
      const messages = sendsHistory ? history : [message];
      const body = { model: 'claude-haiku-4-5', max_tokens: 100, messages };
      const { status } = await call(`${url}/v1/${base}/${name}/v1/messages`, 'POST', body, BUDGET);
      assert.equal(status, 200);
      history.push(assistant(use(next)));
      return JSON.parse(JSON.stringify(got()['messages'], withoutMarks)) as Json[];
    };
    const started = user({ ...result('slow', 'started'), status: 'running' });
    await send({ role: 'user', content: 'Run the tests.' }, 'slow');
    await send(started, 'read0');
    for (let step = 0; step < 9; step++)
      await send(user(result(`read${step}`, PAGE)), `read${step + 1}`);
    const last = user({ ...result('slow', '1 failed'), status: 'completed' }, result('read9'));
    const prompt = await send(last, 'more');
    assert.ok(prompt.length < history.length - 1, 'it is cut');
    assert.deepEqual(prompt.slice(1, 3), [assistant(use('slow')), started]);
    assert.deepEqual(prompt.slice(-2), [assistant(use('read9')), last]);
  });

  test(`an asynchronous call outlasts cuts, and its output comes last (${way})`, async () => {
    const name = `async-${base}-${sendsHistory}`;
    const slow = {
      type: 'function_call',
      id: 'fc_1',
      call_id: 's',
      name: 'f',
      arguments: '{}',
      async: true,
    };
    const history: Json[] = [];
    const send = async (item: Json, output: Json) => {
      history.push(item);
      model.next.push((seen) => json(seen, { status: 'completed', output: [output] }));
      const body = { model: 'gpt-4o', input: sendsHistory ? history : [item] };
      const { status } = await call(`${url}/v1/${base}/${name}/responses`, 'POST', body, BUDGET);
      assert.equal(status, 200);
      history.push(output);
      return got()['input'] as Json[];
    };
    const said = (words: string) => ({
      type: 'message',
      role: 'assistant',
      content: [{ type: 'output_text', text: words }],
    });
    await send({ role: 'user', content: `Deploy ${name}.` }, slow);
    for (let step = 0; step < 9; step++)
      await send({ role: 'user', content: `${step} ${PAGE}` }, said(`Answer ${step}`));
    const outcome = { type: 'function_call_output', call_id: 's', output: 'deployed' };
    const prompt = await send(outcome, said('Done'));
    assert.ok(prompt.length < history.length - 1, 'it is cut');
    assert.deepEqual(
      prompt.filter((item) => item['call_id'] === 's'),
      [slow, outcome],
    );
    assert.deepEqual(prompt.at(-1), outcome);
  });
}

function withoutMarks(name: string, value: unknown): unknown {
  return name === 'cache_control' ? undefined : value;
}

test('other formats get a later result as text in its place', async () => {
  const messages = [
    { role: 'user', content: 'Run the tests.' },
    assistant(use('slow')),
    user({ ...result('slow', 'started'), status: 'running' }),
    { role: 'assistant', content: 'They run.' },
    user(result('slow', '1 failed')),
  ];
  await call(`${url}/v1/contexts/formats`, 'PUT', {});
  for (const message of messages)
    await call(`${url}/v1/contexts/formats/messages`, 'POST', { message });
  const shown = async (format: string) =>
    (await get(`formats/context?for=${format}&cache=none`))['messages'] as Json[];
  const claude = await shown('anthropic');
  assert.deepEqual([claude[2], claude[4]], [messages[2], messages[4]]);
  assert.deepEqual((await shown('openai')).at(-1), {
    role: 'user',
    content: '[result of a background call] read (slow): 1 failed',
  });
});

test('all messages after the last answer reach the model, whatever the budget', async () => {
  const asked = [1, 2, 3, 4, 5, 6, 7].map((i) => ({
    role: 'user',
    content: `${i} ${PAGE}`.trim(),
  }));
  const messages = [
    { role: 'user', content: 'Hi' },
    { role: 'assistant', content: 'Yes?' },
    ...asked,
  ];
  for (const base of ['apps', 'contexts']) {
    model.next.push((seen) => say(seen, 'Done'));
    const body = { model: 'gpt-4o', messages };
    await call(`${url}/v1/${base}/many/chat/completions`, 'POST', body, BUDGET);
    assert.deepEqual(got()['messages'].slice(-asked.length), asked);
  }
});

/** A call one second after the previous write. */
async function askLater(context: string, messages: readonly Json[]): Promise<number> {
  clock.now += 1000;
  const path = `${url}/v1/contexts/${context}/chat/completions`;
  return (await call(path, 'POST', { model: 'gpt-4o', messages }, BUDGET)).status;
}

const GREETING = [
  { role: 'user', content: 'Hi' },
  { role: 'assistant', content: 'Yes?' },
];

test('the model gets the messages of calls that failed', async () => {
  const texts = [`A ${PAGE.repeat(5)}`, `B ${PAGE.repeat(2)}`, 'Hello?'];
  const asked = texts.map((content) => ({ role: 'user', content }));
  model.next.push((seen) => say(seen, 'Yes?'));
  await askLater('failed', GREETING.slice(0, 1));
  model.next.push(({ out }) => void out.writeHead(503).end());
  assert.equal(await askLater('failed', [...GREETING, ...asked.slice(0, 1)]), 503);
  for (const count of [2, 3]) {
    model.next.push((seen) => say(seen, 'Done'));
    assert.equal(await askLater('failed', [...GREETING, ...asked.slice(0, count)]), 200);
  }
  assert.deepEqual(got()['messages'].slice(-asked.length), asked);
});

test('the model gets the messages that a backend has appended one by one', async () => {
  const asked = Array.from({ length: 7 }, (_, i) => ({ role: 'user', content: `${i} ${PAGE}.` }));
  model.next.push((seen) => say(seen, 'Yes?'));
  await askLater('appended', GREETING.slice(0, 1));
  for (const message of asked.slice(0, -1)) {
    clock.now += 1000;
    await call(`${url}/v1/contexts/appended/messages`, 'POST', { message });
  }
  model.next.push((seen) => {
    clock.now += 1000;
    return say(seen, 'Done');
  });
  assert.equal(await askLater('appended', [...GREETING, ...asked]), 200);
  assert.deepEqual(got()['messages'].slice(-asked.length), asked);
  const { messages } = await get('appended/context?budget_tokens=1000');
  assert.doesNotMatch(JSON.stringify(messages), /5 word/, 'answered messages may leave');
});

test('a stored message that is too long for the model does not end the chat', async () => {
  const send = (content: string) => {
    clock.now += 1000;
    const messages = [{ role: 'user', content }];
    return create('/v1/contexts/too-long', { messages }, () => [text('Done')], { charsMax: 6000 });
  };
  await send('Hi');
  clock.now += 1000;
  const message = { role: 'user', content: PAGE.repeat(8) };
  await call(`${url}/v1/contexts/too-long/messages`, 'POST', { message });
  await send('Sorry.');
  assert.match(JSON.stringify(got()['messages'].at(-1)), /Sorry/);
  await send('Thanks.');
});

test('earlier tasks leave if only that makes the newest step fit the model', async () => {
  const messages = [
    { role: 'user', content: `First ${'word '.repeat(70)}` },
    { role: 'assistant', content: 'Yes?' },
    { role: 'user', content: 'Read it.' },
    assistant(use('big')),
    user(result('big', 'word '.repeat(2400))),
  ];
  const charsMax = JSON.stringify(messages.slice(2)).length + 40;
  const { faults } = await create('/v1/apps/tight', { messages }, () => [text('Done')], {
    charsMax,
  });
  assert.ok(faults.length > 0);
  assert.deepEqual(got()['messages'], messages.slice(2));
});

test('a call fails before the model is asked if its window lacks such a message', async () => {
  const messages = Array.from({ length: 600 }, (_, i) => ({ role: 'user', content: `<${i}>` }));
  const before = model.seen.length;
  const { status, text: error } = await call(
    `${url}/v1/contexts/too-many/chat/completions`,
    'POST',
    { model: 'gpt-4o', messages },
    { 'fastpaca-budget': '500' },
  );
  assert.deepEqual([status, model.seen.length], [400, before]);
  assert.match(error, /Message \d+ of the request follows the last answer/);
});

const IMAGE = { type: 'image_url', image_url: { url: 'https://example.com/a.png' } };

for (const [kind, content] of Object.entries({ file: [IMAGE], repetition: 'ok' })) {
  test(`a call fails if its window lacks a ${kind} that follows the last answer`, async () => {
    const filling = Array.from({ length: 512 }, () => ({ role: 'user', content: 'ok' }));
    const messages = [...GREETING, { role: 'user', content }, ...filling];
    const path = `${url}/v1/contexts/lacks-${kind}/chat/completions`;
    const headers = { 'fastpaca-budget': '100' };
    const reply = await call(path, 'POST', { model: 'gpt-4o', messages }, headers);
    assert.equal(reply.status, 400);
    assert.match(reply.text, /Message 2 of the request follows the last answer/);
  });
}

test('a request that adds only a prefill may lack the messages that were answered', async () => {
  const asked = [1, 2, 3, 4, 5, 6, 7].map((i) => ({ role: 'user', content: `${i} ${PAGE}.` }));
  const said = { role: 'assistant', content: 'Done' };
  for (const added of [[], [{ role: 'assistant', content: 'And' }]]) {
    const context = `prefill-${added.length}`;
    model.next.push((seen) => {
      clock.now += 1000;
      return say(seen, 'Done');
    });
    assert.equal(await askLater(context, asked), 200);
    assert.equal(await askLater(context, [...asked, said, ...added]), 200, context);
  }
});
