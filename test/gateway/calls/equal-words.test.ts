/** Two people in a room may say the same words. Neither's request is a retry of the other's. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bearer, jwt, OPERATOR, SECRET } from '../../access/setup.ts';
import { delta, refuse, say, type Script, type Seen } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { assistant, system } from '../apps/setup.ts';
import { startGateway, user } from './setup.ts';

const { model, url } = await startGateway({
  env: {
    FASTPACA_API_KEY: OPERATOR,
    FASTPACA_JWT_SECRET: SECRET,
    FASTPACA_JWT_AUDIENCE: '*',
    FASTPACA_JWT_CONTEXTS: '{sub}/*,room-*',
    FASTPACA_JWT_RIGHTS: 'read,write,generate',
  },
});
const APIS = ['chat/completions', 'responses', 'v1/messages'];
const RETRY = { 'x-stainless-retry-count': '1' };
const KEY = { 'idempotency-key': 'k' };
const WHOLE = { 'fastpaca-history': 'whole' };
const ME_TOO = [user('Me too!')];

interface Stored {
  readonly author?: string;
  readonly parts: readonly { readonly text?: string }[];
}

let roomCount = 0;

async function openRoom({ api = 'chat/completions', namedBy = 'jwt' } = {}) {
  const base = `${url}/v1/contexts/room-${roomCount++}`;
  const send = (method: string, path: string, body?: object, headers = {}) =>
    call(`${base}${path}`, method, body, { ...bearer(OPERATOR), ...headers });
  await send('PUT', '', {});

  async function ask(person: string, messages: readonly object[], headers = {}, more = {}) {
    const inBody = api === 'v1/messages' ? { metadata: { user_id: person } } : { user: person };
    const body = {
      model: 'gpt-4o',
      [api === 'responses' ? 'input' : 'messages']: messages,
      ...(namedBy === 'body' && inBody),
      ...more,
    };
    return send('POST', `/${api}`, body, {
      ...(namedBy === 'jwt' && bearer(await jwt({ sub: person, email: person }))),
      ...(namedBy === 'header' && { 'fastpaca-user': person }),
      ...headers,
    });
  }

  async function log(): Promise<string[]> {
    const messages = (await send('GET', '/messages')).json['messages'] as Stored[];
    return messages.map(({ author, parts }) => `${author}: ${parts[0]?.text ?? '…'}`);
  }

  const post = (person: string, message: object) =>
    send('POST', '/messages', { message }, { 'fastpaca-user': person });
  model.next = [];
  return { send, ask, post, log };
}

const saying = (text: string) => (seen: Seen) => say(seen, text);
const breakOff: Script = (seen) => {
  delta(seen, { role: 'assistant', content: 'Well' });
  seen.out.end();
};

for (const api of APIS) {
  for (const namedBy of ['body', 'jwt', 'header']) {
    test(`equal words of another person are stored: ${api}, named by ${namedBy}`, async () => {
      const { ask, post, log } = await openRoom({ api, namedBy });
      await post('cy', user('I want a seat.'));
      await post('ada', user('Me too!'));
      model.next.push(saying('A'));
      await ask('bob', ME_TOO);
      assert.deepEqual((await log()).slice(1), ['ada: Me too!', 'bob: Me too!', 'bob: A']);
    });
  }

  test(`a retry replays only its own person's answer: ${api}`, async () => {
    const { ask, log } = await openRoom({ api });
    model.next.push(saying('A'), saying('B'));
    await ask('ada', ME_TOO);
    await ask('ada', ME_TOO, RETRY);
    await ask('bob', ME_TOO, RETRY);
    assert.deepEqual(await log(), ['ada: Me too!', 'ada: A', 'bob: Me too!', 'bob: B']);
  });

  test(`a question that was taken back does not claim another's equal one: ${api}`, async () => {
    const { ask, log } = await openRoom({ api });
    model.next.push((seen) => refuse(seen, 'No.'), saying('A'));
    await ask('ada', ME_TOO);
    await ask('bob', ME_TOO);
    assert.deepEqual(await log(), ['bob: Me too!', 'bob: A']);
  });
}

test('equal words are stored in a whole history, and after a first system prompt', async () => {
  for (const [prompt, headers] of [
    [[], WHOLE],
    [[system('S')], {}],
  ] as const) {
    const { ask, post, log } = await openRoom();
    await post('ada', user('Me too!'));
    model.next.push(saying('A'));
    await ask('bob', [...prompt, ...ME_TOO], headers);
    assert.deepEqual((await log()).slice(-3), ['ada: Me too!', 'bob: Me too!', 'bob: A']);
  }
});

test('equal words are stored after a previous response', async () => {
  const { ask, post, log } = await openRoom({ api: 'responses' });
  model.next.push(saying('A'), saying('B'));
  const { json } = await ask('cy', [user('Q')]);
  await post('ada', user('Me too!'));
  await ask('bob', ME_TOO, {}, { previous_response_id: json['id'] });
  assert.deepEqual((await log()).slice(2), ['ada: Me too!', 'bob: Me too!', 'bob: B']);
});

test("a question with a file does not replace another person's", async () => {
  const { ask, post, log } = await openRoom();
  const picture = { type: 'image_url', image_url: { url: 'data:image/png;base64,AAAA' } };
  const question = { role: 'user', content: [{ type: 'text', text: 'Mine' }, picture] };
  await post('ada', question);
  model.next.push(saying('A'));
  await ask('bob', [question]);
  assert.deepEqual(await log(), ['ada: Mine', 'bob: Mine', 'bob: A']);
});

test("a history stores none of the others' messages twice", async () => {
  const posts = ['cy: One', 'ada: Two'];
  for (const [texts, added] of [
    [
      ['Two', 'Three'],
      ['bob: Three', 'bob: A'],
    ],
    [['One', 'Two'], ['ada: A']],
  ] as const) {
    const { ask, post, log } = await openRoom();
    await post('cy', user('One'));
    await post('ada', user('Two'));
    model.next.push(saying('A'));
    await ask('bob', texts.map(user));
    assert.deepEqual(await log(), [...posts, ...added]);
  }
});

test("a history that brings another's removed question back leaves it hers", async () => {
  const { ask, log } = await openRoom();
  model.next.push((seen) => refuse(seen, 'No.'), saying('A'));
  await ask('ada', [user('Hers')]);
  await ask('bob', [user('Hers'), user('His')]);
  assert.deepEqual(await log(), ['ada: Hers', 'bob: His', 'bob: A']);
});

test('only its own person replaces an answer that broke off', async () => {
  for (const headers of [{}, RETRY, WHOLE]) {
    const { ask, log } = await openRoom();
    model.next.push(breakOff, breakOff, saying('B'));
    for (const person of ['ada', 'ada', 'bob'])
      await ask(person, ME_TOO, headers, { stream: true });
    assert.deepEqual(await log(), ['ada: Me too!', 'ada: Well', 'bob: Me too!', 'bob: B']);
  }
});

test("another person's Idempotency-Key is a conflict, however old its answer is", async () => {
  const { ask, send } = await openRoom();
  await ask('ada', ME_TOO, KEY);
  for (const messages of [[user('Near')], Array(40).fill(user('Far'))]) {
    await send('POST', '/messages', { messages });
    assert.match((await ask('bob', ME_TOO, KEY)).text, /idempotency_conflict/);
    assert.equal((await ask('ada', ME_TOO, KEY)).headers.get('idempotent-replayed'), 'true');
  }
});

test("the regeneration of another's answer is replayed only to its caller", async () => {
  const history = [user('Q1'), assistant('A1'), user('Q2')];
  const { ask, send, log } = await openRoom();
  const isReplayed = async (person: string, headers: object) =>
    (await ask(person, history, headers)).headers.has('idempotent-replayed');
  model.next.push(saying('A2'), saying('A3'));
  await ask('ada', history);
  await ask('bob', history, KEY);
  assert.equal((await log()).at(-1), 'ada: A3');
  assert.equal(await isReplayed('bob', KEY), true);
  for (const person of ['ada', 'cy']) assert.equal((await ask(person, history, KEY)).status, 409);

  await ask('bob', history);
  assert.doesNotMatch((await send('GET', '/messages')).text, /"bob"/);
  assert.equal(await isReplayed('bob', RETRY), true);
  assert.equal(await isReplayed('ada', RETRY), false);
});

test("a retry replaces only its own person's running call", async () => {
  const { ask, send, log } = await openRoom();
  const seenCount = model.seen.length;
  const seen = (count: number) => until('the call', () => model.seen.length === seenCount + count);
  model.next.push(
    () => {},
    () => {},
    saying('B'),
  );
  const first = ask('ada', ME_TOO);
  await seen(1);
  const second = ask('ada', ME_TOO, RETRY);
  await seen(2);
  const running = model.seen.at(-1) as Seen;
  const other = ask('bob', ME_TOO, RETRY);
  // Nothing shows that a call waits, so it gets the time of some reads to do harm.
  for (let i = 0; i < 30; i++) assert.doesNotMatch((await send('GET', '/drafts')).text, /"ada"/);
  say(running, 'A');
  assert.deepEqual([(await second).status, (await other).status], [200, 200]);
  assert.deepEqual(await log(), ['ada: Me too!', 'ada: A', 'bob: Me too!', 'bob: B']);
  say(model.seen[seenCount] as Seen, 'Late');
  await first;
});

test('a regenerated answer belongs to the asker, not to the sender of a tool result', async () => {
  const { ask, post, log } = await openRoom({ api: 'v1/messages' });
  const toolUse = { type: 'tool_use', id: 'c', name: 'f', input: {} };
  const result = {
    role: 'user',
    content: [{ type: 'tool_result', tool_use_id: 'c', content: 'R' }],
  };
  await post('ada', { role: 'human', content: 'Q' });
  await post('ada', { role: 'assistant', content: [toolUse] });
  await post('cy', result);
  model.next.push(saying('A'));
  await ask('bob', [result]);
  assert.deepEqual((await log()).slice(2), ['cy: …', 'ada: A']);
});

test('equal words of another person are stored although a prefill follows them', async () => {
  const { ask, post, log } = await openRoom({ api: 'v1/messages' });
  await post('ada', user('Me too!'));
  model.next.push(saying('A'));
  await ask('bob', [...ME_TOO, assistant('Well,')]);
  assert.deepEqual((await log()).slice(0, 2), ['ada: Me too!', 'bob: Me too!']);
});
