/** A metered model of the Agents SDK, against a server with the OpenAI API of four providers. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { Agent, OpenAIProvider, Runner, tool } from '@openai/agents';
import { calcPrice, extractUsage, findProvider } from '@pydantic/genai-prices';
import OpenAI from 'openai';
import { z } from 'zod';
import { createClient } from '../../../sdk/src/index.ts';
import { FastpacaSession } from '../../../sdk/src/openai-agents.ts';
import { until } from '../../support/processes.ts';
import { url } from '../setup.ts';

const client = createClient({ baseUrl: url });
const SERVED = [
  { providerId: 'openai', model: 'gpt-5', useResponses: true, tier: 'flex' },
  { providerId: 'openai', model: 'gpt-5', useResponses: false, tier: 'flex' },
  { providerId: 'anthropic', model: 'claude-sonnet-4-5', useResponses: false },
  { providerId: 'google', model: 'gemini-2.5-flash', useResponses: false },
  { providerId: 'openrouter', model: 'meta-llama/llama-3.3-70b-instruct', useResponses: false },
];
type Served = (typeof SERVED)[number];
type Step = 'tool' | 'text' | 'refuse' | 'mute' | 'hang';

/** A whole response, and its events. All have equal usage. */
function answerOf({ model, useResponses, tier }: Served, step: Step | undefined) {
  const isCall = step === 'tool';
  const id = crypto.randomUUID();
  const head = { id, model, service_tier: tier };
  const call = { name: 'look', arguments: '{}' };
  const [given, made] = useResponses ? ['input', 'output'] : ['prompt', 'completion'];
  const counts = {
    [`${given}_tokens`]: 9000,
    [`${given}_tokens_details`]: { cached_tokens: 4000 },
    [`${made}_tokens`]: 300,
    total_tokens: 9300,
  };
  const usage = step === 'mute' ? undefined : counts;
  if (useResponses) {
    const text = { role: 'assistant', content: [{ type: 'output_text', text: 'Hi' }] };
    const item = isCall
      ? { type: 'function_call', call_id: id, ...call }
      : { type: 'message', ...text };
    const whole = { ...head, output: [{ id, status: 'completed', ...item }], usage };
    const created = { type: 'response.created', response: head };
    return { whole, events: [created, { type: 'response.completed', response: whole }] };
  }
  const calls = [{ index: 0, id, type: 'function', function: call }];
  const message = { role: 'assistant', ...(isCall ? { tool_calls: calls } : { content: 'Hi' }) };
  const choice = { index: 0, finish_reason: isCall ? 'tool_calls' : 'stop' };
  const events = [
    { ...head, choices: [{ ...choice, delta: message }] },
    { ...head, choices: [], usage },
  ];
  return { whole: { ...head, choices: [{ ...choice, message }], usage }, events };
}

async function serve(t: TestContext, served: Served, steps: Step[], onHang: () => void) {
  const server = createServer(async (request, response) => {
    const { stream } = (await json(request)) as { stream?: boolean };
    const step = steps.shift();
    const { whole, events } = answerOf(served, step);
    const frames = events.map((event) => `data: ${JSON.stringify(event)}\n\n`);
    const type = stream ? 'text/event-stream' : 'application/json';
    response.writeHead(step === 'refuse' ? 500 : 200, { 'content-type': type });
    if (step === 'hang') response.write(stream ? frames[0] : ' ', onHang);
    else response.end(stream ? frames.join('') : JSON.stringify(whole));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function priceOf(served: Served): number {
  const { providerId, model, useResponses, tier } = served;
  const reader = findProvider({ providerId: 'openai' }) ?? assert.fail();
  const { usage } = extractUsage(
    reader,
    answerOf(served, 'text').whole,
    useResponses ? 'responses' : 'chat',
  );
  const price = calcPrice(usage, model, { providerId }) ?? assert.fail(model);
  return price.total_price * (tier === 'flex' ? 0.5 : 1);
}

for (const served of SERVED) {
  const api = served.useResponses ? 'Responses' : 'Chat Completions';
  test(`${api} of ${served.providerId}: a tool loop, a retry, a fork and a stop count once`, async (t) => {
    for (const stream of [false, true]) {
      const stop = new AbortController();
      const steps: Step[] = ['tool', 'refuse', 'text', 'text', 'mute', 'hang'];
      const baseURL = await serve(t, served, steps, () => stop.abort());
      const openAIClient = new OpenAI({ apiKey: 'none', baseURL, maxRetries: 0 }) as never;
      const models = new OpenAIProvider({ openAIClient, useResponses: served.useResponses });
      const look = tool({
        name: 'look',
        description: '',
        parameters: z.object({}),
        execute: String,
      });
      const retry = { maxRetries: 1, policy: () => ({ retry: true, delayMs: 0 }) };
      const agent = new Agent({
        name: 'shop',
        model: served.model,
        tools: [look],
        modelSettings: { retry },
      });
      const ask = async (sessionId: string): Promise<void> => {
        const session = new FastpacaSession({ client, sessionId });
        const modelProvider = session.meter(models, { provider: served.providerId });
        const runner = new Runner({ modelProvider, tracingDisabled: true });
        const options = { session, signal: stop.signal };
        if (stream) await (await runner.run(agent, 'Hi', { ...options, stream })).completed;
        else await runner.run(agent, 'Hi', options);
      };
      const prefix = crypto.randomUUID();
      const billOf = async (calls: number) => {
        const read = async () => (await client.costs({ prefix })).total;
        await until(`${calls} calls are billed`, async () => (await read()).calls >= calls);
        return read();
      };
      await ask(prefix);
      await client.context(prefix).fork(`${prefix}-fork`);
      await ask(`${prefix}-fork`);
      assert.equal((await billOf(3)).usd?.toFixed(8), (3 * priceOf(served)).toFixed(8));
      await ask(prefix);
      await ask(prefix).catch((error) => assert.ok(stop.signal.aborted, error));
      const { calls, unmeasured_calls } = await billOf(5);
      assert.deepEqual([calls, unmeasured_calls, steps], [5, 2, []]);
    }
  });
}
