/** The usage reporter of the adapters: what it sends, also when reports fail. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { watchCalls } from '../../../sdk/src/adapters/ai-sdk/step-usage.ts';
import { callsOf } from '../../../sdk/src/adapters/claude-agent-sdk/claude-calls.ts';
import { KnownAnswers } from '../../../sdk/src/adapters/langchain/model-calls.ts';
import { RunBill } from '../../../sdk/src/adapters/openai-agents/run-bill.ts';
import { Reports } from '../../../sdk/src/adapters/usage.ts';
import { createClient } from '../../../sdk/src/index.ts';

/** A client whose requests stay in the process. `answer` gets the body of each report. */
function clientOf(answer: (report: { id: string }) => Response | void | Promise<void>) {
  const fetch: typeof globalThis.fetch = async (_url, init) =>
    (await answer(JSON.parse(String(init?.body)))) ?? Response.json({});
  return createClient({ baseUrl: 'http://127.0.0.1:1', fetch });
}

test('sends reports in order as they are, each with an id of its own', async () => {
  const [sent, works]: [{ id: string }[], Promise<unknown>[]] = [[], []];
  const context = clientOf((report) => void sent.push(report)).context('c', { budget: 500 });
  const reports = new Reports({ waitUntil: (work) => works.push(work) });
  const usage = { prompt_tokens: 9, details: null };
  reports.send(context, { id: 'a', usage, version: 0, calibrate: false, model: undefined });
  reports.send(context, { id: 'b', create: true });
  for (const id of ['FAKE_ID', 'FAKE_ID', '', '', undefined]) reports.send(context, { id });
  await Promise.all(works);
  assert.deepEqual(sent.slice(0, 2), [
    { id: 'a', usage, version: 0, calibrate: false },
    { id: 'b', create: { token_budget: 500 } },
  ]);
  assert.equal(new Set(sent.flatMap(({ id }) => id || [])).size, 7);
});

test('sends nothing with reportUsage: false', async () => {
  const sent: unknown[] = [];
  const context = clientOf((report) => void sent.push(report)).context('c');
  const reports = new Reports({ reportUsage: false });
  reports.send(context, { id: 'a' });
  await reports.settled(context);
  assert.deepEqual(sent, []);
});

test('passes on the error of each report, and outlives handlers that throw', async (t) => {
  const logged = t.mock.method(console, 'error', () => undefined);
  const refusal = { error: 'invalid_request', message: 'Unknown.' };
  const context = clientOf(() => Response.json(refusal, { status: 400 })).context('c');
  const fail = t.mock.fn(() => assert.fail('handler'));
  const reports = new Reports({ onError: fail, waitUntil: fail });
  for (const id of ['a', 'b']) reports.send(context, { id });
  await reports.settled(context);
  assert.deepEqual([fail.mock.callCount(), logged.mock.callCount()], [4, 4]);
});

test('gives up the waiting reports with one that times out, and sends later ones', async (t) => {
  let timeout = new AbortController();
  t.mock.method(AbortSignal, 'timeout', () => (timeout = new AbortController()).signal);
  const [sent, errors]: [string[], unknown[]] = [[], []];
  const context = clientOf(({ id }) => {
    if (sent.push(id) > 1) return;
    timeout.abort('late');
    throw new TypeError('fetch failed');
  }).context('c');
  const reports = new Reports({ onError: (error) => errors.push(error) });
  for (const id of ['a', 'b']) reports.send(context, { id });
  await reports.settled(context);
  reports.send(context, { id: 'c' });
  await reports.settled(context);
  assert.deepEqual({ sent, errors }, { sent: ['a', 'c'], errors: ['late', 'late'] });
});

test('a report that times out fails none of another context', async (t) => {
  t.mock.method(AbortSignal, 'timeout').mock.mockImplementationOnce(() => AbortSignal.abort());
  const [sent, failed]: [string[], PromiseWithResolvers<void>] = [[], Promise.withResolvers()];
  const client = clientOf(({ id }) => failed.promise.then(() => void sent.push(id)));
  const reports = new Reports({ onError: () => failed.resolve() });
  reports.send(client.context('late'), { id: 'late' });
  for (const id of ['a', 'b']) reports.send(client.context('sound'), { id });
  await reports.settled(client.context('sound'));
  assert.deepEqual(sent, ['a', 'b']);
});

test('calls whose server repeats one id are reported apart, also in later answers', () => {
  const ids: unknown[] = [];
  const end = { content: [], usage: { totalTokens: 9 }, responseId: 'same', provider: 'p' };
  for (const context of ['a', 'a', 'b']) {
    const calls = watchCalls(context, ({ id }) => ids.push(id), true);
    for (let step = 0; step < 2; step++) {
      calls.start('p', 'm', undefined);
      calls.end(end as never);
    }
  }
  assert.deepEqual([ids[0], ids[4], new Set(ids.slice(0, 4)).size], ['same', 'same', 4]);
});

test('the AI SDK marks the usage of a call that is stopped or interrupted', () => {
  const usages: unknown[] = [];
  const calls = watchCalls('stops', ({ usage }) => usages.push(usage), true);
  const providerMetadata = { anthropic: { usage: { input_tokens: 9 } } };
  const end = (finishReason: string, usage: object) =>
    calls.end({ content: [], finishReason, usage, provider: 'p' } as never);
  const endings = [
    () => calls.close(true),
    () => end('interrupted', {}),
    () => end('interrupted', { totalTokens: 10 }),
    () => end('stop', { totalTokens: 10 }),
  ];
  for (const ending of endings) {
    calls.start('p', 'm', undefined);
    calls.see({ type: 'custom', kind: 'anthropic.message_start', providerMetadata });
    ending();
  }
  const early = { input_tokens: 9, unfinished: true };
  const whole = { totalTokens: 10 };
  assert.deepEqual(usages, [early, early, { ...whole, unfinished: true }, whole]);
});

test("a transcript's call is unfinished until an entry has its reason to stop", () => {
  const usage = { input_tokens: 9 };
  const usageAfter = (...reasons: (string | null)[]) => {
    const messages = reasons.map((stop_reason) => ({ id: 'a', stop_reason, usage }));
    const added = messages.map((message) => ({
      entry: { type: 'assistant', message },
      version: 0,
    }));
    return callsOf(added, 's')[0]?.report.usage;
  };
  assert.deepEqual(usageAfter(null), { ...usage, unfinished: true });
  assert.deepEqual(usageAfter(null, 'end_turn'), usage);
});

test("the Agents SDK's meter marks the usage so far of a stream that ends early", async () => {
  const sent = Promise.withResolvers<unknown>();
  const event = { model: 'm', choices: [{ finish_reason: null }], usage: { prompt_tokens: 9 } };
  const model = {
    async *getStreamedResponse() {
      yield { type: 'model', event };
    },
  };
  const metered = new RunBill(clientOf(sent.resolve).context('c'), {}).meter(model as never, {});
  await Array.fromAsync(metered.getStreamedResponse({} as never));
  assert.partialDeepStrictEqual(await sent.promise, { usage: { unfinished: true } });
});

test("a report names the provider's tools, or counts those that are not of MCP or the application", () => {
  const usages: unknown[] = [];
  const hosted = { type: 'tool-call', providerExecuted: true };
  const content = [hosted, { ...hosted, dynamic: true }, { type: 'tool-call' }];
  const calls = watchCalls('tools', ({ usage }) => usages.push(usage), true);
  calls.start('p', 'm', undefined);
  calls.end({ content, usage: { totalTokens: 9 }, provider: 'p' } as never);

  const additional_kwargs = { tool_outputs: [{ type: 'web_search_call' }, { type: 'mcp_call' }] };
  const answer = {
    type: 'ai',
    content: '',
    usage_metadata: { input_tokens: 9 },
    additional_kwargs,
  };
  const [report] = new KnownAnswers().take(clientOf(() => undefined).context('c'), answer);
  assert.partialDeepStrictEqual(
    [...usages, report?.usage],
    [{ hosted_tool_requests: 1 }, { called_tools: ['web_search_call', 'mcp_call'] }],
  );
});

test("Gemini's usage in LangChain is unfinished until its answer has a reason to end", () => {
  const context = clientOf(() => undefined).context('c');
  const cases = [
    [{ model_provider: 'google-genai' }, true],
    [{ model_provider: 'google-genaigoogle-genai' }, true],
    [{ model_provider: 'google-genai', finishReason: 'STOP' }, false],
    [{ model_provider: 'google-genai', finish_reason: 'stop' }, false],
    [{ model_provider: 'openai' }, false],
  ] as const;
  for (const [response_metadata, expected] of cases) {
    const answer = { usage_metadata: { input_tokens: 9, output_tokens: 1 }, response_metadata };
    const [report] = new KnownAnswers().take(context, answer);
    assert.ok(report?.usage);
    assert.equal('unfinished' in report.usage, expected, JSON.stringify(response_metadata));
  }
});
