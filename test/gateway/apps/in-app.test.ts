/** Rarer ways in which a call at an application's URL finds its conversation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import { say } from '../../support/model/index.ts';
import { textsOf, user } from '../calls/setup.ts';
import { assistant, startApps, system, telling, type Message } from './setup.ts';

const { model, url, node, get, post, ask, contextsOf, hold } = await startApps();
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

test('a short chat goes on in its conversation after answers that were not stored', async () => {
  const stored = await ask('outage', [user('Hi')], 'Hello');
  const next = await ask('outage', [...stored, user('Q2'), assistant('A2'), user('Q3')], 'A3');
  assert.deepEqual(await textsIn('outage'), [textsOf(next)]);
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

/** Resolves to the context of a call, whose answer is `telling(answer)`. */
async function contextOf(app: string, messages: readonly Message[], answer = 'B', headers = {}) {
  model.next.push((seen) => say(seen, telling(answer)));
  return (await post(app, { messages }, headers)).headers.get('fastpaca-context') ?? assert.fail();
}

const metadataOf = async (id: string) => (await get(id))['metadata'];
const TITLE = { 'fastpaca-task': 'title' };

/** For each message, `c` if it is marked as a copy. */
async function copiesIn(id: string): Promise<string> {
  const messages = (await get(`${id}/messages`))['messages'] as { metadata?: object }[];
  return messages.map(({ metadata = {} }) => ('fastpaca_copy' in metadata ? 'c' : '.')).join('');
}

test('a side request is billed to its chat, or else to a new context of the application', async () => {
  const id = await contextOf('aside', [user('Q1')], 'A1');
  const history = [user('Q1'), assistant(telling('A1')), user('A title?')];
  assert.equal(await contextOf('aside', history, 'Title', TITLE), id);
  const other = await contextOf('aside', [user('A title?')], 'Title', TITLE);
  assert.deepEqual(await metadataOf(other), { app: 'aside' });
  assert.deepEqual(await textsIn('aside'), [['Q1', telling('A1')], []]);
});

test('a busy chat gets a copy of up to 32 messages, and above that only the new ones', async () => {
  const opening = Array.from({ length: 29 }, (_, i) => (i % 2 ? assistant : user)(`M${i}`));
  const id = await contextOf('busy', opening, 'A');
  const history = [...opening, assistant(telling('A')), user('Q')];
  const { end } = await hold('busy', history);
  const copy = await contextOf('busy', [...history, user('32')]);
  const detached = await contextOf('busy', [...history, user('32'), user('33')], 'C');
  await end(telling('Verdict'));
  const family = { app: 'busy', root_context: id };
  assert.deepEqual(await metadataOf(copy), { ...family, fastpaca_copy: copy });
  assert.deepEqual(await metadataOf(detached), {
    ...family,
    fastpaca_copy: detached,
    continues: id,
  });
  assert.deepEqual(
    [await copiesIn(copy), await copiesIn(detached)],
    [`${'c'.repeat(31)}..`, 'c...'],
  );
});

test("a long chat's own answer replaces that of its guardrail", async () => {
  const opening = Array.from({ length: 33 }, (_, i) => (i % 2 ? assistant : user)(`M${i}`));
  const request = [...(await ask('guard', opening, telling('A'))), user('Q')];
  const { end } = await hold('guard', request);
  const history = await ask('guard', request, telling('Own'));
  await end(telling('Verdict'));
  const next = await ask('guard', [...history, user('Thanks')], 'Bye');
  assert.deepEqual(await textsIn('guard'), [textsOf(next), ['Q', telling('Own')]]);
});

test('a new conversation joins the family that has had its history, unless two have', async () => {
  const question = user(telling('Where is my order?'));
  const history = [question, assistant(telling('A1'))];
  const first = await contextOf('family', [question], 'A1');
  const { end } = await hold('family', [...history, user('Q2')]);
  for (const answer of ['A2', 'A2']) await contextOf('family', [...history, user('Q2')], answer);
  await end(telling('Verdict'));
  const longer = [...history, user('Q2'), assistant(telling('A2')), user('Q3')];
  for (const answer of ['B', 'C']) await contextOf('family', longer, answer);
  const third = await contextOf('family', longer, 'D');
  assert.deepEqual(await metadataOf(third), {
    app: 'family',
    root_context: first,
    fastpaca_copy: third,
  });
  assert.equal(await copiesIn(third), 'cccc..');

  for (const answer of ['A1', 'A1']) await contextOf('strangers', [question], answer);
  for (const answer of ['B', 'C']) await contextOf('strangers', [...history, user('Q2')], answer);
  const alone = await contextOf('strangers', [...history, user('Q2')], 'D');
  assert.deepEqual(await metadataOf(alone), { app: 'strangers' });
});

test('each continuation of a first answer is another chat, except with a user or a session', async () => {
  for (const [app, headers, count] of [
    ['greeting', {}, 4],
    ['user', { 'fastpaca-user': 'ada' }, 1],
    ['session', { 'fastpaca-session': 's' }, 1],
  ] as const) {
    const history = await ask(app, [user('Q1')], telling('A1'), headers);
    const ids = new Set<string>();
    for (const n of [1, 2, 3, 4])
      ids.add(await contextOf(app, [...history, user(`R${n}`)], `B${n}`, headers));
    const known = [...history, user('R1'), assistant(telling('B1')), user('More')];
    ids.add(await contextOf(app, known, 'C', headers));
    assert.equal(ids.size, count, app);
  }
});

test('a match that only an unreadable archive has gives way to a new conversation', async (t) => {
  t.mock.method(node.store.marks, 'find', () =>
    Promise.reject(new ApiError('archive_unavailable', '')),
  );
  const history = await ask('cold', [user('Q1'), assistant('A1'), user('Q2')], 'A2');
  assert.deepEqual(await textsIn('cold'), [textsOf(history)]);
});

test('a request with a shorter system prompt replaces all of the stored one', async () => {
  for (const length of [2, 3, 6]) {
    const app = `shorter-${length}`;
    const prompt = Array.from({ length }, (_, i) => system(`S${i}`));
    const history = (await chat(app, 2, prompt)).slice(length);
    const last = await ask(app, [system('T'), ...history, user('Q3')], 'A3');
    assert.deepEqual(await textsIn(app), [textsOf(last)]);
  }
});

test("a call has the cluster's format, so the feed finds its change after a restart", async () => {
  const { end } = await hold('feed', [user('Q')]);
  const [{ id } = assert.fail()] = await contextsOf('feed');
  const changeIndex = () => node.machine.rowsOf(id).header(id)?.changeIndex ?? 0;
  const asked = changeIndex();
  await end('A');
  assert.ok(asked > 0 && changeIndex() > asked);
});
