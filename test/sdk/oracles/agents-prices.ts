/** A metered model of the Agents SDK, against a server with the OpenAI API of four providers. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Agent, OpenAIProvider, Runner, tool } from '@openai/agents';
import { calcPrice, extractUsage, findProvider } from '@pydantic/genai-prices';
import OpenAI from 'openai';
import { z } from 'zod';
import { createClient } from '../../../sdk/src/index.ts';
import { FastpacaSession } from '../../../sdk/src/openai-agents.ts';
import { encode, event, json, send, serveModel } from '../../support/model/index.ts';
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

const TOKENS = { input_tokens: 9000, cached_tokens: 4000, output_tokens: 300 };

function answerOf({ model, useResponses, tier }: Served, step: Step | undefined) {
  const answer = step === 'tool' ? { name: 'look', arguments: {} } : 'Hi';
  const tokens = step === 'mute' ? undefined : TOKENS;
  const envelope = { id: crypto.randomUUID(), model, tokens, fields: { service_tier: tier } };
  return encode(useResponses ? 'responses' : 'chat', answer, envelope);
}

async function serve(t: TestContext, served: Served, steps: Step[], onHang: () => void) {
  const { origin, close } = await serveModel((seen) => {
    const step = steps.shift();
    const wire = answerOf(served, step);
    if (step === 'refuse') return json(seen, wire.body, 500);
    if (step !== 'hang') return send(seen, wire);
    if (seen.body['stream']) event(seen, ...wire.events.slice(0, 1));
    else seen.out.setHeader('content-type', 'application/json');
    return seen.out.write('\n', onHang);
  });
  t.after(close);
  return origin;
}

function priceOf(served: Served): number {
  const { providerId, model, useResponses, tier } = served;
  const reader = findProvider({ providerId: 'openai' }) ?? assert.fail();
  const { usage } = extractUsage(
    reader,
    answerOf(served, 'text').body,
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
