/** How the size of a model corrects itself, with a clock that the tests move. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { ModelSizes } from '../../../src/models/model-sizes.ts';
import { UpstreamError } from '../../../src/models/upstream.ts';

const UNKNOWN = '10000000 default';

const M = { tenant: '', model: 'm' };
const HOUR_MS = 3_600_000;

function start(listed: number | null) {
  const server = { listed, status: 200, lists: 0, now: HOUR_MS };
  const call = async () => {
    server.lists++;
    if (server.status !== 200) throw new UpstreamError('', { status: server.status });
    return { data: [{ id: 'm', max_model_len: server.listed }, { id: 'other' }] };
  };
  const sizes = new ModelSizes({ url: 'http://models.example/v1', call }, () => server.now);
  const sizeAfter = async (ms = 0) => {
    server.now += ms;
    await sizes.of(M);
    await setImmediate();
    const { tokens, source } = await sizes.of(M);
    return `${tokens} ${source}`;
  };
  return { server, sizes, sizeAfter };
}

test('a learnt size holds for an hour', async () => {
  const { sizes, sizeAfter } = start(null);
  sizes.stated(M, 4096);
  assert.equal(await sizeAfter(HOUR_MS), '4096 learnt');
  assert.equal(await sizeAfter(1), UNKNOWN);
});

test('a learnt size overrules the list, until the list changes', async () => {
  const { server, sizes, sizeAfter } = start(8192);
  assert.equal(await sizeAfter(), '8192 listed');
  sizes.stated(M, 2048);
  assert.equal(await sizeAfter(10_000), '2048 learnt');
  server.listed = 32_768;
  assert.equal(await sizeAfter(10_000), '32768 listed');
});

test('a larger call that succeeds raises a learnt size', async () => {
  const { sizes, sizeAfter } = start(null);
  sizes.stated(M, 2048);
  sizes.took(M, 5000);
  assert.equal(await sizeAfter(), '5000 learnt');
});

test('a context brings a learnt size to a node that lacks it', async () => {
  const { server, sizes, sizeAfter } = start(null);
  await sizes.of(M, { tokens: 4096, learntAt: server.now - 1000 });
  assert.equal(await sizeAfter(), '4096 learnt');
});

test("of a context's learnt size and the node's own, the newer one holds", async () => {
  const { server, sizes, sizeAfter } = start(null);
  sizes.stated(M, 8192);
  await sizes.of(M, { tokens: 2048, learntAt: server.now - 1000 });
  assert.equal(await sizeAfter(2000), '8192 learnt');
  await sizes.of(M, { tokens: 4096, learntAt: server.now - 1000 });
  assert.equal(await sizeAfter(), '4096 learnt');
});

test('against the list, only a second refusal in a row teaches', async () => {
  const { sizes, sizeAfter } = start(100_000);
  await sizeAfter();
  sizes.refused(M, { taken: 2000, sent: 3000 }, 0);
  sizes.took(M, 3100);
  sizes.refused(M, { taken: 2000, sent: 3000 }, 0);
  assert.equal(await sizeAfter(), '100000 listed');
  sizes.refused(M, { taken: 2100, sent: 3200 }, 0);
  assert.equal(await sizeAfter(), '3100 learnt');
});

test('a size that no model has is not learnt', async () => {
  const { sizes, sizeAfter } = start(null);
  sizes.stated(M, 8);
  sizes.refused(M, { taken: 30, sent: 60 }, 0);
  assert.equal(await sizeAfter(), UNKNOWN);
});

test('the list is asked for again until the upstream is up, and outlasts its outage', async () => {
  const { server, sizeAfter } = start(8192);
  server.status = 503;
  assert.equal(await sizeAfter(), UNKNOWN);
  server.status = 200;
  assert.equal(await sizeAfter(), '8192 listed');
  server.status = 503;
  assert.equal(await sizeAfter(10_000), '8192 listed');
});

test('a server without a list is not asked for it by every call', async () => {
  const { server, sizes, sizeAfter } = start(null);
  server.status = 500;
  await sizes.of(M);
  sizes.took(M, 10);
  await sizeAfter(10_000);
  await sizeAfter(1000);
  assert.equal(server.lists, 2);
});

test('a request far below the refused one shows no size', async () => {
  const { sizes, sizeAfter } = start(null);
  sizes.refused(M, { taken: 600, sent: 40_000 }, 0);
  assert.equal(await sizeAfter(), UNKNOWN);
});

test('the space for an answer is part of a size', async () => {
  const { sizes, sizeAfter } = start(null);
  sizes.refused(M, { taken: 1600, sent: 2400 }, 30_000);
  assert.equal(await sizeAfter(), '31600 learnt');
});

test('the largest call is the size, also if the refused one is estimated below it', async () => {
  const { sizes, sizeAfter } = start(null);
  sizes.took(M, 23_400);
  sizes.refused(M, { taken: 12_000, sent: 21_000 }, 0);
  assert.equal(await sizeAfter(), '23400 learnt');
  for (const taken of [11_000, 11_500]) sizes.refused(M, { taken, sent: 10_500 + taken / 2 }, 0);
  assert.equal(await sizeAfter(), '11500 learnt');
});

test('only a history that may exceed a known size waits for a cut', () => {
  const { sizes } = start(null);
  assert.equal(sizes.mayBeTooLong(M, 5_000_000), false);
  sizes.stated(M, 500);
  assert.deepEqual([sizes.mayBeTooLong(M, 499), sizes.mayBeTooLong(M, 500)], [false, true]);
});

type Step = (sizes: ModelSizes) => unknown;
const took =
  (tokens: number): Step =>
  (sizes) =>
    sizes.took(M, tokens);
const stated =
  (tokens: number): Step =>
  (sizes) =>
    sizes.stated(M, tokens);
const refused =
  (taken: number, sent: number, answerTokens = 0): Step =>
  (sizes) =>
    sizes.refused(M, { taken, sent }, answerTokens);
/** Calls whose prompts grow by `step` tokens from 3,000 on. */
const truncated =
  (
    count: (sent: number) => number,
    { step = 500, chat = (_sent: number): string => 'chat' } = {},
  ): Step =>
  (sizes) => {
    for (let sent = 3000; sent <= 9000; sent += step)
      sizes.truncated(M, chat(sent), { taken: count(sent), sent, bytes: 5 * sent });
  };

// prettier-ignore
const LESSONS: [name: string, listed: number | null, steps: Step[], size: string][] = [
  ['a refusal that agrees with the list', 8192, [stated(8192)], '8192 listed'],
  ['a refusal that returns to the list', 8192, [stated(2048), stated(8192)], '8192 learnt'],
  ['the smallest size', null, [stated(256)], '256 learnt'],
  ['a size above any model', null, [stated(100_000_001)], UNKNOWN],
  ['a smaller call', null, [stated(4096), took(3000)], '4096 learnt'],
  ['a smaller call after a larger one', null, [took(2800), took(100), refused(2000, 3000)], '2800 learnt'],
  ['one refusal far below an earlier call', null, [took(4500), refused(2000, 3000)], UNKNOWN],
  ['two such refusals', null, [took(4500), refused(2000, 3000), refused(2100, 3000)], '2100 learnt'],
  ['one refusal below a call of the learnt size', null, [stated(4000), took(3500), refused(2000, 3000)], '4000 learnt'],
  ['a smaller call between two refusals', 6000, [refused(2000, 3000), took(2999), refused(2000, 3000)], '2999 learnt'],
  ['a refusal that the space for the answer explains', 6000, [refused(2000, 3000, 500)], '2500 learnt'],
  ['a refusal of a tiny request', null, [refused(511, 600)], UNKNOWN],
  ['a refusal after the model has shrunk', null, [took(9000), stated(4000), refused(3000, 4200, 100)], '4100 learnt'],
  ['a usage that stays while a chat grows', null, [truncated(() => 2000)], '2000 learnt'],
  ['a usage that wavers below a limit', null, [truncated((sent) => 2048 - (sent % 700))], '2048 learnt'],
  ['a usage that rises slowly', null, [truncated((sent) => 0.4 * sent)], UNKNOWN],
  ['a usage of only the new messages', null, [truncated(() => 1500, { step: 1000 })], UNKNOWN],
  ['an equal usage in other chats', null, [truncated(() => 2000, { chat: String })], UNKNOWN],
  ['a usage that stays below the list', 8192, [truncated(() => 2000)], '8192 listed'],
  ['a usage that stays below a stated size', null, [stated(8192), truncated(() => 2000)], '8192 learnt'],
  ['a usage that stays below an earlier one', null, [took(20_000), truncated(() => 2000)], UNKNOWN],
];

for (const [name, listed, steps, size] of LESSONS) {
  test(`the size after ${name}`, async () => {
    const { sizes, sizeAfter } = start(listed);
    await sizeAfter();
    for (const step of steps) step(sizes);
    assert.equal(await sizeAfter(), size);
  });
}

test('against the bundled prices, one refusal teaches nothing', async () => {
  const { sizes } = start(null);
  await sizes.of({ ...M, model: 'gpt-4o' });
  sizes.refused({ ...M, model: 'gpt-4o' }, { taken: 2000, sent: 3000 }, 0);
  assert.equal((await sizes.of({ ...M, model: 'gpt-4o' })).source, 'catalogue');
});

test('a server with one model has its size under any name', async () => {
  const call = async () => ({ data: [{ id: 'file.gguf', max_model_len: 4096 }] });
  assert.equal((await new ModelSizes({ url: '', call }).of({ ...M, model: 'any' })).tokens, 4096);
});

test('the list is read once for all calls, and again after a pause that depends on its answer', async () => {
  for (const [status, ms] of [
    [200, 5000],
    [404, 300_000],
    [500, 5000],
  ] as const) {
    const { server, sizes, sizeAfter } = start(8192);
    server.status = status;
    if (status === 500) sizes.took(M, 10);
    await Promise.all([sizeAfter(), sizeAfter()]);
    await sizeAfter(ms - 1);
    assert.equal(server.lists, 1, `status ${status}`);
    await sizeAfter(1);
    assert.equal(server.lists, 2, `status ${status}`);
  }
});

test('a list that is too slow for one call serves the later ones', async () => {
  const late = Promise.withResolvers<void>();
  const call = async (_path: string, _body?: unknown, signal?: AbortSignal) => {
    signal?.addEventListener('abort', late.reject);
    await late.promise;
    return { data: [{ id: 'm', max_model_len: 8192 }] };
  };
  const sizes = new ModelSizes({ url: 'http://models.example/v1', call });
  assert.equal((await sizes.of(M)).source, 'default');
  late.resolve();
  await setImmediate();
  assert.equal((await sizes.of(M)).tokens, 8192);
});

test('nothing that one tenant learns reaches another', async () => {
  const { sizes, sizeAfter } = start(null);
  sizes.stated({ ...M, tenant: 'a' }, 2048);
  assert.equal(await sizeAfter(), UNKNOWN);
});

test('ids and sizes share one list, and a reader of ids gets its failure', async () => {
  const { server, sizes, sizeAfter } = start(8192);
  server.status = 429;
  await assert.rejects(sizes.list.ids(), { status: 429 });
  server.status = 200;
  assert.deepEqual(await sizes.list.ids(), ['m', 'other']);
  assert.deepEqual([await sizeAfter(), server.lists], ['8192 listed', 2]);
});

test("others raise or renew a running conversation's size, and never lower it", async () => {
  const { server, sizes } = start(8192);
  const sizeWith = async (tokens: number, age: number) =>
    (await sizes.of(M, { tokens, learntAt: server.now - age }, { mayShrink: false })).tokens;
  await sizes.of(M);
  sizes.stated(M, 2048);
  assert.equal(await sizeWith(1024, 1), 2048);
  assert.equal(await sizeWith(4096, 1), 4096);
  assert.equal(await sizeWith(2048, HOUR_MS + 1), 2048);
  assert.equal(await sizeWith(4096, HOUR_MS + 1), 8192);
});
