/** The default breakpoint for Claude's prompt cache in the steps of the AI SDK. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ModelMessage } from 'ai';
import { watchCache } from '../../../sdk/src/adapters/ai-sdk/auto-cache.ts';

type Watch = ReturnType<typeof watchCache>;

const CLAUDE = 'anthropic/claude-sonnet-4-5';
const MARK = { anthropic: { cacheControl: { type: 'ephemeral' } } };
const user = (content: string): ModelMessage => ({ role: 'user', content });
const ANSWER: ModelMessage = { role: 'assistant', content: 'Yes' };
const CHAT = [user('One'), ANSWER, user('Two')];

const watch = (isDue = true, options = {}): Watch =>
  watchCache(...([{ cache_due: isDue }, options] as unknown as Parameters<typeof watchCache>));
const step = (cache: Watch, messages = CHAT, model = CLAUDE, prepared = {}) =>
  cache.marked(messages, { model } as unknown as Parameters<Watch['marked']>[1], prepared);
const marksOf = (messages: ModelMessage[]) => messages.map((each) => each.providerOptions);

test('the breakpoint moves to the end of each step', () => {
  const cache = watch();
  const first = step(cache);
  assert.deepEqual(marksOf(first), [undefined, undefined, MARK]);
  const second = step(cache, cache.unmarked([...first, ANSWER, user('Three')]));
  assert.deepEqual(second, [...CHAT, ANSWER, { ...user('Three'), providerOptions: MARK }]);
});

test('the store decides for the first step, and a later one is marked within five minutes', (t) => {
  let now = 0;
  t.mock.method(Date, 'now', () => now);
  const cache = watch(false);
  const marks = [0, 299_999, 300_000].map((pauseMs) => {
    now += pauseMs;
    return step(cache).at(-1)?.providerOptions;
  });
  assert.deepEqual(marks, [undefined, MARK, undefined]);
});

test('only a Claude with a cache gets it, on Bedrock with a cache point', () => {
  for (const model of ['openai/gpt-6', 'amazon-bedrock/anthropic.claude-3-haiku'])
    assert.deepEqual(step(watch(), CHAT, model), CHAT, model);
  assert.deepEqual(step(watch(), CHAT, CLAUDE, { model: 'openai/gpt-6' }), CHAT);
  assert.deepEqual(
    step(watch(), CHAT, 'amazon-bedrock/claude-sonnet-4-5').at(-1)?.providerOptions,
    {
      ...MARK,
      bedrock: { cachePoint: { type: 'default' } },
    },
  );
});

test("the caller's own choice of caching gets no further breakpoint, wherever it is", () => {
  const own = { providerOptions: MARK };
  const gateway = { providerOptions: { gateway: { caching: 'auto' } } };
  for (const options of [{ cache: 'off' }, own, gateway, { tools: { find: own } }])
    assert.deepEqual(step(watch(true, options)), CHAT, JSON.stringify(options));
  const instructions = { role: 'system', content: 'Be brief.', ...own };
  assert.deepEqual(step(watch(), CHAT, CLAUDE, { instructions }), CHAT);
  const output = {
    type: 'content' as const,
    value: [{ type: 'text' as const, text: 'Found', ...own }],
  };
  const result: ModelMessage = {
    role: 'tool',
    content: [{ type: 'tool-result', toolCallId: 'c', toolName: 'find', output }],
  };
  assert.deepEqual(step(watch(), [result, ...CHAT]), [result, ...CHAT]);
});

test('the breakpoint stands before recalled passages, which the next turn lacks', () => {
  const messages = [user('One'), ANSWER, user('<earlier_messages>Old'), user('Two')];
  assert.deepEqual(marksOf(step(watch(), messages)), [undefined, MARK, undefined, undefined]);
});
