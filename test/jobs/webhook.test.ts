/** The compaction webhook against a real HTTP server on loopback. */
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { test, type TestContext } from 'node:test';
import { text as readText } from 'node:stream/consumers';
import { storedId } from '../../src/contexts/index.ts';
import { CompactionWebhook, type WebhookOptions } from '../../src/jobs/webhook.ts';
import { SILENT } from '../storage/stores.ts';
import { serve } from '../support/http-server.ts';
import { until } from '../support/mesh.ts';

interface Told {
  readonly body: string;
  readonly signature: string;
  readonly context: string;
}

/** A sink that answers with what `status` says (0: it hangs up), and a webhook that tells it. */
async function sink(t: TestContext, status: (told: Told, nth: number) => number | Promise<number>, options: Partial<WebhookOptions> = {}) {
  const told: Told[] = [];
  const origin = await serve(t, async (request, response) => {
    const body = await readText(request);
    const one = { body, signature: String(request.headers['x-fastpaca-signature']), context: String(JSON.parse(body).context_id) };
    const answer = request.method === 'POST' ? await status(one, told.push(one)) : 405;
    if (answer === 0) response.destroy();
    else response.writeHead(answer).end();
  });
  const counts = { sent: 0, failed: 0, dropped: 0 };
  const counter = (name: keyof typeof counts) => ({ inc: () => void counts[name]++ });
  const webhook = new CompactionWebhook({
    url: `${origin}/hook`,
    secret: 'key',
    rows: { contexts: async () => [], get: () => undefined },
    leads: () => true,
    counters: { sent: counter('sent'), failed: counter('failed'), dropped: counter('dropped') },
    logger: SILENT,
    now: Date.now,
    random: () => 0.5,
    ...options,
    bounds: { backoffMs: 1, ...options.bounds },
  });
  t.after(() => webhook.close());
  const settled = () => until('all notices to be settled', () => webhook.job.backlog === 0);
  return { webhook, told, counts, settled };
}

const due = (context: string, version = 7) => ({ context, version, usedTokens: 900, tokenBudget: 1000 });

test('a notice says which context, and is signed over time and body', async (t) => {
  const { webhook, told, counts, settled } = await sink(t, () => 204);
  webhook.notify(3, due('c'));
  await settled();
  const [one] = told;
  assert.ok(one !== undefined);
  assert.deepEqual(JSON.parse(one.body), { type: 'needs_compaction', context_id: 'c', version: 7, used_tokens: 900, token_budget: 1000 });
  const seconds = Number(/^t=(\d+),v1=[0-9a-f]{64}$/.exec(one.signature)?.[1]);
  assert.ok(Math.abs(seconds - Date.now() / 1000) < 10);
  assert.equal(one.signature, `t=${seconds},v1=${createHmac('sha256', 'key').update(`${seconds}.${one.body}`).digest('hex')}`);
  webhook.notify(3, due(storedId('acme', 'c')));
  await settled();
  assert.deepEqual(JSON.parse(told[1]?.body ?? ''), { ...JSON.parse(one.body), tenant: 'acme' });
  assert.deepEqual(counts, { sent: 2, failed: 0, dropped: 0 });
});

test('what may pass is tried again, what will not is given up', async (t) => {
  const answers = [500, 503, 599, 429, 408, 0, 299, 300, 400, 404, 499];
  const timeouts = t.mock.method(AbortSignal, 'timeout');
  const { webhook, told, counts, settled } = await sink(t, (_, nth) => answers[nth - 1] ?? 200);
  for (const context of 'abcde') {
    webhook.notify(1, due(context));
    await settled();
  }
  assert.equal(told.map(({ context }) => context).join(''), 'aaaaaaabcde');
  assert.deepEqual(counts, { sent: 1, failed: 4, dropped: 0 });
  assert.deepEqual(timeouts.mock.calls[0]?.arguments, [10_000]);
});

test('a notice without an answer is sent again', async (t) => {
  const { webhook, counts, settled } = await sink(t, (_, nth) => (nth === 1 ? new Promise(() => undefined) : 200), { bounds: { timeoutMs: 200 } });
  webhook.notify(1, due('c'));
  await settled();
  assert.deepEqual(counts, { sent: 1, failed: 0, dropped: 0 });
});

test('trying ends after an hour', async (t) => {
  let now = 0;
  const { webhook, told, counts, settled } = await sink(t, () => ((now = now === 0 ? 3_599_990 : 3_600_000), 500), { now: () => now });
  webhook.notify(1, due('c'));
  await settled();
  assert.equal(told.length, 2);
  assert.deepEqual(counts, { sent: 0, failed: 1, dropped: 0 });
});

test('a notice that arises while the one before is in flight is sent too, whatever the answer', async (t) => {
  for (const status of [200, 400, 500]) {
    const { webhook, told, settled } = await sink(t, (_, nth): number => (nth > 1 ? 200 : (webhook.notify(1, due('c', 8)), status)));
    webhook.notify(1, due('c'));
    await settled();
    assert.deepEqual(told.map(({ body }) => JSON.parse(body).version), [7, 8], `after ${status}`);
  }
});

test('10,000 notices wait', async (t) => {
  const { webhook, counts } = await sink(t, () => 200, { leads: () => false });
  for (let i = 0; i <= 10_000; i++) webhook.notify(1, due(`c${i}`));
  assert.deepEqual([webhook.job.backlog, counts.dropped], [10_000, 1]);
});

test('one notice a context waits, the newest; beyond the bound the oldest goes', async (t) => {
  const gate = Promise.withResolvers<number>();
  const { webhook, told, counts, settled } = await sink(t, () => gate.promise, { bounds: { notices: 3 } });
  for (const context of ['a', 'b', 'c', 'd']) webhook.notify(1, due(context));
  webhook.notify(1, due('b', 8));
  webhook.notify(1, due('b', 9));
  assert.equal(webhook.job.backlog, 3);
  gate.resolve(200);
  await settled();
  assert.deepEqual(told.map(({ body }) => [JSON.parse(body).context_id, JSON.parse(body).version]).sort(), [['b', 9], ['c', 7], ['d', 7]]);
  assert.deepEqual(counts, { sent: 3, failed: 0, dropped: 1 });
});

test('the notice of a purged context is not tried again, in flight or waiting', async (t) => {
  const { webhook, told, settled } = await sink(t, ({ context }): number => (webhook.cancel(context), 500));
  for (const context of ['flying', 'waiting']) webhook.notify(1, due(context));
  webhook.cancel('waiting');
  await settled();
  assert.deepEqual(told.map(({ context }) => context), ['flying']);
});
