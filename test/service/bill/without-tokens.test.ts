/** Calls without tokens are on the bill, and count towards a daily limit. */
import assert from 'node:assert/strict';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import OpenAI, { toFile } from 'openai';
import { dayOf } from '../../../src/base/time.ts';
import { parsePrices } from '../../../src/config/prices-file.ts';
import { startGateway } from '../../gateway/calls/setup.ts';
import { answering, startRawUpstream } from '../../models/upstream/raw-upstream.ts';
import { call } from '../../support/processes.ts';

const NO_TOKENS = { input_mtok: 0, output_mtok: 0 };
const prices = parsePrices({
  local: NO_TOKENS,
  listed: { ...NO_TOKENS, characters_kcount: 0.03, images_kcount: 40, audio_hours: 0.6 },
  flat: { ...NO_TOKENS, requests_kcount: 20 },
});
const upstream = await startRawUpstream();
const { url, bill } = await startGateway({ upstream: upstream.url, prices });
const file = await toFile(Buffer.alloc(719_000), 'a.mp3');

type Ask = (client: OpenAI) => Promise<unknown>;

const speech =
  (model: string): Ask =>
  (client) =>
    client.audio.speech.create({ model, voice: 'alloy', input: 'a'.repeat(4000) });
const images =
  (model: string): Ask =>
  (client) =>
    client.images.generate({ model, prompt: 'A lamp', n: 3 });
const transcript =
  (model: string): Ask =>
  (client) =>
    client.audio.transcriptions.create({ model, file });
const post =
  (path: string): Ask =>
  (client) =>
    client.post(path, { body: { model: 'm' } });

const FREE_CALLS: Ask[] = [
  ...['/responses/input_tokens', '/messages/count_tokens', '/moderations'].map(post),
  (client) => client.models.list(),
  (client) => client.models.retrieve('m'),
];

let apps = 0;

/** Makes the call twice. `limit` and `usd` are the dollars of one, for a limit and on the bill. */
async function costOf(ask: Ask, answer: Parameters<typeof upstream.next.push>[0]) {
  const app = `app-${++apps}`;
  const client = new OpenAI({ baseURL: `${url}/v1/apps/${app}`, apiKey: 'none', maxRetries: 0 });
  const first = dayOf(Date.now());
  upstream.next.splice(0, Infinity, answer, answer);
  await ask(client);
  await ask(client);
  const { json } = await call(`${url}/v1/costs?metadata.app=${app}`);
  const { calls, usd } = json['without_context'] as { calls: number; usd: number | null };
  let nanos = 0;
  for (const day of new Set([first, dayOf(Date.now())]))
    nanos += (await bill.spent({ tenant: '', app, day })).nanos;
  return { calls: calls / 2, usd: usd && usd / 2, limit: Number((nanos / 2e9).toFixed(3)) };
}

const DURATION = { usage: { type: 'duration', seconds: 1800 } };
const ROWS: [name: string, ask: Ask, answer: object, usd: number | null, limit: number][] = [
  ['speech without a price', speech('tts-1-hd'), {}, null, 0.4],
  ['speech with a price for tokens', speech('gpt-4o-mini-tts'), {}, null, 0.4],
  ['speech with a price', speech('listed'), {}, 0.12, 0.12],
  ['speech with a price for each request', speech('flat'), {}, 0.02, 0.02],
  ['free speech', speech('local'), {}, 0, 0],
  ["speech with the upstream's charge", speech('m'), { usage: { cost: 0.5 } }, 0.5, 0.5],
  ['images without a price', images('dall-e-3'), {}, null, 0.75],
  ['images with a price', images('listed'), {}, 0.12, 0.12],
  [
    'images of a form',
    (client) => client.images.edit({ image: file, prompt: 'Red', n: 2 }),
    {},
    null,
    0.5,
  ],
  ["a transcript with the table's price", transcript('whisper-1'), DURATION, 0.18, 0.18],
  ['a transcript with a price', transcript('listed'), { duration: 1800 }, 0.3, 0.3],
  ['a transcript without a price', transcript('m'), DURATION, null, 0.5],
  ['a transcript without a duration', transcript('listed'), {}, null, 0.06],
  ['a transcript with neither', transcript('m'), {}, null, 0.1],
];

for (const [name, ask, answer, usd, limit] of ROWS) {
  test(name, async () => {
    assert.deepEqual(await costOf(ask, answering(answer)), { calls: 1, usd, limit });
  });
}

test('a call for text that reports no usage is on the bill', async () => {
  for (const path of ['/rerank', '/embeddings', '/completions', '/responses/compact'])
    assert.partialDeepStrictEqual(await costOf(post(path), answering({})), { calls: 1, usd: null });
});

test('free and refused calls are on no bill', async () => {
  const free = { calls: 0, usd: 0, limit: 0 };
  for (const ask of FREE_CALLS)
    assert.deepEqual(await costOf(ask, answering({ input_tokens: 9 })), free);
  const refused: Ask = (client) => assert.rejects(speech('m')(client), { status: 400 });
  assert.deepEqual(await costOf(refused, (out) => out.writeHead(400).end('{}')), free);
});

test('a reached limit lets free calls pass', async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'fastpaca-'));
  const appsFile = join(folder.path, 'apps.json');
  writeFileSync(appsFile, JSON.stringify({ shop: { max_usd_per_day: 5 } }));
  const dailySpend = { usdToday: async () => 5, unpricedToday: () => [] } as never;
  const limited = await startGateway({
    upstream: upstream.url,
    env: { FASTPACA_APPS_FILE: appsFile },
    extra: { dailySpend },
  });
  const client = limited.client(null, { baseURL: `${limited.url}/v1/apps/shop` });
  await assert.rejects(post('/embeddings')(client), { status: 429 });
  for (const ask of FREE_CALLS) {
    upstream.next.splice(0, Infinity, answering({ data: [] }));
    await ask(client);
  }
});
