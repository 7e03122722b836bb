/** Many calls against slow, overloaded and lost nodes, in simulated time. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Patience } from '../../../sdk/src/client/give-up-silent-calls.ts';
import { createClient, type Context, type FastpacaError } from '../../../sdk/src/index.ts';
import vectors from './vectors.json' with { type: 'json' };

interface Load {
  readonly nodes: string;
  readonly latencies: readonly number[];
  readonly capacity?: number | undefined;
  readonly refuses_until?: number | undefined;
  readonly lost?: string | undefined;
  readonly lost_every?: number | undefined;
  readonly lost_first?: boolean;
  readonly slow_leader?: number | undefined;
  readonly answer?: 'conflict';
  readonly timeout?: number | undefined;
  readonly retries?: number | undefined;
}

const now = () => Date.now() / 1000;
const sleep = (seconds: number) => new Promise((done) => setTimeout(done, 1000 * seconds));
const times = (length: number, run: (i: number) => Promise<unknown>) =>
  Promise.all(Array.from({ length }, (_, i) => run(i)));
const append = (chat: Context, signal?: AbortSignal) =>
  chat.append({ role: 'user', content: 'Hi' }, { signal });

async function simulate(t: TestContext, load: Load) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  // A mock would record each of the many calls.
  performance.now = Date.now;
  t.after(() => Reflect.deleteProperty(performance, 'now'));
  t.mock.method(Math, 'random', () => 0);
  const seen = { requests: 0, open: 0 };
  const ages: (string | null)[] = [];
  let open = 0;
  let freeAt = 0;
  const fetch: typeof globalThis.fetch = async (url, init) => {
    if (init?.method === 'GET') return Response.json({});
    ages.push(new Headers(init?.headers).get('fastpaca-retry-age'));
    const number = ++seen.requests;
    seen.open = Math.max(seen.open, ++open);
    freeAt = Math.max(freeAt, now()) + (load.capacity ? 1 / load.capacity : 0);
    await new Promise((resolve, reject) => {
      init?.signal?.addEventListener('abort', reject);
      if (new URL(String(url)).pathname[1] === load.lost) return;
      if (load.lost_every && number % load.lost_every === 0) return;
      if (load.lost_first && number === 1) return;
      const slow = String(url).includes('/slow/') ? load.slow_leader : undefined;
      const latency = slow ?? load.latencies[number % load.latencies.length] ?? 0;
      void sleep(freeAt - now() + latency).then(resolve);
    }).finally(() => open--);
    const isRefused = now() < (load.refuses_until ?? 0);
    const { body, ...head } = vectors.answers[isRefused ? 'overloaded' : (load.answer ?? 'ok')];
    return Response.json(body, head);
  };
  const baseUrl = [...load.nodes].map((node) => `http://127.0.0.1/${node}`);
  const timeoutMs = load.timeout && 1000 * load.timeout;
  const client = createClient({ baseUrl, fetch, timeoutMs, retries: load.retries });
  const chat = client.context('c');
  await chat.info();
  return { client, chat, seen, ages };
}

async function play(t: TestContext, ...work: Promise<unknown>[]): Promise<void> {
  const all = Promise.all(work);
  while ((await Promise.race([all, setImmediate('waits')])) === 'waits') {
    assert.ok(now() < 200, 'the calls never ended');
    t.mock.timers.tick(20);
  }
}

for (const load of vectors.loads) {
  test(load.name, async (t) => {
    const { client, chat, seen } = await simulate(t, load);
    const results = { failed: 0, timely: 0, slowest: 0, first_failure: 999, urgent: 0 };
    let left = load.calls;
    const call = async () => {
      left--;
      const startedAt = now();
      try {
        await append(load.slow_leader && left % 3 === 0 ? client.context('slow') : chat);
        if (now() - startedAt <= 2) results.timely++;
      } catch (error) {
        const { code, outcome } = error as FastpacaError;
        assert.deepEqual([code, outcome], ['overloaded', 'not_applied']);
        results.failed++;
        results.first_failure = Math.min(results.first_failure, now() - startedAt);
      }
      results.slowest = Math.max(results.slowest, now() - startedAt);
    };
    const work = async (i: number) => {
      if (load.rate) await sleep(i / load.rate);
      await call();
      if (load.workers && left > 0) await work(i);
    };
    const report = async () => {
      if (load.most.urgent === undefined) return;
      await sleep(2);
      await chat.usage({ usage: {} });
      results.urgent = now() - 2;
    };
    await play(t, times(load.workers ?? load.calls, work), report());
    const found: Record<string, number> = { ...seen, ...results };
    const text = JSON.stringify(found);
    for (const [name, most] of Object.entries(load.most)) {
      assert.ok(Number(found[name]) <= most, `${name} in ${text}`);
    }
    for (const [name, least] of Object.entries(load.least ?? {})) {
      assert.ok(Number(found[name]) >= least, `${name} in ${text}`);
    }
  });
}

const STEADY = { nodes: 'a', latencies: [0.2] };

test('a queued write tells its age from 1 s on, and tenants share the queue', async (t) => {
  const { client, ages } = await simulate(t, STEADY);
  const calls = times(321, (i) => append(client.forTenant(`t${i}`).context('c')));
  await play(t, calls);
  assert.deepEqual(ages.slice(319), [null, '1000']);
});

test('a served refusal returns its token', async (t) => {
  const { chat } = await simulate(t, { ...STEADY, refuses_until: 1, answer: 'conflict' });
  const calls = times(200, () => assert.rejects(append(chat), { code: 'conflict' }));
  await play(t, calls);
});

test('a queued call fails after two minutes', async (t) => {
  const { chat } = await simulate(t, { nodes: 'a', latencies: [1], timeout: 2 });
  const calls = times(7900, () => append(chat));
  await play(t, assert.rejects(calls, { code: 'overloaded', outcome: 'not_applied' }));
  assert.equal(Math.round(now()), 120);
});

test('without retries, a queued call fails at its timeout', async (t) => {
  const { chat } = await simulate(t, { nodes: 'a', latencies: [1], timeout: 2, retries: 0 });
  const calls = times(500, () => append(chat));
  await play(t, assert.rejects(calls, { code: 'overloaded', outcome: 'not_applied' }));
  assert.equal(Math.round(now()), 2);
});

test('a compaction passes the queue', async (t) => {
  const { chat, seen } = await simulate(t, STEADY);
  const calls = times(100, () => append(chat));
  await play(t, calls, chat.compact([]));
  assert.equal(seen.open, 65);
});

test('urgent retries have a budget', async (t) => {
  const { chat, seen } = await simulate(t, { ...STEADY, refuses_until: 5 });
  const calls = times(100, () => chat.usage({ usage: {} }));
  await play(t, calls);
  assert.ok(seen.requests <= 250, String(seen.requests));
});

test('patience forgets its maximum under load', async (t) => {
  await simulate(t, STEADY);
  const patience = new Patience();
  patience.answered('write', 5000, { wasHasty: true, silences: 0 });
  for (let i = 0; i < 30; i++) {
    t.mock.timers.tick(500);
    patience.answered('write', 400, { wasHasty: true, silences: 0 });
  }
  assert.ok(patience.tryGiveUp('write', 2000));
});

test('a queued call obeys its signal, and is never sent', async (t) => {
  const { chat, seen } = await simulate(t, STEADY);
  const stop = new AbortController();
  const before = times(65, () => append(chat));
  const aborted = append(chat, stop.signal);
  const after = append(chat);
  await setImmediate();
  stop.abort(new Error('enough'));
  await assert.rejects(aborted, /enough/);
  await play(t, before, after);
  assert.equal(seen.requests, 66);
});

test('in an edge runtime no call waits for another', async (t) => {
  Object.assign(globalThis, { EdgeRuntime: 'edge-runtime' });
  t.after(() => Reflect.deleteProperty(globalThis, 'EdgeRuntime'));
  const { chat, seen } = await simulate(t, STEADY);
  const calls = times(100, () => append(chat));
  await play(t, calls);
  assert.equal(seen.open, 100);
});

test('a retry that times out in the queue keeps the unknown outcome of a lost answer', async (t) => {
  const { chat } = await simulate(t, { ...STEADY, refuses_until: 99, lost_first: true });
  const expected = { code: 'overloaded', outcome: 'unknown' };
  const lost = assert.rejects(append(chat), expected);
  // These calls use up the retry budget, so the first call ends in its queue.
  const others = times(200, () => assert.rejects(append(chat), { outcome: 'not_applied' }));
  await play(t, lost, others);
});
