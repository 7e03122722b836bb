import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { EMBEDDING_SETTINGS } from '../../../src/config/upstream-settings.ts';
import { BacklogSender } from '../../../src/models/meaning/backlog-sender.ts';
import { Embedder, type Vector, outcomeOf } from '../../../src/models/meaning/embedder.ts';
import { UpstreamError } from '../../../src/models/upstream.ts';
import type { WaitingText } from '../../../src/models/meaning/waiting-texts.ts';
import { Upstream } from '../../../src/models/upstream.ts';
import { KeptLog } from '../../support/archive/memory-archive.ts';
import { startEmbeddings } from '../../support/model/embeddings.ts';

async function open(t: TestContext, prefixes = { query: '', passage: '' }) {
  const server = await startEmbeddings();
  const settings = { url: server.url, key: null, names: EMBEDDING_SETTINGS, timeoutMs: 60_000 };
  const upstream = new Upstream(settings);
  t.after(() => upstream.close().then(server.close));
  const embedder = new Embedder({
    upstream,
    model: 'small',
    prefixes,
    logger: new KeptLog(),
    metrics: { modelCalled: () => undefined },
    unbilled: { add: () => undefined, write: async () => undefined },
  });
  const sending = { ledger: { tenant: '' }, signal: t.signal };
  const stored = new Map<number, Vector | undefined>();
  const sender = new BacklogSender({
    embedder,
    queue: {
      unchanged: async (messages) => [...messages],
      finish: async (_model, messages) => {
        for (const { seq, vectors } of messages) stored.set(seq, vectors[0]?.vector);
      },
    },
    job: { signal: t.signal, succeeded: () => undefined },
    logger: new KeptLog(),
  });
  await sender.check();
  server.calls.length = 0;

  /** Sends the texts as the backlog, one in each message. */
  async function embed(...texts: string[]) {
    stored.clear();
    await sender.send(texts.map(waiting), { name: 'small', dimensions: 256 }, () => true);
    return texts.map((_, seq) => stored.get(seq));
  }
  const call = (...texts: string[]) => embedder.embedPassages(texts, sending);
  const ask = (question: string) => embedder.embed([question], sending);
  return { server, embedder, sender, embed, call, ask };
}

function waiting(text: string, seq: number): WaitingText {
  const message = { context: 'c', seq, ticket: String(seq), isNeeded: true, isOld: false };
  return { ...message, ledger: { tenant: '' }, pieces: [{ seq, text, hash: 0, start: 0 }] };
}

test('a text that is too long is shortened, whatever the status of the refusal', async (t) => {
  const { server, embed, ask } = await open(t);
  const expected = await embed('one', 'long', 'two');
  for (const status of [400, 413, 422, 500]) {
    server.reply = ({ input }) =>
      input.some(({ length }) => length > 256) ? { status } : undefined;
    assert.deepEqual(await embed('one', 'long '.repeat(150), 'two'), expected);
    assert.deepEqual(await ask('long '.repeat(150)), [expected[1]]);
  }
});

test('a server that takes few texts in a call embeds all, in their order', async (t) => {
  const { server, embed } = await open(t);
  const texts = Array.from({ length: 20 }, (_, i) => `text${i}`);
  const expected = await embed(...texts);
  server.reply = ({ input }) => (input.length > 3 ? { status: 413 } : undefined);
  assert.deepEqual(await embed(...texts), expected);
});

test('each text is billed to its own tenant and application', async (t) => {
  const { embedder, sender } = await open(t);
  const { mock } = t.mock.method(embedder, 'embedPassages');
  const ledgers = [
    { tenant: 'acme', app: 'chat' },
    { tenant: 'acme', app: 'mail' },
    { tenant: 'acme' },
    { tenant: 'other', app: 'chat' },
  ];
  const messages = ledgers.map((ledger, seq) => ({ ...waiting(`text${seq}`, seq), ledger }));
  await sender.send(messages, { name: 'small', dimensions: 256 }, () => true);
  assert.deepEqual(
    mock.calls.map(({ arguments: [texts, { ledger }] }) => [texts, ledger]),
    ledgers.map((ledger, seq) => [[`text${seq}`], ledger]),
  );
});

test('no text is skipped for a fault of the server, the key or the model', async (t) => {
  const { server, embed } = await open(t);
  for (const status of [400, 401, 403, 404, 429, 500, 502, 503, 504]) {
    server.reply = () => ({ status });
    await assert.rejects(embed('one', 'two'), { status });
  }
  server.reply = () => undefined;
  await embed('back');
  let calls = 0;
  server.reply = () => (calls++ % 2 === 0 ? { status: 500 } : undefined);
  assert.ok(!(await embed('one', 'two')).includes(undefined));
  calls = 0;
  server.reply = () => (calls++ === 1 ? undefined : { status: 500 });
  await assert.rejects(embed('one'), { status: 500 });
});

test('vectors are ordered by their index and scaled, and invalid ones are refused', async (t) => {
  const { server, call } = await open(t);
  const answer = (data: unknown) => (server.reply = () => ({ status: 200, body: { data } }));
  const expected = [
    [0.6, 0.8],
    [0, 1],
  ];
  answer([{ index: 1, embedding: [1e-60, 2] }, { embedding: [3, 4] }]);
  assert.deepEqual(await call('one', 'two'), expected);
  answer([{ embedding: [3, 4] }, { embedding: [0, 2] }]);
  assert.deepEqual(await call('one', 'two'), expected);
  for (const embedding of [[], [0, 0], [1, null], [[1, 2]], 'AAAA', undefined]) {
    answer([{ embedding }]);
    await assert.rejects(call('one'), /FASTPACA_EMBEDDING_MODEL is an embedding model/);
  }
  for (const indexes of [
    [0, 0],
    [1, 1],
    [1, 2],
    [0, undefined],
    [0, 0.5],
    [0, 1, 1],
  ]) {
    answer(indexes.map((index) => ({ index, embedding: [1] })));
    await assert.rejects(call('one', 'two'), /without a vector for each text/);
  }
});

test('a cache in front of a failed model does not make its texts look refused', async (t) => {
  const { server, embed } = await open(t);
  server.reply = ({ input }) => (input[0] === 'Hello.' ? undefined : { status: 500 });
  await assert.rejects(embed('one', 'two'), { status: 500 });
});

test('a call above the quota is split, although its status is 429', async (t) => {
  const { server, embed } = await open(t);
  const message = 'Request too large for small on tokens per min (TPM): Limit 10, Requested 20.';
  server.reply = ({ input }) =>
    input.length > 1 ? { status: 429, body: { error: { message } } } : undefined;
  assert.ok(!(await embed('one', 'two')).includes(undefined));
});

test('the backlog waits for a question that is under way', async (t) => {
  const { server, embed, ask } = await open(t);
  const gate = Promise.withResolvers<undefined>();
  server.reply = ({ input }) => (input[0] === 'question' ? gate.promise : undefined);
  const order: unknown[] = [];
  const both = [ask('question'), embed('passage')].map((work, i) => work.then(() => order.push(i)));
  await ask('another');
  await ask('a third');
  gate.resolve(undefined);
  await Promise.all(both);
  assert.deepEqual(order, [0, 1]);
});

test('prefixes precede the texts, and only that of passages makes another model', async (t) => {
  const { server, embedder, embed, ask } = await open(t, { query: 'q: ', passage: 'p: ' });
  await embed('one');
  await ask('two');
  assert.deepEqual(
    server.calls.map(({ model, input }) => `${model} ${input}`),
    ['small p: one', 'small q: two'],
  );
  assert.equal(embedder.model, 'small "p: "');
  assert.equal((await open(t, { query: 'q: ', passage: '' })).embedder.model, 'small');
});

test('an error names the embedding server, and the /v1 that its URL may lack', async (t) => {
  const { server, embed } = await open(t);
  const message = /^the embedding server answered .*FASTPACA_EMBEDDING_URL has its \/v1$/;
  // Without /v1, Ollama answers 404, and llama.cpp with a list.
  for (const reply of [{ status: 404 }, { status: 200, body: [{ embedding: [[1]] }] }]) {
    server.reply = () => reply;
    await assert.rejects(embed('one'), { message });
  }
});

test('half an emoji is not sent', async (t) => {
  const { server, embed } = await open(t);
  await embed('cake \ud83c');
  assert.deepEqual(server.calls[0]?.input, ['cake \ufffd']);
});

test("a proxy's 502 or 504 counts as a lost call, which one text may have caused", () => {
  const outcomes = [502, 503, 504].map((status) => outcomeOf(new UpstreamError('', { status })));
  assert.deepEqual(outcomes, ['lost', 'down', 'lost']);
});
