/** The breakpoint for Claude's prompt cache that the store adds to a history that it supplies. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { endBreakpoint } from '../../../src/providers/index.ts';
import { clock } from '../../http/tables.ts';
import { call } from '../../support/processes.ts';
import {
  answer,
  assistant,
  blocksOf,
  MARK,
  REQUEST,
  result,
  startClaude,
  text,
  use,
  user,
  type Json,
} from './setup.ts';

const { url, model, create, got, get } = await startClaude();
const MINUTE_MS = 60_000;

function marksIn({ messages }: Json): string[] {
  const marked = (messages as Json[]).flatMap(blocksOf).filter((block) => block['cache_control']);
  return marked.map((block) => block['text'] ?? block['type']);
}

/** Sends only the new message, and returns the marked blocks of the prompt. */
async function send(id: string, block: Json, request = {}, reply: Json = text('Fine.')) {
  await create(`/v1/contexts/${id}`, { messages: [user(block)], ...request }, () => [reply]);
  return marksIn(got());
}

const read = async (id: string, query = '') =>
  marksIn(await get(`${id}/context?for=anthropic${query}`));

test('the end is marked while questions follow answers within five minutes', async () => {
  assert.deepEqual(await send('pace', text('One')), []);
  clock.now += 4 * MINUTE_MS;
  assert.deepEqual(await send('pace', text('Two')), ['Two']);
  assert.deepEqual(await send('pace', text('Three')), ['Three']);
  clock.now += 5 * MINUTE_MS;
  assert.deepEqual(await send('pace', text('Four')), []);
});

test("an agent's steps are marked once its history is long enough to be cached", async () => {
  const long = { ...result('toolu_2'), content: 'word '.repeat(5000) };
  assert.deepEqual(await send('steps', text('Task'), {}, use('toolu_1')), []);
  assert.deepEqual(await send('steps', result('toolu_1'), {}, use('toolu_2')), []);
  assert.deepEqual(await send('steps', long, {}, use('toolu_3')), ['tool_result']);
  clock.now += 5 * MINUTE_MS;
  assert.deepEqual(await send('steps', result('toolu_3')), []);
});

test('an empty text takes no mark', () => {
  const message = JSON.stringify(user(text('Two'), text(''), text(' \n')));
  const marked = endBreakpoint({ count: 1, message: () => message }).get(0) ?? '{}';
  assert.deepEqual(marksIn({ messages: [JSON.parse(marked)] }), ['Two']);
});

test('a policy with cache marks after any pause', async () => {
  const policy = { strategy: 'last_n', config: { cache: 'anthropic' } };
  await call(`${url}/v1/contexts/policy`, 'PUT', { token_budget: 9000, policy });
  await send('policy', text('One'));
  clock.now += 60 * MINUTE_MS;
  assert.deepEqual(await send('policy', text('Two')), ['Two']);
});

test('a mark anywhere in the request or the history is the only one', async () => {
  const cached = { cache_control: MARK };
  const tools = [{ name: 'read', input_schema: { type: 'object' }, ...cached }];
  await send('own', text('One'));
  for (const request of [cached, { tools }, { system: [text('Rules', cached)] }])
    assert.deepEqual(await send('own', text(Object.keys(request).join()), request), []);
  assert.deepEqual(await send('own', text('Marked', cached)), ['Marked']);
  assert.deepEqual(await send('own', text('Later')), ['Marked']);
});

test("a program's own history is not marked, even when it is cut", async () => {
  for (const base of ['/v1/contexts/whole', '/v1/apps/whole']) {
    const messages: Json[] = [];
    for (let turn = 0; turn < 6; turn++) {
      messages.push(user(text(`Question ${turn} ${'word '.repeat(100)}`)));
      const headers = { 'fastpaca-budget': '400' };
      const reply = () => [text(`Answer ${turn}, on the matter that was asked about.`)];
      messages.push((await create(base, { messages }, reply, { headers })).answer);
      assert.deepEqual(marksIn(got()), []);
    }
    assert.ok(got()['messages'].length < 11);
  }
});

test('cache=none adds no mark, and does not reach the upstream', async () => {
  await send('none', text('One'));
  let path: string | undefined;
  model.next.push((seen) => {
    path = seen.out.req.url;
    answer(seen, [text('Fine.')]);
  });
  const request = { ...REQUEST, messages: [user(text('Two'))] };
  await call(`${url}/v1/contexts/none/v1/messages?cache=none&beta=true`, 'POST', request);
  assert.deepEqual([marksIn(got()), got()['messages'].length], [[], 3]);
  assert.equal(path, '/v1/messages?beta=true');
});

test('for=anthropic marks by the stored times, and other formats only say so if asked', async () => {
  const append = (message: Json, window?: Json) =>
    call(`${url}/v1/contexts/read/messages`, 'POST', { message, window, create: true });
  await append(user(text('One')));
  assert.deepEqual(await read('read'), []);
  await append(assistant(text('Fine.')));
  const { json } = await append(user(text('Two')), { for: 'anthropic' });
  assert.deepEqual(marksIn(json['window'] as Json), ['Two']);
  clock.now += 60 * MINUTE_MS;
  assert.deepEqual([await read('read'), await read('read', '&cache=none')], [['Two'], []]);
  assert.equal((await get('read/context?cache=auto'))['cache_due'], true);
  assert.equal((await get('read/context?for=ai-sdk'))['cache_due'], undefined);
  await append(assistant(text('Fine.')));
  clock.now += 5 * MINUTE_MS;
  await append(user(text('Three')));
  assert.deepEqual([await read('read'), await read('read', '&at_version=3')], [[], ['Two']]);
});
