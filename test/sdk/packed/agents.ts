/** The session for the OpenAI Agents SDK when outputs are blocked, histories are compacted, and several runs write at once. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Agent, MemorySession, OpenAIResponsesCompactionSession, OutputGuardrailTripwireTriggered, Runner, tool, Usage, type AgentInputItem, type Model, type ModelResponse, type SessionHistoryTransactionArgs } from '@openai/agents';
import OpenAI from 'openai';
import { z } from 'zod';
import { importAdapters } from '../package.ts';
import { app, client, sdk, url } from '../setup.ts';

type Output = ModelResponse['output'];
const { FastpacaSession } = (await importAdapters(app)).openaiAgents;
const runner = new Runner({ tracingDisabled: true });
const COMPACTION = { type: 'compaction', id: 'cmp', encrypted_content: 'short' } as const;
const said = (text: string): AgentInputItem => ({ type: 'message', role: 'user', content: text });
const says = (text: string): Output => [{ type: 'message', role: 'assistant', status: 'completed', content: [{ type: 'output_text', text }] }];

/** An agent with a model that gives these answers. `requests`: what it was sent. */
function agentOf(answers: readonly (() => Output | Promise<Output>)[], requests: AgentInputItem[][] = []): Agent {
  const model: Model = {
    async getResponse({ input }) {
      requests.push(structuredClone(input) as AgentInputItem[]);
      return { usage: new Usage(), output: (await answers[requests.length - 1]?.()) ?? assert.fail('no answer left'), responseId: `r${requests.length}` };
    },
    getStreamedResponse: () => assert.fail('not used'),
  };
  return new Agent({ name: 'shop', model });
}

describe('the session of the OpenAI Agents SDK', () => {
  test('stores an output that a guardrail blocked once, when the run is repeated after a lost answer', async () => {
    const agent = agentOf([() => [{ type: 'function_call', callId: 'c1', name: 'pay', arguments: '{}', status: 'completed' }]]).clone({
      toolUseBehavior: 'stop_on_first_tool',
      tools: [tool({ name: 'pay', description: 'Pays', parameters: z.object({}), execute: async () => 'secret' })],
      outputGuardrails: [{ name: 'secrets', execute: async () => ({ tripwireTriggered: true, outputInfo: {} }) }],
    });
    let isLost = true;
    const lossy: typeof fetch = async (to, init) => {
      const answer = await fetch(to, init);
      if (init?.method !== 'POST' || !isLost) return answer;
      isLost = false;
      throw new TypeError('the connection broke');
    };
    const session = new FastpacaSession({ client: sdk.createClient({ baseUrl: url, fetch: lossy, retries: 0 }), sessionId: 'blocked' });
    const blocked: unknown = await runner.run(agent, 'Pay', { session }).catch((error: unknown) => error);
    assert.ok(blocked instanceof OutputGuardrailTripwireTriggered && blocked.state !== undefined, String(blocked));
    await assert.rejects(runner.run(agent, blocked.state, { session }), OutputGuardrailTripwireTriggered);
    assert.deepEqual((await session.getItems()).map(({ type }) => type), ['message', 'function_call', 'function_call_result']);
  });

  test('applies each history transaction once or not at all, as a session in memory does', async () => {
    const [a, b, c, d, e] = ['a', 'b', 'c', 'd', 'e'].map(said) as [AgentInputItem, AgentInputItem, AgentInputItem, AgentInputItem, AgentInputItem];
    const append: SessionHistoryTransactionArgs = { operationId: '1', transaction: { type: 'append_items', items: [a, b, c] } };
    // The fields of an item may come in another order.
    const replace: SessionHistoryTransactionArgs = { operationId: '2', transaction: { type: 'replace_suffix', expectedSuffix: [b, { content: 'c', role: 'user', type: 'message' }], replacement: [d, b, c] } };
    const again = (args: SessionHistoryTransactionArgs, items: AgentInputItem[]): SessionHistoryTransactionArgs => ({ ...args, transaction: { type: 'replace_suffix', expectedSuffix: [c], replacement: items } });
    for (const session of [new MemorySession(), new FastpacaSession({ client, sessionId: 'transactions' })]) {
      for (const args of [append, append, replace, replace]) await session.applyHistoryTransaction(args);
      assert.deepEqual(await session.getItems(), [a, d, b, c]);
      for (const args of [again(append, [e]), again(replace, [e]), { ...replace, operationId: '3', transaction: { ...replace.transaction, expectedSuffix: [d, c] } } as SessionHistoryTransactionArgs]) await assert.rejects(async () => session.applyHistoryTransaction(args));
      await session.addItems([e]);
      await session.applyHistoryTransaction(replace);
      assert.deepEqual(await session.getItems(), [a, d, b, c, e]);
    }
  });

  test('keeps what another run has written when the model compacts', async () => {
    const [session, other] = [1, 2].map(() => new FastpacaSession({ client, sessionId: 'compacted-by-model' })) as [InstanceType<typeof FastpacaSession>, InstanceType<typeof FastpacaSession>];
    const requests: AgentInputItem[][] = [];
    const compacts = async (): Promise<Output> => {
      await other.addItems([said('from another run')]);
      return [COMPACTION, ...says('Hi')];
    };
    const agent = agentOf([compacts, () => says('Bye')], requests);
    await runner.run(agent, 'Hello', { session });
    const items = await session.getItems();
    assert.deepEqual(items.map((item) => item.type), ['message', 'compaction', 'message']);
    assert.deepEqual(items[0], said('from another run'));
    await runner.run(agent, 'Go', { session });
    assert.deepEqual(requests[1]?.map((item) => item.type), ['compaction', 'message', 'message']);
  });

  test('compacts after a turn in one write, unless another run writes meanwhile', async () => {
    let compact = async (): Promise<void> => undefined;
    const endpoint: typeof fetch = async (_, init) => {
      await compact();
      const { input } = JSON.parse(String(init?.body));
      return Response.json({ id: 'x', object: 'response.compaction', created_at: 1, output: [...input.filter(({ role }: { role?: string }) => role === 'user').map((item: object) => ({ type: 'message', ...item, content: [{ type: 'input_text', text: 'x' }] })), COMPACTION], usage: { input_tokens: 5, output_tokens: 1, total_tokens: 6 } });
    };
    // The Agents SDK has its own copy of the package.
    const compaction = { client: new OpenAI({ apiKey: 'none', fetch: endpoint }) as never, shouldTriggerCompaction: ({ sessionItems }: { sessionItems: AgentInputItem[] }) => sessionItems.length >= 4 };
    const session = new FastpacaSession({ client, sessionId: 'compacted', compaction });
    const wrapped = new OpenAIResponsesCompactionSession({ ...compaction, compactionMode: 'input', underlyingSession: new FastpacaSession({ client, sessionId: 'wrapped' }) });
    for (const each of [session, wrapped]) {
      const requests: AgentInputItem[][] = [];
      const agent = agentOf(['1', '2', '3', '4'].map((text) => () => says(text)), requests);
      for (const text of ['a', 'b', 'c']) await runner.run(agent, text, { session: each });
      assert.deepEqual(requests.map((items) => items.map(({ type }) => type)), [['message'], ['message', 'message', 'message'], ['compaction', 'message']]);
    }
    assert.deepEqual((await session.getItems()).map(({ type }) => type), ['message', 'message', 'message', 'message', 'compaction', 'message', 'message']);

    const { version } = await client.context('compacted').info();
    compact = () => new FastpacaSession({ client, sessionId: 'compacted' }).addItems([said('from another run')]);
    assert.equal((await session.runCompaction({ force: true }))?.usage.inputTokens, 5);
    assert.equal((await client.context('compacted').info()).version, version + 1);
  });

  test('gives each item to one of several runs that take the last one', async () => {
    const session = new FastpacaSession({ client, sessionId: 'popped' });
    const texts = Array.from({ length: 8 }, (_, i) => `m${i}`);
    await session.addItems(texts.map(said));
    const popped = await Promise.all(texts.map(() => session.popItem()));
    assert.deepEqual(popped.map((item) => item !== undefined && 'content' in item && item.content).sort(), texts);
    assert.equal(await session.popItem(), undefined);
  });
});
