/** An upstream that refuses: what the program sees, and what stays of its question. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { delta, endChat, event, json, say, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway, textsOf, UPSTREAM_KEY, user } from './setup.ts';

const { model, url, stored, get } = await startGateway();
const post = (id: string, path: string, body: object) =>
  fetch(`${url}/v1/contexts/${id}/${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ model: id, ...body }),
  });
const chat = (id: string, text: string, more = {}) =>
  post(id, 'chat/completions', { messages: [user(text)], ...more });
const TOO_LONG = {
  code: 'context_length_exceeded',
  message: 'The input exceeds the context window.',
};
const CROWDED = { code: 500, message: 'Context size has been exceeded.' };
const history = ['Q1', 'A1', 'Q2', 'A2', 'Q3'].map((text, i) => ({
  role: i % 2 ? 'assistant' : 'user',
  content: `${text} ${'word '.repeat(50)}`,
}));
const opened = (seen: Seen) =>
  event(seen, { type: 'response.created', response: { id: 'first', output: [] } });
const typesIn = (text: string) =>
  [...text.matchAll(/^data: {"type":"([\w.]+)"/gm)].map(([, type]) => type);

function endWith(seen: Seen, data: object): void {
  event(seen, data);
  seen.out.end();
}

const FAILURES: Record<string, (seen: Seen) => void> = {
  400: (seen) => json(seen, { error: { message: 'no' } }, 400),
  500: (seen) => json(seen, { error: { message: 'image input is not supported' } }, 500),
  429: (seen) => json(seen, { error: { message: 'later' } }, 429),
  'an error with status 200': (seen) => json(seen, { error: { code: 502, message: 'no' } }),
  'an error in a stream': (seen) => endWith(seen, { error: { message: 'no' } }),
  'an event named error': ({ out }) =>
    out.writeHead(200, { 'content-type': 'text/event-stream' }).end('event: error\ndata: no\n\n'),
  'an error in a stream that stays open': (seen) => event(seen, { error: { message: 'no' } }),
  'a stream without an end': (seen) =>
    endWith(seen, { choices: [{ delta: { role: 'assistant' } }] }),
  'a stream with nothing but its end': (seen) => event(seen, '[DONE]'),
  'an error that stands alone': (seen) => endWith(seen, { object: 'error', message: 'no' }),
  'an error in a choice': (seen) =>
    endWith(seen, { choices: [{ delta: {}, finish_reason: 'error', error: { message: 'no' } }] }),
  'a field named error': ({ out }) =>
    out
      .writeHead(200, { 'content-type': 'text/event-stream' })
      .end('error: {"message":"no"}\n\ndata: [DONE]\n\n'),
  'a filter': (seen) =>
    json(seen, { choices: [{ message: { content: null }, finish_reason: 'content_filter' }] }),
  'a crash': ({ out }) => out.destroy(),
};

for (const [i, [name, fail]] of Object.entries(FAILURES).entries()) {
  test(`a question is taken back after ${name}`, async () => {
    const id = `failure-${i}`;
    model.next.push(
      (seen) => say(seen, 'A'),
      fail,
      (seen) => say(seen, 'B'),
    );
    for (const text of ['Q', 'Bad', 'Next']) await (await chat(id, text, { stream: true })).text();
    assert.deepEqual(textsOf(model.seen.at(-1)?.body['messages']), ['Q', 'A', 'Next']);
    assert.deepEqual(await stored(id), ['Q', 'A', 'Next', 'B']);
  });
}

test('an error before the first output costs nothing, and one after it keeps the words', async () => {
  model.next.push(FAILURES['an error in a stream'] ?? assert.fail(), (seen) => {
    delta(seen, { content: 'Hel' });
    endWith(seen, { error: TOO_LONG });
  });
  assert.match(await (await chat('within', 'Q', { stream: true })).text(), /"message":"no"/);
  assert.deepEqual((await get('within/costs'))['calls'], []);
  assert.match(await (await chat('within', 'Q', { stream: true })).text(), /Hel.*context window/s);
  assert.deepEqual(await stored('within'), ['Q', 'Hel']);
  assert.partialDeepStrictEqual((await get('within/costs'))['calls'], [{ status: 'failed' }]);
});

test('the program sees nothing of an attempt that is refused within its stream', async () => {
  model.next.push(
    (seen) => {
      delta(seen, { role: 'assistant', content: '' });
      endWith(seen, { error: TOO_LONG });
    },
    (seen) => say(seen, 'A'),
  );
  const text = await (
    await post('chat', 'chat/completions', { messages: history, stream: true })
  ).text();
  assert.deepEqual([text.match(/"role"/g)?.length, text.includes('error')], [1, false]);
  assert.ok(textsOf(model.seen.at(-1)?.body['messages']).length < history.length);
  assert.partialDeepStrictEqual(await get('chat/costs?include=failed'), {
    calls: [{ status: 'completed' }],
  });
});

test('a stream whose opening was shown before the refusal opens once', async () => {
  const shown = Promise.withResolvers<void>();
  model.next.push(
    async (seen) => {
      opened(seen);
      await shown.promise;
      event(seen, { type: 'error', ...TOO_LONG });
      endWith(seen, { type: 'response.failed', response: { error: TOO_LONG } });
    },
    (seen) => say(seen, 'A'),
  );
  const answer = await post('late', 'responses', { input: history, stream: true });
  shown.resolve();
  assert.deepEqual(typesIn(await answer.text()), [
    'response.created',
    'response.output_item.added',
    'response.content_part.added',
    'response.output_text.delta',
    'response.output_item.done',
    'response.completed',
  ]);
});

test('a refusal by status ends a stream that has begun with an error event', async () => {
  const shown = Promise.withResolvers<void>();
  model.next.push(
    async (seen) => {
      opened(seen);
      await shown.promise;
      endWith(seen, { type: 'error', ...TOO_LONG });
    },
    (seen) => json(seen, { error: { code: 'invalid_prompt', message: 'Flagged.' } }, 400),
  );
  const answer = await post('begun', 'responses', { input: history, stream: true });
  shown.resolve();
  assert.match(await answer.text(), /"type":"error","code":"invalid_prompt","message":"Flagged\."/);
});

test('an attempt is not repeated once the program has one of its items', async () => {
  const shown = Promise.withResolvers<void>();
  model.next.push(async (seen) => {
    opened(seen);
    event(seen, {
      type: 'response.output_item.added',
      output_index: 0,
      item: { id: 'm', type: 'message' },
    });
    await shown.promise;
    endWith(seen, { type: 'error', ...TOO_LONG });
  });
  const answer = await post('item', 'responses', { input: history, stream: true });
  shown.resolve();
  assert.deepEqual(typesIn(await answer.text()), [
    'response.created',
    'response.output_item.added',
    'error',
  ]);
});

test('a crowded server gets the same request again, and the budget stays', async () => {
  await chat('crowded', 'Q');
  const { token_budget } = await get('crowded');
  model.next.push((seen) => json(seen, { error: CROWDED }, 500));
  assert.equal((await chat('crowded', 'word '.repeat(30_000))).status, 200);
  assert.equal(model.seen.at(-1)?.text, model.seen.at(-2)?.text);
  assert.equal((await get('crowded'))['token_budget'], token_budget);
});

test("no error shows or stores the upstream's key, and an answer stays as it is", async () => {
  const error = { message: `No credit for ${UPSTREAM_KEY}.` };
  model.next.push(
    (seen) => json(seen, { error }),
    (seen) => endWith(seen, { error }),
    (seen) => {
      delta(seen, { content: 'Well' });
      endWith(seen, { error });
    },
    (seen) => {
      delta(seen, { content: `Is it ${UPSTREAM_KEY}?` });
      endChat(seen);
    },
  );
  for (const stream of [false, true, true]) {
    assert.match(await (await chat('key', 'Q', { stream })).text(), /No credit for \*\*\*\./);
  }
  const { text } = await call(`${url}/v1/contexts/key/tail`);
  assert.deepEqual([text.includes('Well'), text.includes(UPSTREAM_KEY)], [true, false]);
  assert.ok((await (await chat('key', 'Q', { stream: true })).text()).includes(UPSTREAM_KEY));
});

test('an answer beyond the limits of messages reaches the program, and its text is stored', async () => {
  const deep = JSON.parse(`${'{"a":'.repeat(300)}1${'}'.repeat(300)}`);
  const message = { role: 'assistant', content: 'Paid.', annotations: [deep] };
  model.next.push((seen) => json(seen, { choices: [{ message, finish_reason: 'stop' }] }));
  assert.partialDeepStrictEqual(await (await chat('deep', 'Q')).json(), { choices: [{ message }] });
  assert.deepEqual(await stored('deep'), ['Q', 'Paid.']);
});

test('a stream of the type text/plain that lacks its last blank line is an answer', async () => {
  const chunk = JSON.stringify({ choices: [{ delta: { content: 'A' }, finish_reason: 'stop' }] });
  model.next.push(({ out }) =>
    out.writeHead(200, { 'content-type': 'text/plain' }).end(`data: ${chunk}`),
  );
  assert.equal(await (await chat('plain', 'Q', { stream: true })).text(), `data: ${chunk}\n\n`);
  assert.deepEqual(await stored('plain'), ['Q', 'A']);
});

test('a redirect is a 502 that says what to do', async () => {
  model.next.push(({ out }) => out.writeHead(308, { location: '/v2' }).end());
  const answer = await chat('moved', 'Q');
  assert.equal(answer.status, 502);
  assert.match(await answer.text(), /answered 308.*FASTPACA_UPSTREAM_URL/);
});

test("an error does not show a key from the upstream's query", async () => {
  const other = await startGateway({
    upstream: `${model.url}?api-version=2026-01-01&key=in-the-query`,
  });
  model.next.push((seen) =>
    json(seen, { object: 'error', message: '2026-01-01 has no in-the-query' }),
  );
  const { text } = await call(`${other.url}/v1/contexts/c/chat/completions`, 'POST', {
    messages: [user('Q')],
  });
  assert.match(text, /2026-01-01 has no \*\*\*/);
});
