/** Places of cache marks. Random conversations with marks are in simulation.test.ts. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { createAnthropic } from '@ai-sdk/anthropic';
import { generateText } from 'ai';
import type { Provider } from '../../src/providers/index.ts';
import { RULES } from './rules/index.ts';
import type { Fields } from './rules/json.ts';
import { assertOnlyMarksDiffer } from './simulation/marks.ts';
import { Store, stored, type Message } from './simulation/store.ts';

const SHORT = { type: 'ephemeral' };
const LONG = { type: 'ephemeral', ttl: '1h' };
const text = (text: string, more = {}): Fields => ({ type: 'text', text, ...more });
const said = (role: string, ...parts: (string | Fields)[]): Message => ({
  role,
  parts: parts.map((part) => (typeof part === 'string' ? text(part) : part)),
});
const call = (id: string): Fields => ({ type: 'tool_use', id, name: 'find', input: {} });
const result = (id: string): Fields => ({ type: 'tool_result', tool_use_id: id, content: 'ok' });

function storeOf(messages: readonly Message[], model = ''): Store {
  const store = stored([], { model });
  if (messages.length > 0) store.append(...messages);
  return store;
}

/** The text or call id of each block that has a mark. */
function markedIn(json: string): string {
  const names: string[] = [];
  JSON.parse(json, (_, one) => {
    const sdk = one?.providerOptions?.anthropic?.cacheControl;
    if (one?.cache_control ?? one?.prompt_cache_breakpoint ?? sdk)
      names.push(one.text ?? one.tool_use_id ?? one.toolCallId ?? one.content);
    return one;
  });
  return names.join(' ');
}

function marked(store: Store, provider: Provider): string {
  const query = { provider, cacheTtl: '5m' } as const;
  RULES[provider](store.request(provider, query));
  assertOnlyMarksDiffer(store, query);
  return markedIn(store.text(query));
}

for (const provider of ['anthropic', 'ai-sdk'] as const) {
  it(`${provider}: marks the system prompt, the previous request and the end`, () => {
    const store = storeOf([]);
    assert.equal(marked(store, provider), '');
    const ids = Array.from({ length: 30 }, (_, i) => `t${i}`);
    const steps: [string, ...Message[]][] = [
      ['s', said('system', 's')],
      ['s q1', said('user', 'q0', 'q1')],
      ['s q1 t29', said('assistant', ...ids.map(call)), said('user', ...ids.map(result))],
      ['s q1 t29', said('assistant', 'a1')],
      ['s t29 q3', said('user', 'q2'), said('user', 'q3')],
    ];
    for (const [expected, ...messages] of steps) {
      store.append(...messages);
      assert.equal(marked(store, provider), expected);
    }
  });
}

it('leaves the results of programmatic calls unmarked', () => {
  const code = { type: 'server_tool_use', id: 'srvtoolu_1', name: 'code_execution', input: {} };
  const nested = { ...call('t2'), caller: { type: 'code_execution_20260120', tool_id: code.id } };
  const store = storeOf([
    said('user', 'q'),
    said('assistant', code, { ...call('t1'), caller: { type: 'direct' } }, nested),
    said('user', result('t1'), result('t2')),
  ]);
  assert.equal(marked(store, 'anthropic'), 'q t1');
});

it('the AI SDK sends these marks instead of stored ones, and data keeps its fields', async () => {
  const stored = { providerOptions: { anthropic: { cacheControl: SHORT }, other: { n: 1 } } };
  const names = { toolCallId: 't', toolName: 'find' };
  const output = { type: 'content', value: [text('r', stored)] };
  const store = storeOf([
    said('system', 's'),
    said('user', text('q1', stored)),
    said('assistant', { type: 'tool-call', ...names, input: stored, ...stored }),
    said('tool', { type: 'tool-result', ...names, output }),
    ...['q2', 'q3'].flatMap((q) => [said('assistant', 'a'), said('user', text(q, stored))]),
  ]);
  const { system, messages } = JSON.parse(store.text({ provider: 'ai-sdk', cacheTtl: '1h' }));
  assert.deepEqual(messages.at(-1).content[0].providerOptions.other, { n: 1 });
  let sent = '';
  const fetch: typeof globalThis.fetch = async (_, init) => {
    sent = String(init?.body);
    const usage = { input_tokens: 1, output_tokens: 1 };
    return Response.json({ type: 'message', content: [text('a')], usage });
  };
  const model = createAnthropic({ apiKey: 'none', fetch })('claude-opus-5-5');
  await generateText({ model, instructions: system, messages });
  const request = JSON.parse(sent);
  RULES.anthropic(request);
  assert.deepEqual(request.system, [text('s', { cache_control: LONG })]);
  assert.deepEqual(request.messages[1].content[0].input, stored);
  assert.equal(markedIn(sent.replace(JSON.stringify(stored), '{}')), 's q2 q3');
});

it('OpenAI gets a breakpoint only for models that take one', () => {
  const messages = [said('developer', 's'), said('user', 'q'), said('developer', 'later')];
  const newer = ['gpt-5.6', 'gpt-5.10', 'gpt-6-luna', 'openai/gpt-6.1-sol'];
  for (const model of [...newer, '', 'gpt-5.5', 'gpt-4o', 'gpt-35-turbo', 'gpt-oss-120b']) {
    const store = storeOf(messages, model);
    for (const provider of ['openai', 'openai-responses'] as const)
      assert.equal(marked(store, provider), newer.includes(model) ? 's' : '', model);
    const sdk = store.text({ provider: 'ai-sdk', cacheTtl: '5m' });
    assert.equal(sdk.includes('promptCacheBreakpoint'), newer.includes(model), model);
  }
});

it('all but Anthropic get a cache key, and only with marks', () => {
  const store = storeOf([said('user', 'q')]);
  for (const provider of ['openai', 'openai-responses', 'anthropic', 'ai-sdk'] as const) {
    const has = (query = {}) => /prompt_?cache_?key/i.test(store.text({ provider, ...query }));
    assert.deepEqual([has(), has({ cacheTtl: '5m' })], [false, provider !== 'anthropic']);
  }
});

it('the rules refuse wrong marks', () => {
  const wrong = [
    ['anthropic', /at most 4/, Array(5).fill(SHORT)],
    ['anthropic', /longer lifetimes/, [SHORT, LONG]],
    ['anthropic', /ttl/, [{ ...SHORT, ttl: '30m' }]],
    ['openai', /at most 3/, Array.from({ length: 4 }, () => ({ mode: 'explicit' }))],
    ['openai', /mode/, [SHORT]],
  ] as const;
  for (const [provider, rule, marks] of wrong) {
    const name = provider === 'openai' ? 'prompt_cache_breakpoint' : 'cache_control';
    const messages = [{ role: 'user', content: marks.map((mark) => text('q', { [name]: mark })) }];
    assert.throws(() => RULES[provider]({ system: undefined, messages }), rule);
  }
});
