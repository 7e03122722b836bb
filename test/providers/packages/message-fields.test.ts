/** Fields that a provider's message has beside its content, and changes of tools in mid-conversation. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { messages as claude } from '../../../src/gateway/protocols/messages.ts';
import { WireMessage } from '../../../src/ingest/index.ts';
import { PROVIDERS } from '../../../src/providers/index.ts';
import { RULES } from '../rules/index.ts';
import { sent } from '../simulation/store.ts';
import { add, appended } from './appended.ts';

const user = (content: string) => ({ role: 'user', content });
const assistant = (content: string) => ({ role: 'assistant', content });
const text = (words: string) => ({ type: 'text', text: words });

describe('the phase of an answer', () => {
  const contents = [
    'Soon.',
    [{ type: 'input_text', text: 'Soon.' }],
    [{ type: 'output_text', text: 'Soon.', annotations: [] }],
  ];

  it('returns to the Responses API, and to no other', () => {
    for (const content of contents) {
      const said = { role: 'assistant', content, phase: 'commentary', metadata: { mine: 1 } };
      const store = appended([user('When?'), said, user('Go on.')]);
      const item = { phase: 'commentary', content: [{ type: 'output_text', text: 'Soon.' }] };
      assert.partialDeepStrictEqual(sent('openai-responses', store)[1], item);
      assert.deepEqual(sent('openai', store)[1], assistant('Soon.'));
      assert.equal(store.log()[1]?.metadata['mine'], 1);
    }
  });

  it('returns with the whole output item', () => {
    const head = { type: 'message', id: 'msg_1', status: 'incomplete', phase: 'final_answer' };
    const item = { ...head, role: 'assistant', content: contents[2] };
    assert.deepEqual(sent('openai-responses', appended([user('When?'), item]))[1], item);
  });

  it('returns from the parts of the AI SDK', () => {
    const providerOptions = { openai: { itemId: 'msg_1', phase: 'commentary' } };
    const said = { role: 'assistant', content: [{ ...text('Soon.'), providerOptions }] };
    const [, item] = sent('openai-responses', appended([user('When?'), said]));
    assert.deepEqual(item, { type: 'message', ...assistant('Soon.'), phase: 'commentary' });
  });
});

it('a field is refused by name where its API has none', () => {
  for (const [name, message] of Object.entries({
    type: { ...user('Hi'), type: 'human' },
    phase: { ...assistant('Hi'), phase: 7 },
    clear_at: { ...user('Hi'), clear_at: 'never' },
    output_config: { role: 'system', output_config: 'low' },
    providerOptions: { ...user('Hi'), providerOptions: 'anthropic' },
  })) {
    assert.throws(() => appended([message]), { fields: { path: `messages[0].${name}` } });
  }
  const unset = { ...user('Hi'), type: '', phase: null, output_config: {} };
  assert.deepEqual(appended([unset]).log()[0]?.metadata, {});
});

it("the AI SDK's options on a message of any role are stored, and change no request", () => {
  const call = { toolCallId: 'a', toolName: 'find' };
  const output = { type: 'text', value: 'Found.' };
  const plain = [
    user('Hi'),
    { role: 'assistant', content: [{ type: 'tool-call', ...call, input: {} }] },
    { role: 'tool', content: [{ type: 'tool-result', ...call, output }] },
    assistant('Hello'),
  ];
  const providerOptions = { anthropic: { cacheControl: { type: 'ephemeral' }, effort: 'max' } };
  const store = appended(plain.map((message) => ({ ...message, providerOptions })));
  for (const { metadata } of store.log()) assert.match(JSON.stringify(metadata), /ephemeral/);
  for (const provider of PROVIDERS)
    assert.deepEqual(sent(provider, store), sent(provider, appended(plain)), provider);
});

const tool = { type: 'tool_reference', name: 'refund' };
const CHANGES = [
  ['bedrock', { content: [{ toolRemoval: { tool: { name: 'refund' } } }] }],
  ['bedrock', { content: [{ text: 'New.' }, { toolAddition: { tool: { name: 'refund' } } }] }],
  ['anthropic', { content: [text('Old.'), { type: 'tool_removal', tool }] }],
  ['anthropic', { content: [text('Once.')], clear_at: 'next_user_message' }],
  ['anthropic', { content: [text('Think.')], output_config: { effort: 'max' } }],
  ['ai-sdk', { content: 'Think.', providerOptions: { anthropic: { effort: 'max' } } }],
] as const;

describe('a system message that changes tools or settings', () => {
  const rolesOf = (messages: readonly Record<string, unknown>[]) =>
    messages.map(({ role }) => role).join(' ');

  it('returns to its own format as it came', () => {
    for (const [provider, fields] of CHANGES) {
      const change = { role: 'system', ...fields };
      const store = appended([user('Hi'), change]);
      assert.deepEqual(store.request(provider).messages[1], change);
      add(store, assistant('Hello'), user('Bye'));
      assert.deepEqual(store.request(provider).messages[1], change);
      assert.equal(store.request(provider).system, undefined);
    }
  });

  it('stands between a message of the user and an answer', () => {
    for (const [provider, fields] of CHANGES) {
      const store = appended([user('Hi'), assistant('Hello'), { role: 'system', ...fields }]);
      assert.equal(rolesOf(store.request(provider).messages), 'user assistant user system');
      add(store, user('Bye'), assistant('Bye'));
      const { messages } = store.request(provider);
      assert.equal(rolesOf(messages), 'user assistant user system assistant');
      assert.match(JSON.stringify(messages[2]), /Bye/);
    }
  });

  it('follows a neutral note if the user has not spoken since the answer', () => {
    const change = { role: 'system', content: [{ type: 'tool_removal', tool }] };
    const { messages } = appended([user('Hi'), assistant('Hello'), change]).request('anthropic');
    assert.deepEqual(messages[2], { role: 'user', content: [text('[A system message follows.]')] });
  });

  it('leaves a request with cache marks valid', () => {
    const effort = ['anthropic', { output_config: { effort: 'low' } }] as const;
    for (const [provider, fields] of [...CHANGES, effort]) {
      const store = appended([user('Hi'), { role: 'system', ...fields }]);
      const request = store.request(provider, { cacheTtl: '5m' });
      assert.match(JSON.stringify(request.messages), /cache_?(?:control|point)/i);
      if (provider === 'anthropic') RULES.anthropic(request);
    }
  });

  it('keeps its place if it has no content', () => {
    const change = { role: 'system', output_config: { effort: 'low' } };
    const { messages } = appended([change, user('Hi')]).request('anthropic');
    assert.deepEqual(messages[0], { ...change, content: [] });
    assert.equal(rolesOf(messages), 'system user');
  });

  it('leaves its text in the system prompt if it opens the conversation', () => {
    const cached = { cacheControl: { type: 'ephemeral' } };
    for (const [provider, fields, system, change] of [
      ['anthropic', { output_config: { effort: 'low' } }, [text('Rules.')], { content: [] }],
      ['ai-sdk', { providerOptions: { openai: { foo: 1 } } }, 'Rules.', { content: '' }],
      [
        'ai-sdk',
        { providerOptions: { anthropic: { effort: 'low', ...cached } } },
        'Rules.',
        { content: '', providerOptions: { anthropic: { effort: 'low' } } },
      ],
    ] as const) {
      const prompt = { role: 'system', content: 'Rules.', ...fields };
      const store = appended([prompt, user('Hi')], { tokenBudget: 2000 });
      for (let i = 0; i < 6; i++) {
        const request = store.request(provider);
        assert.deepEqual(request.system, system);
        assert.deepEqual(request.messages[0], { ...prompt, ...change });
        add(store, assistant('x'.repeat(900)), user('More.'));
      }
    }
  });

  it('differs from a system prompt with a cache mark', () => {
    const providerOptions = { anthropic: { cacheControl: { type: 'ephemeral' } } };
    const store = appended([{ role: 'system', content: 'Rules.', providerOptions }, user('Hi')]);
    assert.equal(store.request('ai-sdk').system, 'Rules.');
  });
});

it('a cleared note is not among the tokens that Claude must have read', () => {
  const note = { role: 'system', content: 'word '.repeat(1000), clear_at: 'next_user_message' };
  const list = [user('Hi'), note, assistant('Hello'), user('Bye')].map((each) =>
    WireMessage.of(each),
  );
  assert.ok(claude.leastTokensOf(list) < 100);
});

it('a note for one turn leaves the other formats with the next message of the user', () => {
  for (const [own, fields] of [
    ['anthropic', { clear_at: 'next_user_message' }],
    ['ai-sdk', { providerOptions: { anthropic: { clearAt: 'next_user_message' } } }],
  ] as const) {
    for (const provider of PROVIDERS) {
      const store = appended([user('Hi'), { role: 'system', content: 'NOTE', ...fields }]);
      const hasNote = () => store.text({ provider }).includes('NOTE');
      assert.ok(hasNote(), provider);
      add(store, assistant('Hello'));
      assert.ok(hasNote(), provider);
      add(store, user('Bye'));
      assert.equal(hasNote(), provider === own, provider);
      add(store, assistant('Bye'), { role: 'system', content: 'NEW', ...fields }, user('Wait'));
      assert.match(store.text({ provider }), /NEW/);
    }
  }
});

describe('further open calls and directives', () => {
  const afterCuts = (...messages: object[]): string => {
    const store = appended([user('Hi'), ...messages], { tokenBudget: 2000 });
    for (let i = 0; i < 6; i++) add(store, assistant('x'.repeat(900)), user('More.'));
    return store.text({});
  };
  const system = (content: string, providerOptions: object) => ({
    role: 'system',
    content,
    providerOptions,
  });
  const response = (output: string, willContinue: boolean) => ({
    role: 'user',
    parts: [{ functionResponse: { id: 'a', name: 'watch', response: { output }, willContinue } }],
  });
  const call = { role: 'model', parts: [{ functionCall: { id: 'a', name: 'watch', args: {} } }] };

  it("cuts keep the AI SDK's changes of tools, and its newest effort", () => {
    const window = afterCuts(
      system('', { anthropic: { toolChanges: [{ type: 'tool_removal', toolName: 'refund' }] } }),
      system('', { openai: { additionalTools: ['search'] } }),
      system('', { anthropic: { effort: 'low' } }),
      system('', { anthropic: { effort: 'max' } }),
    );
    assert.match(window, /refund.*search.*"max"/);
    assert.doesNotMatch(window, /"low"/);
  });

  it("cuts keep Claude's newest summary if it records changes of tools", () => {
    const summary = (content: string, tool_changes: object[]) => ({
      role: 'assistant',
      parts: [{ type: 'compaction', content, tool_changes }],
    });
    const [old, changes] = [user('Next'), [{ type: 'tool_removal', tool }]];
    const window = afterCuts(summary('FIRST', changes), old, summary('SECOND', changes), old);
    assert.match(window, /SECOND/);
    assert.doesNotMatch(window, /FIRST/);
    assert.doesNotMatch(afterCuts(summary('PLAIN', []), old), /PLAIN/);
  });

  it("Gemini's call stays open while its responses continue, and they keep their places", () => {
    assert.match(afterCuts(call, response('ONE', true)), /functionCall/);
    assert.doesNotMatch(afterCuts(call, response('ONE', false)), /functionCall/);
    const steps = [call, response('ONE', true), assistant('WAIT'), response('TWO', false)];
    const store = appended([user('Hi'), ...steps]);
    for (const provider of PROVIDERS)
      assert.match(JSON.stringify(sent(provider, store)), /ONE.*WAIT.*TWO/, provider);
  });

  it('Gemini gets its later responses as responses, apart from any text', () => {
    const [second, last] = [response('TWO', true), response('THREE', false)];
    const question = { role: 'user', parts: [{ text: 'Well?' }] };
    const store = appended([user('Hi'), call, response('ONE', true), assistant('WAIT'), second]);
    assert.deepEqual(sent('gemini', store).at(-1), second);
    add(store, assistant('WAIT'), { role: 'user', parts: [...last.parts, ...question.parts] });
    assert.deepEqual(sent('gemini', store).slice(-2), [last, question]);
  });
});
