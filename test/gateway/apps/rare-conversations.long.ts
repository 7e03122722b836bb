/** Rarer ways in which a call at an application's URL finds its conversation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { say } from '../../support/model/index.ts';
import { textsOf, user } from '../calls/setup.ts';
import { assistant, startApps, system, telling, type Message } from './setup.ts';

const { model, url, get, ask, contextsOf, hold } = await startApps();
const textsIn = async (app: string) => (await contextsOf(app)).map(({ texts }) => texts);
const RETRY = { 'x-stainless-retry-count': '1' };
const KEY = { 'idempotency-key': 'k' };

async function chat(app: string, turns: number, history: Message[] = []): Promise<Message[]> {
  for (let n = 1; n <= turns; n++)
    history = await ask(app, [...history, user(`Q${n}`)], telling(`A${n}`));
  return history;
}

/** For each answer of the longest conversation, whether its model got the stored window. */
async function exactness(app: string): Promise<boolean[]> {
  const [{ id } = assert.fail()] = await contextsOf(app);
  const messages = (await get(`${id}/messages`))['messages'] as {
    metadata: { fastpaca_answer?: object };
  }[];
  return messages
    .flatMap(({ metadata }) => metadata.fastpaca_answer ?? [])
    .map((receipt) => !('differs' in receipt));
}

test('no request without a key takes the place of a call under way', async () => {
  for (const [app, question, headers] of [
    ['same', 'Q3', {}],
    ['other', 'R3', RETRY],
  ] as const) {
    const history = await chat(app, 2);
    const { end } = await hold(app, [...history, user('Q3')]);
    const second = await ask(app, [...history, user(question)], 'B', headers);
    assert.equal((await end('A')).status, 200);
    assert.deepEqual((await textsIn(app)).toSorted(), [
      [...textsOf(history), 'Q3', 'A'],
      textsOf(second),
    ]);
  }
});

test("a retry without a key does not get another short chat's answer", async () => {
  const messages = [...(await ask('twins', [user('Hi')], 'Hello')), user('Q2')];
  await ask('twins', messages, 'Mine');
  await ask('twins', messages, 'Yours', RETRY);
  assert.deepEqual((await textsIn('twins')).map((texts) => texts.at(-1)).toSorted(), [
    'Mine',
    'Yours',
  ]);
});

test('the retry of a first question with a key takes the place of its first attempt', async () => {
  const { end } = await hold('first', [user('Q')], KEY);
  await ask('first', [user('Q')], 'A', KEY);
  assert.equal((await end('Late')).status, 409);
  assert.deepEqual(await textsIn('first'), [['Q', 'A']]);
});

test('the retry of half an answer gets a new one', async () => {
  model.next.push(({ out }) => {
    const events = [{ choices: [{ delta: { content: 'Hal' } }] }, { error: { message: 'no' } }];
    out.writeHead(200, { 'content-type': 'text/event-stream' });
    out.end(events.map((each) => `data: ${JSON.stringify(each)}\n\n`).join(''));
  });
  const request = { messages: [user('Q')], stream: true };
  const send = () =>
    fetch(`${url}/v1/apps/half/chat/completions`, {
      method: 'POST',
      headers: { ...KEY, 'content-type': 'application/json' },
      body: JSON.stringify(request),
    });
  await (await send()).text();
  model.next.push((seen) => say(seen, 'Whole'));
  assert.match(await (await send()).text(), /Whole/);
  assert.deepEqual(await textsIn('half'), [['Q', 'Whole']]);
});

test('the same key of two users begins two conversations', async () => {
  for (const name of ['ada', 'bob'])
    await ask('keys', [user('Q')], name, { ...KEY, 'fastpaca-user': name });
  assert.deepEqual((await textsIn('keys')).toSorted(), [
    ['Q', 'ada'],
    ['Q', 'bob'],
  ]);
});

test('a program that sends only its last answer keeps its conversation', async () => {
  const history = await chat('last', 2);
  await ask('last', [...history.slice(-1), user('Q3')], 'A3');
  assert.deepEqual(await textsIn('last'), [[...textsOf(history), 'Q3', 'A3']]);
});

test('so does one that rewords its first question', async () => {
  const history = await chat('reworded', 1);
  await ask('reworded', [...history.with(0, user('Other')), user('Q2')], 'A2');
  assert.deepEqual(await textsIn('reworded'), [[...textsOf(history), 'Q2', 'A2']]);
});

test('one answer rewinds a conversation only together with its question', async () => {
  for (const [app, question, lengths] of [
    ['asked', 'Q2', [6]],
    ['unasked', 'Other', [6, 4]],
  ] as const) {
    await chat(app, 3);
    await ask(app, [user(question), assistant(telling('A2')), user('Edited')], 'B');
    assert.deepEqual(
      (await textsIn(app)).map(({ length }) => length),
      lengths,
    );
  }
});

test('an answer from elsewhere does not join a history to the chat that ends with it', async () => {
  const other = await ask('canned', [user('Ada')], telling('Sorry'));
  const own = await chat('canned', 2);
  const next = await ask(
    'canned',
    [...own, user('Rude'), assistant(telling('Sorry')), user('Oh')],
    'B',
  );
  assert.deepEqual(await textsIn('canned'), [next, other].map(textsOf));
});

test('a log that has once differed from its program stays different', async () => {
  await chat('differs', 2, (await chat('differs', 2)).slice(2));
  assert.deepEqual(await exactness('differs'), [true, true, false, false]);
});

test("a log that lacks the request's system prompt differs from it", async () => {
  await ask('prompt', [system('S'), ...(await chat('prompt', 2)), user('Q3')], 'A3');
  assert.deepEqual(await exactness('prompt'), [true, true, false]);
});
