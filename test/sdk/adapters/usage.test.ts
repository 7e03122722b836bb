/** The usage reporter of the adapters: what it sends, also when reports fail. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ReportQueue } from '../../../sdk/src/adapters/reports.ts';
import {
  UsageReporter,
  type ModelCall,
  type UsageReporterOptions,
} from '../../../sdk/src/adapters/usage.ts';
import { createClient } from '../../../sdk/src/index.ts';

/** The reports that a node accepts, if it refuses the `unknown` fields. */
async function reportsOf(
  calls: readonly ModelCall[],
  options: UsageReporterOptions,
  unknown: readonly string[] = [],
): Promise<unknown[]> {
  const accepted: unknown[] = [];
  const fetch: typeof globalThis.fetch = async (_url, init) => {
    if (init?.method !== 'POST') return Response.json({ version: 9 });
    const body = JSON.parse(String(init.body));
    const path = unknown.find((name) => name in body);
    if (path !== undefined)
      return Response.json(
        { error: 'invalid_request', message: 'Unknown.', path },
        { status: 400 },
      );
    accepted.push(body);
    return Response.json({});
  };
  const context = createClient({ baseUrl: 'http://127.0.0.1:1', fetch }).context('c');
  const reporter = new UsageReporter(context, options);
  for (const call of calls) reporter.add(call);
  await reporter.settled();
  return accepted;
}

const counts = { version: 3, input_tokens: 100, cached_tokens: 0, output_tokens: 0 };

test('numbers the calls of an answer, and keeps cache counts within the input', async () => {
  const calls = [
    { inputTokens: 100, cachedTokens: 70, cacheWriteTokens: 50, outputTokens: 5, model: 'a' },
    { inputTokens: undefined },
    { inputTokens: 100, cachedTokens: Number.NaN, model: null },
  ];
  assert.deepEqual(await reportsOf(calls, { version: 3 }), [
    { ...counts, cached_tokens: 70, cache_write_tokens: 30, output_tokens: 5, model: 'a' },
    { ...counts, step: 2 },
  ]);
});

test('reports a bill only if the input was not a window', async () => {
  const bill = { ...counts, calibrate: false };
  assert.deepEqual(await reportsOf([{ inputTokens: 100, calibrate: false }], { version: 3 }), [
    bill,
  ]);
  assert.deepEqual(await reportsOf([{ inputTokens: 100 }], {}), [{ ...bill, version: 9 }]);
});

test('passes on the error of each report, and sends the next', async () => {
  const errors: unknown[] = [];
  const options = { version: 3, onError: (error: unknown) => errors.push(error) };
  await reportsOf([{ inputTokens: 1 }, { inputTokens: 2 }], options, ['version']);
  assert.equal(errors.length, 2);
});

test('gives up the waiting reports with one that times out, and sends later ones', async (t) => {
  let timeout = new AbortController();
  t.mock.method(AbortSignal, 'timeout', () => (timeout = new AbortController()).signal);
  const sent: number[] = [];
  const fetch: typeof globalThis.fetch = async (_url, init) => {
    if (sent.push(JSON.parse(String(init?.body)).input_tokens) > 1) return Response.json({});
    timeout.abort('late');
    throw new TypeError('fetch failed');
  };
  const context = createClient({ baseUrl: 'http://127.0.0.1:1', fetch }).context('c');
  const errors: unknown[] = [];
  const reporter = new UsageReporter(context, { version: 3, onError: (e) => errors.push(e) });
  for (const inputTokens of [1, 2]) reporter.add({ inputTokens });
  await reporter.settled();
  reporter.add({ inputTokens: 3 });
  await reporter.settled();
  assert.deepEqual({ sent, errors }, { sent: [1, 3], errors: ['late', 'late'] });
});

test('a report that times out fails none of another context', async (t) => {
  t.mock.method(AbortSignal, 'timeout').mock.mockImplementationOnce(() => AbortSignal.abort());
  const [queue, client] = [new ReportQueue(), createClient({ baseUrl: 'http://127.0.0.1:1' })];
  const late = queue.send(client.context('late'), async () => undefined);
  const others = [1, 2].map(() => queue.send(client.context('sound'), () => late));
  await assert.doesNotReject(Promise.all(others));
});
