import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { EMBEDDING_SETTINGS } from '../../../src/config/upstream-settings.ts';
import { Embedder } from '../../../src/models/meaning/embedder.ts';
import { batchesOf } from '../../../src/models/meaning/waiting-texts.ts';
import { Upstream } from '../../../src/models/upstream.ts';
import { KeptLog } from '../../support/archive/memory-archive.ts';
import { startEmbeddings } from '../../support/model/embeddings.ts';

async function open(t: TestContext) {
  const server = await startEmbeddings();
  const settings = { url: server.url, key: null, names: EMBEDDING_SETTINGS, timeoutMs: 60_000 };
  const upstream = new Upstream(settings);
  t.after(() => upstream.close().then(server.close));
  const embedder = new Embedder({
    upstream,
    model: 'small',
    logger: new KeptLog(),
    metrics: { modelCalled: () => undefined },
    unbilled: { add: () => undefined, write: async () => undefined },
  });
  const embed = (...texts: string[]) =>
    embedder.embed(texts, { ledger: { tenant: '' }, signal: t.signal });
  return { server, embed };
}

test('a text that is too long is shortened, whatever the status of the refusal', async (t) => {
  const { server, embed } = await open(t);
  const expected = await embed('one', 'long', 'two');
  for (const status of [400, 413, 422, 500]) {
    server.reply = ({ input }) =>
      input.some(({ length }) => length > 256) ? { status } : undefined;
    assert.deepEqual(await embed('one', 'long '.repeat(150), 'two'), expected);
  }
});

test('a server that takes few texts in a call embeds all, in their order', async (t) => {
  const { server, embed } = await open(t);
  const texts = Array.from({ length: 20 }, (_, i) => `text${i}`);
  const expected = await embed(...texts);
  server.reply = ({ input }) => (input.length > 3 ? { status: 413 } : undefined);
  assert.deepEqual(await embed(...texts), expected);
});

test('no text is skipped for a fault of the server, the key or the model', async (t) => {
  const { server, embed } = await open(t);
  for (const status of [400, 401, 403, 404, 429, 500, 503]) {
    server.reply = () => ({ status });
    await assert.rejects(embed('one', 'two'), { status });
  }
  let calls = 0;
  server.reply = () => (calls++ % 2 === 0 ? { status: 500 } : undefined);
  assert.ok(!(await embed('one', 'two')).includes(null));
  calls = 0;
  server.reply = () => (calls++ === 1 ? undefined : { status: 500 });
  await assert.rejects(embed('one'), { status: 500 });
});

test('vectors are ordered by their index and scaled, and invalid ones are refused', async (t) => {
  const { server, embed } = await open(t);
  const answer = (data: unknown) => (server.reply = () => ({ status: 200, body: { data } }));
  answer([{ index: 1, embedding: [1e-60, 2] }, { embedding: [3, 4] }]);
  assert.deepEqual(await embed('one', 'two'), [
    [0.6, 0.8],
    [0, 1],
  ]);
  for (const embedding of [[], [0, 0], [1, null], [[1, 2]], 'AAAA', undefined]) {
    answer([{ embedding }]);
    await assert.rejects(embed('one'), /FASTPACA_EMBEDDING_MODEL is an embedding model/);
  }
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

function waiting(count: number, text: string, tenant = '') {
  return Array.from({ length: count }, (_, seq) => {
    const pieces = [{ seq, text, hash: 0, start: 0 }];
    return { context: 'c', seq, ticket: '', isNeeded: true, ledger: { tenant }, pieces };
  });
}

test('a call is bounded in texts and characters, and has one tenant', () => {
  const batches = batchesOf([...waiting(70, 'short'), ...waiting(21, 'x'.repeat(800), 'acme')]);
  const sizes = batches.map(({ ledger, messages }) => `${ledger.tenant}:${messages.length}`);
  assert.deepEqual(sizes, [':64', ':6', 'acme:20', 'acme:1']);
});
