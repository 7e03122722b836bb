/** The conversation that a call at an application's URL belongs to. Each test has an application of its own. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import OpenAI from 'openai';
import { json } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { textsOf, user } from '../calls/setup.ts';
import { assistant, startApps, system, telling, type Message } from './setup.ts';

const { model, url, get, post, ask, last, contextsOf, hold } = await startApps();
const textsIn = async (app: string) => (await contextsOf(app)).map(({ texts }) => texts);
const RETRY = { 'idempotency-key': 'retry' };

async function chat(app: string, turns: number, headers = {}): Promise<Message[]> {
  let history = [system('S')];
  for (let n = 1; n <= turns; n++)
    history = await ask(app, [...history, user(`Q${n}`)], telling(`A${n}`), headers);
  return history;
}

test('the model gets the body byte for byte, and the context has the application, user and session', async () => {
  const body = '{"model":"gpt-4o","user":"u-1","input":[{"role":"user","content":"Q","own":1.0}]}';
  const { headers } = await call(`${url}/v1/apps/bytes/v1/responses`, 'POST', body, {
    'x-session-id': 'other',
    'thread-id': 't-1',
  });
  assert.equal(last().text, body);
  assert.partialDeepStrictEqual(await contextsOf('bytes'), [
    {
      id: headers.get('fastpaca-context'),
      metadata: { app: 'bytes', user_id: 'u-1', session_id: 't-1' },
    },
  ]);
});

test('a name or a user that no filter would find is refused before the model is called', async () => {
  const calls = model.seen.length;
  assert.equal((await post('a%20b', { messages: [user('Q')] })).status, 400);
  assert.equal((await post('long', { messages: [user('Q')], user: 'u'.repeat(300) })).status, 400);
  assert.equal((await post('long', { messages: [] })).status, 400);
  assert.equal(model.seen.length, calls);
});

test('conversations do not cross applications, users or sessions', async () => {
  const history = await chat('apart', 2, { 'fastpaca-user': 'a', 'fastpaca-session': '1' });
  const next = [...history, user('Q3')];
  await ask('apart', next, 'B', { 'fastpaca-user': 'b', 'fastpaca-session': '1' });
  await ask('apart', next, 'C', { 'fastpaca-user': 'a', 'fastpaca-session': '2' });
  await ask('elsewhere', next, 'D', { 'fastpaca-user': 'a', 'fastpaca-session': '1' });
  assert.deepEqual(
    (await contextsOf('apart')).map(({ calls }) => calls.length),
    [1, 1, 2],
  );
});

test('a regeneration rewinds one exchange, and an earlier edit gets a fork', async () => {
  const history = await chat('back', 12);
  const again = await ask('back', history.slice(0, -1), telling('B12'));
  assert.deepEqual(await textsIn('back'), [textsOf(again)]);
  // The marks of the second answer are gone by now.
  const edited = await ask('back', [...history.slice(0, 5), user('Edited')], telling('B3'));
  const longer = await ask('back', [...edited, user('More')], telling('B4'));
  const [first, fork, third] = await contextsOf('back');
  assert.deepEqual(
    [first?.texts, fork?.texts, third],
    [textsOf(again), textsOf(longer), undefined],
  );
  assert.equal(fork?.forked_from?.id, first?.id);
});

test('after an erasure, a chat goes on in its own context, not in one with another answer', async () => {
  const history = await chat('erasure', 1);
  const question = [...history, user('Q2')];
  const abandoned = await hold('erasure', question);
  const kept = await ask('erasure', question, telling('Kept'));
  await abandoned.end(telling('Abandoned'));
  await ask('erasure', [...kept, user('Secret')], telling('A3'));
  const [own] = await contextsOf('erasure');
  const erasure = await call(`${url}/v1/contexts/${own?.id}/rewind?erase=true`, 'POST', {
    to_seq: 5,
  });
  assert.ok(erasure.status < 300, erasure.text);
  await ask('erasure', [...kept, user('Q4')], 'A4');
  const start = ['S', 'Q1', telling('A1'), 'Q2'];
  assert.deepEqual(await textsIn('erasure'), [
    [...start, telling('Kept'), 'Q4', 'A4'],
    [...start, telling('Abandoned')],
  ]);
});

test('a fork after a regeneration has each message once, and answers a retry', async () => {
  let history = await ask('gaps', (await chat('gaps', 3)).slice(0, -1), telling('B2'));
  history = await ask('gaps', [...history.slice(0, -2), user('R3')], telling('C2'));
  for (const n of [4, 5, 6, 7])
    history = await ask('gaps', [...history, user(`Q${n}`)], telling(`A${n}`));
  const key = { 'idempotency-key': 'edit' };
  const messages = [...history.slice(0, -4), user('Edited')];
  const edited = await ask('gaps', messages, telling('B5'), key);
  const { headers } = await post('gaps', { messages }, key);
  assert.equal(headers.get('idempotent-replayed'), 'true');
  assert.deepEqual((await textsIn('gaps')).toSorted(), [textsOf(edited), textsOf(history)]);
});

test('a short answer that many chats have rewinds none of them', async () => {
  const opening = await ask('weak', [user('Hi')], 'Hello');
  const mine = await ask('weak', [...opening, user('Mine')], 'Done.');
  const other = await ask('weak', [...opening, user('Other')], 'Done.');
  assert.deepEqual((await textsIn('weak')).toSorted(), [textsOf(mine), textsOf(other)]);
});

test('a long answer that two chats have joins neither to the other', async () => {
  const sorry = telling('Sorry');
  const a = await ask(
    'canned',
    [...(await ask('canned', [user('a1')], telling('A'))), user('a2')],
    sorry,
  );
  const b = await ask(
    'canned',
    [...(await ask('canned', [user('b1')], telling('B'))), user('b2')],
    sorry,
  );
  // Without their first questions, so that only the answers tell.
  await ask('canned', [...a.slice(1), user('a3')], 'x');
  await ask('canned', [...b.slice(3), user('b3')], 'y');
  assert.deepEqual((await textsIn('canned')).toSorted(), [
    [sorry, 'b3', 'y'],
    [...textsOf(a), 'a3', 'x'],
    textsOf(b),
  ]);
});

test('a program that rewrites its answers keeps one conversation', async () => {
  let history: Message[] = [user(`${telling('A task')} ${telling('Its details')}`)];
  for (const n of [1, 2, 3, 4, 5]) {
    await ask('rewrites', history, `Thought ${n}`);
    history = [...history, assistant(`Calling tools ${n}`), user(`Result ${n}`)];
  }
  assert.deepEqual(
    (await textsIn('rewrites')).map(({ length }) => length),
    [10],
  );
});

test('a side request beside each turn makes no call wait, and the store grows with the calls', async () => {
  const middle = Array.from({ length: 31 }, (_, i) => (i % 2 ? assistant : user)(`M${i}`));
  let history = await ask('beside', [...(await chat('beside', 1)), ...middle], telling('A2'));
  const stored = async () =>
    (await contextsOf('beside')).reduce((sum, { last_seq }) => sum + last_seq, 0);
  const before = await stored();
  for (let n = 1; n <= 6; n++) {
    const side = await hold('beside', [...history, user(`Suggest ${n}`)]);
    history = await ask('beside', [...history, user(`R${n}`)], telling(`B${n}`));
    assert.equal((await side.end(telling(`S${n}`))).status, 200);
  }
  history = await ask('beside', [...history, user('Last')], 'End');
  const [main, ...others] = await contextsOf('beside');
  assert.deepEqual(main?.texts, textsOf(history));
  assert.deepEqual(
    others.map(({ metadata }) => metadata['continues']),
    Array(6).fill(main?.id),
  );
  assert.ok((await stored()) - before < 6 * 10, `${(await stored()) - before} messages`);
});

test('a retry with a key gets its answer, takes the place of its first attempt, or follows a failure', async () => {
  const request = [...(await chat('retry', 2)), user('Q3')];
  model.next.push((seen) => json(seen, {}, 503));
  assert.equal((await post('retry', { messages: request })).status, 503);
  const first = await hold('retry', request, RETRY);
  const history = await ask('retry', request, 'A3', RETRY);
  assert.equal((await first.end('Late')).status, 409);
  const { headers } = await post('retry', { messages: request }, RETRY);
  assert.equal(headers.get('idempotent-replayed'), 'true');
  assert.deepEqual(await textsIn('retry'), [textsOf(history)]);
});

test('the retry of a first question finds its conversation by its key', async () => {
  const key = { 'idempotency-key': 'k' };
  model.next.push((seen) => json(seen, {}, 503));
  await post('keyed', { messages: [user('Q')] }, key);
  await ask('keyed', [user('Q')], 'A', key);
  assert.equal(
    (await post('keyed', { messages: [user('Q')] }, key)).headers.get('idempotent-replayed'),
    'true',
  );
  assert.deepEqual(await textsIn('keyed'), [['Q', 'A']]);
});

test('a purged or deleted conversation does not go on', async () => {
  for (const [app, query] of [
    ['purged', '?purge=true'],
    ['deleted', ''],
  ] as const) {
    const history = await chat(app, 2);
    const [{ id } = assert.fail()] = await contextsOf(app);
    await call(`${url}/v1/contexts/${id}${query}`, 'DELETE');
    const { headers } = await post(app, { messages: [...history, user('Q3')] });
    assert.match(headers.get('fastpaca-context') ?? '', new RegExp(`^(?!${id})${app}-`));
  }
});

test('an answer says whether its model got the stored window', async () => {
  const history = await chat('truth', 2);
  const changed = await ask('truth', [system('T'), ...history.slice(1), user('Q3')], telling('A3'));
  await ask('truth', [system('T'), ...changed.slice(-2), user('Q4')], telling('A4'));
  const [{ id } = assert.fail()] = await contextsOf('truth');
  const messages = (await get(`${id}/messages`))['messages'] as {
    metadata: { fastpaca_answer?: { differs?: object } };
  }[];
  const receipts = messages.flatMap(({ metadata }) => metadata.fastpaca_answer ?? []);
  assert.deepEqual(
    receipts.map(({ differs }) => differs),
    [undefined, undefined, undefined, { sent: 4, kept: 4 }],
  );
});

test('stored responses work below an application as at /v1', async () => {
  const { responses } = new OpenAI({ baseURL: `${url}/v1/apps/state`, apiKey: 'none' });
  const first = await responses.create({ model: 'gpt-4o', input: '1' });
  const second = await responses.create({
    model: 'gpt-4o',
    input: '2',
    previous_response_id: first.id,
  });
  assert.equal((await responses.retrieve(second.id)).output_text, second.output_text);
  assert.deepEqual(await textsIn('state'), [['1', first.output_text, '2', second.output_text]]);
});

test("at a context's URL, a request with a gap in its history goes as it came", async () => {
  const send = (messages: Message[]) =>
    call(`${url}/v1/contexts/gap/chat/completions`, 'POST', { messages });
  const history = ['Q1', 'A1', 'Secret', 'A2', 'Q3', 'A3'].map((text, i) =>
    i % 2 ? assistant(text) : user(text),
  );
  await send([...history, user('Q4')]);
  const request = [
    ...history.toSpliced(2, 2),
    user('Q4'),
    assistant(`A${model.seen.length}`),
    user('Q5'),
  ];
  await send(request);
  assert.deepEqual(last().body['messages'], request);
});

test("at a context's URL, so does a tail with an edit", async () => {
  const send = (messages: Message[]) =>
    call(`${url}/v1/contexts/edited/chat/completions`, 'POST', { messages });
  const history = ['Secret', 'A1', 'Q2', 'A2', 'Q3', 'A3', 'Q4', 'A4'].map((text, i) =>
    i % 2 ? assistant(text) : user(text),
  );
  await send([...history, user('Q5')]);
  const request = [...history.with(4, user('Edited')).slice(2), user('Q6')];
  await send(request);
  assert.deepEqual(last().body['messages'], request);
});

test('an answer that a program has from elsewhere leads into no other chat', async () => {
  const sorry = telling('Sorry');
  const ada = await ask(
    'elsewhere-1',
    [...(await ask('elsewhere-1', [user('Ada')], sorry)), user('More')],
    telling('A'),
  );
  const imported = await ask(
    'elsewhere-1',
    [user('Eve'), assistant(sorry), user('Why?')],
    telling('E'),
  );
  const first = await ask('elsewhere-1', [user('Bob')], telling('B'));
  const bob = await ask(
    'elsewhere-1',
    [...first, user('Rude'), assistant(sorry), user('Oh')],
    telling('C'),
  );
  assert.deepEqual((await textsIn('elsewhere-1')).toSorted(), [ada, bob, imported].map(textsOf));
});

test('a side job with a tool is one exchange', async () => {
  const history = await chat('job', 2);
  const asked = [...history, user('Remember')];
  const calling = {
    role: 'assistant',
    content: null,
    tool_calls: [{ id: 'call_1', type: 'function', function: { name: 'save', arguments: '{}' } }],
  };
  model.next.push((seen) =>
    json(seen, { choices: [{ message: calling, finish_reason: 'tool_calls' }] }),
  );
  await post('job', { messages: asked });
  await post('job', {
    messages: [...asked, calling, { role: 'tool', tool_call_id: 'call_1', content: 'ok' }],
  });
  assert.deepEqual(await ask('job', [...history, user('Q3')], 'A3').then(() => textsIn('job')), [
    [...textsOf(history), 'Q3', 'A3'],
  ]);
});

test('a retry with a key gets its answer in a short chat too', async () => {
  const messages = [...(await ask('short', [user('Hi')], 'Hello')), user('Q2')];
  await ask('short', messages, 'A2', { 'idempotency-key': 'k' });
  const { headers } = await post('short', { messages }, { 'idempotency-key': 'k' });
  assert.equal(headers.get('idempotent-replayed'), 'true');
});

test("a program's welcome does not lead into the chat in which the model said it", async () => {
  const welcome = telling('Welcome');
  const said = await ask('welcome', [user('Hi')], welcome);
  const bob = await ask('welcome', [assistant(welcome), user('Bob')], 'B');
  assert.deepEqual(await textsIn('welcome'), [bob, said].map(textsOf));
});

test('a program that only names the items of its answers keeps one conversation', async () => {
  const { responses } = new OpenAI({ baseURL: `${url}/v1/apps/named`, apiKey: 'none' });
  const input: OpenAI.Responses.ResponseInputItem[] = [];
  const said: string[] = [];
  for (const text of ['1', '2', '3', '4', '5', '6']) {
    input.push(user(text));
    const { output, output_text } = await responses.create({ model: 'gpt-4o', input });
    input.push({ type: 'item_reference', id: Object(output[0]).id });
    said.push(text, output_text);
  }
  assert.deepEqual(await textsIn('named'), [said]);
});

test("a stored conversation gets its user, and is not found by another user's or application's call", async () => {
  const at = (app: string) =>
    new OpenAI({
      baseURL: `${url}/v1/apps/${app}`,
      apiKey: 'none',
      defaultHeaders: { 'fastpaca-budget': 'none' },
    });
  const { id: conversation } = await at('owned').conversations.create();
  const { id } = await at('owned').responses.create({
    model: 'gpt-4o',
    input: 'Q',
    conversation,
    user: 'ada',
  });
  assert.partialDeepStrictEqual(await contextsOf('owned'), [
    { id: conversation, metadata: { user_id: 'ada' } },
  ]);
  for (const [app, name] of [
    ['owned', 'bob'],
    ['other', 'ada'],
  ] as const) {
    await assert.rejects(
      at(app).responses.create({
        model: 'gpt-4o',
        input: 'Q',
        previous_response_id: id,
        user: name,
      }),
      { status: 404 },
    );
  }
});
