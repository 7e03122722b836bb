/** Sessions of the OpenAI Agents SDK that send the window, with the real runner and model class. */
import assert from 'node:assert/strict';
import { describe, test, type TestContext } from 'node:test';
import {
  Agent,
  OpenAIResponsesModel,
  OutputGuardrailTripwireTriggered,
  protocol,
  Runner,
  tool,
  withTrace,
  setTracingDisabled,
  type AgentInputItem,
} from '@openai/agents';
import OpenAI from 'openai';
import { z } from 'zod';
import type { Fields } from '../../providers/rules/json.ts';
import { importAdapters } from '../package.ts';
import { outputOf, ReasoningModel } from '../reasoning-model.ts';
import { app, client, sdk, url as baseUrl } from '../setup.ts';

const { FastpacaSession } = (await importAdapters(app)).openaiAgents;
setTracingDisabled(true);
const runner = new Runner({ tracingDisabled: true });
const tools = ['weather', 'pay'].map((name) =>
  tool({
    name,
    description: name,
    parameters: z.object({}),
    needsApproval: name === 'pay',
    execute: () => `${name} done`,
  }),
);
const outputsOf = (input: Fields[]): unknown[] => input.flatMap(({ output }) => output ?? []);

async function start(t: TestContext) {
  const mock = new ReasoningModel();
  const { url: baseURL, close } = await mock.listen();
  t.after(close);
  // The Agents SDK has its own copy of the package.
  const openai = new OpenAI({ apiKey: 'none', baseURL }) as never;
  const model = new OpenAIResponsesModel(openai, 'gpt-5');
  const agent = new Agent({ name: 'shop', model, tools });
  const sessionId = crypto.randomUUID();
  const compaction = { client: openai, shouldTriggerCompaction: () => false };
  const session = new FastpacaSession({ client, sessionId, history: 'window', compaction });
  /** Returns the last input of the model. */
  const ask = async (input: string | AgentInputItem[]): Promise<Fields[]> => {
    await runner.run(agent, input, { session });
    return mock.inputs.at(-1) ?? [];
  };
  return { mock, model, agent, session, ask, chat: client.context(sessionId) };
}

/** With a message of another framework, even a whole window is made by the server. */
const FOREIGN = { role: 'user', content: 'Hi' };
const status = 'completed';
const mcp = { server_label: 'shop', name: 'find', arguments: '{}' };
const caller = { type: 'program', caller_id: 'p' };
const TOOL_ITEMS: Fields[] = [
  { type: 'web_search_call', id: 'ws_1', status, action: { type: 'search', query: 'Rome' } },
  { type: 'image_generation_call', id: 'ig_1', status, result: 'AAAA' },
  {
    type: 'mcp_list_tools',
    id: 'mcpl_1',
    server_label: 'shop',
    tools: [{ name: 'find', input_schema: { maxItems: 1 } }],
  },
  { type: 'mcp_call', id: 'mcp_1', ...mcp, output: 'found' },
  {
    type: 'tool_search_call',
    id: 'tsc_1',
    call_id: 't',
    execution: 'client',
    status,
    arguments: { toolName: 'a' },
  },
  {
    type: 'tool_search_output',
    id: 'tso_1',
    call_id: 't',
    execution: 'client',
    status,
    tools: [{ type: 'function', name: 'a', defer_loading: true }],
  },
  {
    type: 'shell_call',
    id: 'sh_1',
    call_id: 's',
    status,
    action: { commands: ['ls'], timeout_ms: 5, max_output_length: 9 },
  },
  {
    type: 'shell_call_output',
    id: 'sho_1',
    call_id: 's',
    max_output_length: 9,
    output: [{ stdout: '', stderr: 'no', outcome: { type: 'exit', exit_code: 2 } }],
  },
  {
    type: 'apply_patch_call',
    id: 'apc_1',
    call_id: 'a',
    status,
    operation: { type: 'delete_file', path: 'a' },
  },
  { type: 'apply_patch_call_output', id: 'apo_1', call_id: 'a', status },
  {
    type: 'computer_call',
    id: 'cu_1',
    call_id: 'c',
    status,
    action: { type: 'scroll', x: 1, y: 1, scroll_x: 0, scroll_y: 9 },
  },
  {
    type: 'computer_call_output',
    call_id: 'c',
    output: { type: 'computer_screenshot', image_url: 'data:image/png;base64,AAAA' },
  },
  { type: 'program', id: 'prog_1', call_id: 'p', code: 'a()', fingerprint: 'f' },
  {
    type: 'function_call',
    id: 'fc_1',
    call_id: 'f',
    name: 'a',
    namespace: 'n',
    arguments: '{}',
    status,
    caller,
  },
  { type: 'function_call_output', id: 'fco_1', call_id: 'f', output: 'ok', status, caller },
  { type: 'program_output', id: 'progo_1', call_id: 'p', result: 'ok', status },
];

describe('a session that sends the window', () => {
  test('gives a call its result, although a note was stored between them', async (t) => {
    const { ask, session } = await start(t);
    await ask('Call pay');
    await session.addItems([
      { role: 'user', content: 'By card.' },
      { type: 'function_call_result', callId: 'pay1', name: 'pay', status, output: 'cash' },
    ]);
    assert.deepEqual(
      (await ask('Thanks')).slice(-4, -2).map(({ type }) => type),
      ['function_call', 'function_call_output'],
    );
  });

  for (const strategy of ['last_n', 'skip_parts'] as const) {
    test(`keeps the budget, reasoning and ids under ${strategy}`, async (t) => {
      for (const budget of [900, 1000, 1100]) {
        const { ask, chat, session, mock } = await start(t);
        await chat.update({ budget, policy: { strategy, config: { limit: 400 } } });
        await session.addItems([{ role: 'system', content: 'Be brief.' }]);
        for (let turn = 0; turn < 12; turn++) await ask('Call weather');
        const { input } = await chat.window({ for: 'openai-responses' });
        const sent = await ask('Thanks');
        assert.deepEqual(sent[0], { role: 'system', content: 'Be brief.' });
        assert.deepEqual(
          sent.slice(1, -1).map(({ id }) => id),
          input.map(({ id }) => id),
        );
        assert.ok(sent.length < 60);
        // The runner removes the item id of a function call before it stores the call.
        assert.deepEqual(
          mock.inputs[2]?.flatMap(({ id }) => id ?? []),
          ['rs_1', 'rs_2', 'msg_2'],
        );
        if (strategy === 'last_n') assert.deepEqual(sent.slice(-3, -1), outputOf([], 24));
        assert.equal((await session.getItems(Infinity)).length, 76);
      }
    });
  }

  test('sends the outputs of hosted tools while it leaves nothing out', async (t) => {
    const { ask, mock } = await start(t);
    const hosted = TOOL_ITEMS.slice(0, 4);
    mock.next = [...hosted, ...outputOf([], 1)];
    await ask('Paint a cat');
    assert.partialDeepStrictEqual(await ask('Thanks'), hosted);
  });

  test('returns items of built-in tools as the model wrote them', async (t) => {
    const { ask, chat, session, mock, model } = await start(t);
    mock.next = TOOL_ITEMS.filter(({ id }) => id !== undefined);
    const { output } = await withTrace('test', () =>
      model.getResponse({
        input: 'Hi',
        modelSettings: {},
        tools: [],
        handoffs: [],
        outputType: 'text',
        tracing: false,
      }),
    );
    const screenshot = { type: 'computer_screenshot', data: 'data:image/png;base64,AAAA' } as const;
    output.splice(11, 0, { type: 'computer_call_result', callId: 'c', output: screenshot });
    await chat.append(FOREIGN);
    await session.addItems(output);
    // A paused run is stored by this schema.
    for (const item of await session.getItems()) protocol.ModelItem.parse(item);
    assert.deepEqual((await chat.window({ for: 'openai-responses' })).input.slice(1), TOOL_ITEMS);
    assert.deepEqual((await ask('Thanks')).slice(1, -1), TOOL_ITEMS);
  });

  test('continues a conversation of another framework, with its image', async (t) => {
    const { ask, chat } = await start(t);
    const url = 'https://example.com/a.png';
    await chat.append([
      { role: 'user', parts: [{ type: 'image', image: url }] },
      { role: 'assistant', content: 'A cat.' },
    ]);
    assert.partialDeepStrictEqual(await ask('Thanks'), [
      { content: [{ image_url: url }] },
      { content: [{ text: 'A cat.' }] },
    ]);
  });

  test('finds its own write after a lost answer, although the window differs', async (t) => {
    const { agent, session, chat } = await start(t);
    const { state } = await runner.run(agent, 'Call pay', { session });
    for (const interruption of state.getInterruptions()) state.approve(interruption);
    const lossy: typeof fetch = async (to, init) => {
      const answer = await fetch(to, init);
      if (init?.method === 'POST') throw new TypeError('the connection broke');
      return answer;
    };
    const context = sdk.createClient({ baseUrl, fetch: lossy, retries: 0 }).context(chat.id);
    const losing = new FastpacaSession({ context, history: 'window' });
    await assert.rejects(runner.run(agent, state, { session: losing }), /connection broke/);
    await runner.run(agent, state, { session });
    assert.deepEqual(outputsOf((await chat.window({ for: 'openai-responses' })).input), [
      'pay done',
    ]);
  });

  test('has the plain reasoning of an open model where Chat Completions reads it', async () => {
    const context = client.context('agents-open', { model: 'deepseek-v4-pro' });
    const session = new FastpacaSession({ context, history: 'window' });
    const rawContent = [{ type: 'reasoning_text' as const, text: 'Hm.' }];
    await context.append(FOREIGN);
    await session.addItems([
      { type: 'reasoning', content: [], rawContent },
      { role: 'assistant', status, content: [{ type: 'output_text', text: 'Done' }] },
    ]);
    assert.partialDeepStrictEqual((await session.getItems())[1], { rawContent });
  });

  test('keeps a call open while the conversation goes on, until an input answers it', async (t) => {
    const { ask, chat } = await start(t);
    await chat.append(FOREIGN);
    await ask('Call weather pay');
    assert.deepEqual(outputsOf(await ask('Never mind')), ['weather done']);
    const sent = await ask([
      { type: 'function_call_result', callId: 'pay1', name: 'pay', status, output: 'cash' },
    ]);
    assert.deepEqual(outputsOf(sent), ['weather done', 'cash']);
  });

  test('starts at the newest compaction', async (t) => {
    const { ask, session } = await start(t);
    await ask('Hi');
    await session.runCompaction({ force: true });
    assert.deepEqual(
      (await ask('Thanks')).map(({ id }) => id),
      ['cmp_2', undefined],
    );
  });

  test('stores a blocked output once when its run is repeated', async (t) => {
    const { ask, agent, session, mock } = await start(t);
    const guarded = agent.clone({
      toolUseBehavior: 'stop_on_first_tool',
      outputGuardrails: [
        { name: 'all', execute: async () => ({ tripwireTriggered: true, outputInfo: {} }) },
      ],
    });
    await ask('Hi');
    // The runner stores nothing of a blocked step that has reasoning.
    mock.next = outputOf([{ content: 'Call weather' }], 2)
      .slice(1)
      .map(({ id: _id, ...call }) => call);
    const blocked: unknown = await runner
      .run(guarded, 'Call weather', { session })
      .catch((error: unknown) => error);
    assert.ok(blocked instanceof OutputGuardrailTripwireTriggered && blocked.state !== undefined);
    await assert.rejects(
      runner.run(guarded, blocked.state, { session }),
      OutputGuardrailTripwireTriggered,
    );
    assert.equal(outputsOf(await ask('Thanks')).length, 1);
  });
});
