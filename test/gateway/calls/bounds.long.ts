/** The gateway's bounds on time, drafts and memory. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:http';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { delta, endChat, type Seen } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { startGateway, user } from './setup.ts';

const { model, url, stored, get, node } = await startGateway();
const post = (id: string, body: unknown, headers = {}) =>
  call(`${url}/v1/contexts/${id}/chat/completions`, 'POST', body, headers);
const ask = (text: string, more = {}) => ({ model: 'gpt-4o', messages: [user(text)], ...more });
const drafts = async (id: string) =>
  (await get(`${id}/drafts`))['drafts'] as { draft: string; offset: number }[];
/** The next call of the model, which gets no answer yet. */
const nextCall = () => new Promise<Seen>((resolve) => model.next.push(resolve));

test('one context takes more turns in a minute than it keeps drafts', async () => {
  for (let i = 0; i < 260; i++) assert.equal((await post('fast', ask(`Q${i}`))).status, 200);
});

test('a silent upstream and an endless one end with an error', async () => {
  const small = await startGateway({ timeoutMs: 500 });
  const { completions } = small.client('c').chat;
  small.model.next.push(() => undefined);
  await assert.rejects(completions.create(ask('Q')), { status: 504, code: 'upstream_timeout' });
  // On a slow machine, the time may be over before the model has got the call.
  small.model.next.length = 0;
  small.model.next.push((seen) => {
    const timer = setInterval(() => delta(seen, { content: 'x' }), 20);
    seen.out.on('close', () => clearInterval(timer));
  });
  const endless = completions.create({ ...ask('Q'), stream: true });
  await assert.rejects(async () => Array.fromAsync(await endless), { code: 'upstream_timeout' });
});

test('a call whose time runs out is lost', async () => {
  const hasty = await startGateway({ timeoutMs: 2000 });
  hasty.model.next.push(() => undefined);
  await assert.rejects(hasty.client('c').chat.completions.create(ask('Q')), { status: 504 });
  assert.partialDeepStrictEqual((await hasty.get('c/costs'))['calls'], [
    { status: 'lost', unmeasured: true },
  ]);
});

test('without a reader, chunks are written together, and a silent call is renewed', async () => {
  const held = nextCall();
  const answer = post('slow', ask('Q', { stream: true }));
  const seen = await held;
  for (const content of ['a', 'b', 'c']) delta(seen, { content });
  await until('the chunks', async () => (await drafts('slow'))[0]?.offset === 1);
  const written = node.host.stats.proposals;
  await until('a renewal', () => node.host.stats.proposals > written);
  endChat(seen);
  await answer;
  assert.deepEqual(await stored('slow'), ['Q', 'abc']);
});

test('calls that wait for their model take bounded memory, and no space for bodies', async () => {
  // It keeps 32 of the largest bodies.
  const limit = '500000';
  const small = await startGateway({
    env: { FASTPACA_MAX_BODY_BYTES: limit, FASTPACA_MAX_MESSAGE_BYTES: limit },
    callsMax: 1000,
  });
  setFlagsFromString('--expose-gc');
  const collect: () => void = runInNewContext('gc');
  const usedBytes = (): number => {
    collect();
    collect();
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed + external;
  };
  const image_url = { url: `data:image/png;base64,${Buffer.alloc(370_000).toString('base64')}` };
  const body = Buffer.from(
    JSON.stringify({
      model: 'gpt-4o',
      messages: [{ role: 'user', content: [{ type: 'image_url', image_url }] }],
    }),
  );
  const outs: Seen['out'][] = [];
  const answers: Promise<number | undefined>[] = [];
  const wait = async (path: string): Promise<void> => {
    const held = new Promise<number>((resolve) =>
      small.model.next.push(({ out }) => resolve(outs.push(out))),
    );
    // Without Content-Length, a body is counted with the largest size.
    const sending = request(`${small.url}/v1${path}/chat/completions`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'transfer-encoding': 'chunked' },
    });
    answers.push(
      once(sending.end(body), 'response').then(([answer]) => answer.resume().statusCode),
    );
    await held;
    small.model.seen.length = 0;
  };
  const count = 80;
  for (const pathOf of [() => '', (i: number) => `/contexts/large-${i}`, () => '/apps/large']) {
    const before = usedBytes();
    for (let i = 0; i < count; i++) await wait(pathOf(i));
    await until('the memory', () => usedBytes() - before < 0.7 * count * body.length);
  }
  for (const out of outs) out.writeHead(200).end('{}');
  assert.deepEqual(new Set(await Promise.all(answers)), new Set([200]));
});
