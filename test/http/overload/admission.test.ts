/** Which routes wait at the door, and the answer of a refused call. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BURST_MS, Door, type Arrival } from '../../../src/http/admission-door.ts';
import { appFor } from '../../support/http-double.ts';

const payload = { message: { role: 'user', content: 'Hello' } };
const APPEND = { method: 'POST', url: '/v1/contexts/c/messages', payload } as const;

test('a write waits for a busy leader, and is refused unapplied; other calls pass', async (t) => {
  const held = Promise.withResolvers<void>();
  const isBusy = (): boolean => {
    held.resolve();
    return true;
  };
  const leaders = { self: 'a', leaderOf: () => 'b', isBusy };
  const { app, store, metrics } = await appFor(t, {}, { leaders });
  const { mock } = t.mock.method(store, 'append');
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const appending = Promise.resolve(app.inject(APPEND));
  await held.promise;
  assert.equal((await app.inject('/v1/contexts/c/tail')).statusCode, 200);

  now += BURST_MS;
  const answer = await appending;
  const { error, outcome } = answer.json();
  assert.deepEqual([answer.statusCode, error, outcome], [429, 'overloaded', 'not_applied']);
  assert.equal(answer.headers['retry-after'], '1');
  assert.equal(mock.callCount(), 0);
  assert.match(await metrics.registry.metrics(), /^fastpaca_queue_refused_total 1$/m);
});

test('an overloaded node refuses neither operators nor what a model was paid for', async (t) => {
  const { app } = await appFor(t);
  // By this clock, each call that waits has waited too long.
  let now = 0;
  t.mock.method(performance, 'now', () => (now += BURST_MS));
  const refusesSome = async (method: 'GET' | 'POST' | 'DELETE', url: string): Promise<boolean> => {
    const call = () => app.inject({ method, url, ...(method === 'POST' && { payload }) });
    const statuses = (await Promise.all(Array.from({ length: 40 }, call))).map((a) => a.statusCode);
    assert.ok(!statuses.includes(404), url);
    return statuses.includes(429);
  };
  assert.equal(await refusesSome('POST', APPEND.url), true);
  assert.equal(await refusesSome('GET', '/v1/contexts'), true);
  for (const url of ['/health/ready', '/metrics', '/v1/cluster/jobs']) {
    assert.equal(await refusesSome('GET', url), false, url);
  }
  assert.equal(await refusesSome('DELETE', '/v1/tenants/acme'), false);
  const ofDraft = ['drafts', 'drafts/d', 'drafts/d/finish', 'drafts/d/stop'];
  for (const path of ['usage', 'compact', ...ofDraft]) {
    assert.equal(await refusesSome('POST', `/v1/contexts/c/${path}`), false, path);
  }
  assert.equal(await refusesSome('GET', '/v1/contexts/c/drafts'), false);
  assert.equal(await refusesSome('DELETE', '/v1/contexts/c/drafts/d'), false);
});

test('each leader has a lane, and a large body weighs more', async (t) => {
  const leaders = { self: 'a', leaderOf: (group: number) => `n${group}`, isBusy: () => false };
  const { app, metrics } = await appFor(t, {}, { leaders });
  const { mock } = t.mock.method(Door.prototype, 'enter', (call: Arrival) => call.start(3));
  const large = { message: { role: 'user', content: 'a'.repeat(10_000) } };
  await app.inject(APPEND);
  await app.inject({ ...APPEND, url: '/v1/contexts/other/messages', payload: large });
  const [small, heavy] = mock.calls.map((call) => call.arguments[0]);
  assert.notEqual(small?.lane, heavy?.lane);
  assert.deepEqual([small?.weight, heavy?.weight], [1, 3]);
  assert.match(await metrics.registry.metrics(), /^fastpaca_queue_wait_ms_sum 6$/m);
});

test('streams wait in a lane of their own, and pages of the feed with other reads', async (t) => {
  const { app } = await appFor(t);
  const { mock } = t.mock.method(Door.prototype, 'enter', (call: Arrival) => call.refuse());
  await app.inject({ url: '/v1/contexts/c' });
  await app.inject({ url: '/v1/changes' });
  await app.inject({ url: '/v1/changes', headers: { accept: 'text/event-stream' } });
  const lanes = mock.calls.map((call) => call.arguments[0]?.lane);
  assert.deepEqual(lanes, ['reads', 'reads', 'streams']);
});
