/** Messages of Chat Completions as they are returned, and dialects, through the API. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { DIALECTS, dialectOf } from '../../../src/messages/dialects.ts';
import { PROVIDERS, ProviderWindow, renderFor } from '../../../src/providers/provider-formats.ts';
import { HI, startApi } from '../../http/tables.ts';
import { created, policy } from '../../support/contexts-fixture.ts';
import { anyHistory } from '../histories.ts';

const { app, table } = await startApi();
let contexts = 0;

async function chatOf(settings: object, ...messages: object[]) {
  const url = `/v1/contexts/chat-${contexts++}`;
  const append = async (...added: object[]): Promise<void> => {
    for (const message of added) {
      const payload = { message, create: settings };
      const answer = await app.inject({ method: 'POST', url: `${url}/messages`, payload });
      assert.equal(answer.statusCode, 201, answer.body);
    }
  };
  await append(...messages);
  const read = async (query: string) => (await app.inject(`${url}/context?for=${query}`)).json();
  return { append, read };
}

const windowOf = async (model: string | null, format: string, ...messages: object[]) =>
  (await chatOf({ model }, ...messages)).read(format);
const say = (role: string, content: unknown, rest = {}) => ({ role, content, ...rest });
const call = (id: string) => ({ id, type: 'function', function: { name: 'f', arguments: '{}' } });
const calling = (ids: string[], rest = {}) =>
  say('assistant', null, { tool_calls: ids.map(call), ...rest });
const result = (id: string, content: unknown = 'ok') => say('tool', content, { tool_call_id: id });
const GO = say('user', 'Go');
const IMAGE = { type: 'image_url', image_url: { url: 'https://example.com/a.png' } };
const rolesOf = ({ messages }: { messages: { role: string }[] }): string =>
  messages.map(({ role }) => role).join(' ');

it('messages of Chat Completions return as they came', async () => {
  const details = [{ type: 'reasoning.encrypted', data: 'SEAL', format: 'google-gemini-v1' }];
  const messages = [
    say('user', [{ type: 'text', text: 'Look' }, IMAGE], { name: 'Ada' }),
    calling(['c1', 'c2'], { reasoning_content: 'Hm.', reasoning: 'Hm.' }),
    { ...result('c1'), name: 'f' },
    result('c2'),
    say('assistant', 'Done', { name: 'Bot', reasoning_details: details, extra_content: { a: 1 } }),
  ];
  assert.deepEqual((await windowOf(null, 'openai', ...messages)).messages, messages);
  const translated = JSON.stringify((await windowOf(null, 'anthropic', ...messages)).messages);
  assert.match(translated, /"tool_use","id":"c2".*"tool_use_id":"c2","content":"ok".*"Done"/);
  assert.doesNotMatch(translated, /Hm\.|SEAL|chat_fields/);
});

it('fields that SDKs add are accepted, and not sent', async () => {
  const empty = { refusal: null, annotations: [], audio: null, function_call: null, prefix: false };
  const { type: _, ...untyped } = call('c1');
  const { messages } = await windowOf(
    null,
    'openai',
    GO,
    say('assistant', '', { ...empty, tool_calls: [{ ...untyped, index: 0 }] }),
    result('c1', [{ type: 'text', text: 'ok' }]),
    say('assistant', null, { refusal: 'No.', tool_calls: null, annotations: [{ type: 'url' }] }),
    GO,
    say('assistant', null, { audio: { id: 'a', transcript: 'Spoken' } }),
  );
  const answers = [say('assistant', 'No.'), GO, say('assistant', 'Spoken')];
  assert.deepEqual(messages, [GO, calling(['c1']), result('c1'), ...answers]);
});

table(
  'refused',
  'a field of Chat Completions is refused by name, or stored',
)(`
  POST ~/messages {create: true, message: {role: assistant, content: null, tool_call: [{id: c1}]}} => 400 path: message.tool_call
  POST ~/messages {message: {role: assistant, tool_calls: [{id: c1}]}} => 400 path: message.tool_calls
  POST ~/messages {message: {role: assistant, function_call: {name: f}}} => 400 path: message.function_call
  POST ~/messages {message: {role: assistant, tool_calls: [{id: 5, function: {}}]}} => 400 path: message.tool_calls
  POST ~/messages {message: {role: tool, content: ok, tool_call_id: 7}} => 400 path: message.tool_call_id
  POST ~/messages {message: {role: user, parts: [{type: text, text: hi}], name: Ada}} => 400 path: message.name
  POST ~/messages {message: {role: user, content: [7], name: Ada}} => 400 path: "message.content[0]"
  POST ~/messages {message: {role: assistant, content: hi, reasoning: {effort: low}}} => 400 path: message.reasoning
  POST ~/messages {message: {role: user, content: null}} => 400 path: message.content
  GET ~ => 404
  POST ~/messages {create: true, message: {role: assistant, content: a, annotations: [1], audio: {id: b}, parsed: 2, prefix: true, executed_tools: [3], provider_specific_fields: {c: 4}}} => 201
  GET ~/messages/1 => 200 parts.chat_fields: [{annotations: [1], audio: {id: b}, parsed: 2, prefix: true, executed_tools: [3], provider_specific_fields: {c: 4}}]
  GET ~/context?for=openai => 200 messages: [{role: assistant, content: a}]
  POST ~/messages {message: {role: assistant, images: [{type: image_url}], tool_calls: [{id: c, type: custom, custom: {}}]}} => 201
  GET ~/messages/2 => 200 parts.type: [image_url, custom]
`);

table(
  'setting',
  'the model selects the dialect, and a context or a read overrides it',
)(`
  POST ~/messages {create: {model: "Qwen/Qwen3.5-4B"}, message: ${HI}, window: {for: openai}} => 201 window.dialect: qwen
  PUT ~ {dialect: strict} => 200 dialect: strict
  POST ~/messages {message: ${HI}, window: {for: openai, dialect: gemma}} => 201 window.dialect: gemma
  GET ~/context?for=openai => 200 dialect: strict, messages.role: [user]
  GET ~/context?for=openai&dialect=none => 200 dialect: absent, messages.role: [user, user]
  GET ~/context?for=openai&at_version=1 => 200 dialect: qwen
  GET ~/context => 200 dialect: absent
  POST ~/fork {id: setting-2} => 201 dialect: strict
  PUT ~ {dialect: null} => 200 dialect: absent
  GET ~/context?for=openai => 200 dialect: qwen
  PUT ~ {dialect: gwen} => 400 path: dialect
  GET ~/context?dialect=qwen => 400 path: dialect
  POST ~/messages {message: ${HI}, window: {dialect: qwen}} => 400 path: window.dialect
`);

it('a family is found anywhere in a name, and so is a model without vision', () => {
  const expected = {
    'ft:gpt-4o:acme:llama-bot': 'none',
    'us.anthropic.claude-opus-4-5': 'none',
    'ollama/my-model': 'none',
    'ollama/qwen3:8b': 'qwen, text',
    'Qwen/Qwen3-VL-8B': 'qwen',
    'Qwen3.5-27B-Claude-Distilled': 'qwen',
    'DeepSeek-R1-Distill-Llama-8B': 'deepseek, text',
    'moonshotai/Kimi-K2.5': 'kimi',
    'openai/gpt-oss-20b': 'gpt-oss, text',
    'meta-llama/Llama-4-Scout': 'llama',
    'llama3.2:3b': 'llama, text',
    'us.meta.llama3-2-90b-instruct-v1:0': 'llama',
    'llava-llama3': 'llama',
    'google/medgemma-27b-it': 'gemma',
    'gemma2:9b': 'gemma, text',
    'kimi-k2': 'kimi, text',
    'moonshot-v1-8k': 'kimi',
    'qwq-32b': 'qwen, text',
    'mixtral-8x22b': 'mistral, text',
    'devstral-small': 'mistral',
    'pixtral-12b': 'mistral',
  };
  const found = Object.keys(expected).map((model) => {
    const { name, isTextOnly } = dialectOf(model);
    return [model, isTextOnly ? `${name}, text` : name];
  });
  assert.deepEqual(Object.fromEntries(found), expected);
});

it('plain reasoning returns to an open model in each format, and to no other', async () => {
  const thought = [{ type: 'reasoning_text', text: 'THOUGHT' }];
  const layouts = [
    { type: 'reasoning', text: 'THOUGHT' },
    { type: 'thinking', thinking: 'THOUGHT', signature: '' },
    { type: 'reasoning', id: 'rs_1', summary: [], content: thought, encrypted_content: '' },
    { type: 'reasoning', content: [], rawContent: thought },
    { type: 'reasoning', content: [], providerData: { content: thought } },
  ];
  for (const part of layouts) {
    const stored = [GO, say('assistant', [part]), calling(['c1']), result('c1')];
    const chat = await chatOf({ model: 'deepseek-v4-pro' }, ...stored);
    assert.equal((await chat.read('openai')).messages[1].reasoning_content, 'THOUGHT');
    const block = { type: 'thinking', thinking: 'THOUGHT', signature: '' };
    assert.deepEqual((await chat.read('anthropic')).messages[1].content[0], block);
    assert.deepEqual((await chat.read('openai-responses')).input[1].content, thought);
    for (const format of ['openai', 'anthropic', 'openai-responses'])
      assert.doesNotMatch(JSON.stringify(await chat.read(`${format}&dialect=none`)), /THOUGHT/);
  }
  const [hi, step] = [say('assistant', 'Hi'), [calling(['c1']), result('c1')]];
  const { messages } = await windowOf('kimi-k2', 'openai', GO, hi, GO, ...step, hi);
  const blanks = [1, 3, 5].map((i) => messages[i].reasoning_content);
  assert.deepEqual(blanks, [undefined, ' ', ' ']);
  const thinking = { ...hi, reasoning_content: 'Hm.' };
  const withoutCalls = await windowOf('kimi-k2', 'openai', GO, thinking, GO, hi);
  assert.equal(withoutCalls.messages[3].reasoning_content, ' ');
});

it('merged answers keep their reasoning, and an open model gets no seal of Claude', async () => {
  const thinking_blocks = [{ type: 'thinking', thinking: 'R2', signature: 'SEAL' }];
  const answer = (text: string, rest = {}) => say('assistant', text, { reasoning: text, ...rest });
  const merged = await windowOf('qwen3', 'openai', GO, answer('A'), answer('B'));
  assert.deepEqual(merged.messages[1], answer('A\n\nB'));
  const sealed = await windowOf('qwen3', 'openai', GO, answer('A', { thinking_blocks }));
  assert.deepEqual(sealed.messages[1], say('assistant', 'A', { reasoning_content: 'A' }));
  const chunk = { type: 'thinking', thinking: [{ type: 'text', text: 'Hm.' }] };
  const own = say('assistant', [chunk, { type: 'text', text: 'A' }], { name: 'Bot' });
  assert.deepEqual((await windowOf('magistral', 'openai', GO, own)).messages[1], own);
  const plain = say('assistant', [
    { type: 'reasoning', text: 'Hm.' },
    { type: 'text', text: 'A' },
  ]);
  assert.doesNotMatch(JSON.stringify(await windowOf('magistral', 'openai', GO, plain)), /Hm\./);
});

it('a template gets JSON for a call that broke off, and a document only if its host reads it', async () => {
  const broken = { type: 'function_call', call_id: 'c1', name: 'f', arguments: '{"a": ' };
  const pdf = { type: 'file', mediaType: 'application/pdf', data: 'JVBERi0xLjQKJcfsj6IK' };
  const stored = [say('user', [pdf]), say('assistant', [broken]), result('c1')];
  const chat = await chatOf({ model: 'qwen3' }, ...stored);
  const { input } = await chat.read('openai-responses');
  assert.equal(input[0].content, '[file not shown: application/pdf]');
  assert.deepEqual(JSON.parse(input[1].arguments), { value: broken.arguments });
  for (const format of ['ai-sdk', 'bedrock'])
    assert.match(JSON.stringify(await chat.read(format)), /JVBERi0/);
});

it('ids take the form that a family demands', async () => {
  const signed = `call_1__thought__${'a/+'.repeat(100)}`;
  const ids = ['functions.f:0', 'abcDEF123', signed];
  const chat = await chatOf({}, GO, calling(ids), ...ids.map((id) => result(id)));
  const idsIn = async (dialect: string): Promise<string[]> => {
    const { messages } = await chat.read(`openai&dialect=${dialect}`);
    const sent = messages[1].tool_calls.map(({ id }: { id: string }) => id);
    assert.deepEqual(
      messages.slice(2),
      sent.map((id: string) => result(id)),
    );
    return sent;
  };
  assert.deepEqual(await idsIn('gemini'), ids);
  assert.deepEqual(await idsIn('kimi'), ['functions.f:0', 'functions.f:1', 'functions.f:2']);
  assert.match((await idsIn('mistral')).join(), /^[a-z\d]{9},abcDEF123,[a-z\d]{9}$/);
});

it('a template gets one system message, and then the user first, also after a cut', async () => {
  const system = [say('system', 'Help.'), say('system', 'SECOND')];
  const said = [say('user', 'One'), say('assistant', 'Two'), say('system', 'LATE'), GO];
  assert.deepEqual((await windowOf('Qwen/Qwen3.5-4B', 'openai', ...system, ...said)).messages, [
    say('system', 'Help.\n\nSECOND'),
    ...said.slice(0, 2),
    say('user', '<system-reminder>\nLATE\n</system-reminder>\n\nGo'),
  ]);
  const talk = [120, 10, 10, 10, 40].map((words, i) =>
    say(i % 2 === 0 ? 'user' : 'assistant', 'word '.repeat(words)),
  );
  const chat = await chatOf({ token_budget: 240, model: 'Ministral-3' }, ...system, ...talk);
  assert.match(rolesOf(await chat.read('openai&dialect=none')), /^system system assistant/);
  assert.match(rolesOf(await chat.read('openai')), /^system (user assistant )+user$/);
});

it('strict sends one call at a time, answers results, and shows no image', async () => {
  const results = [result('c1', [IMAGE]), result('c2')];
  const chat = await chatOf({}, GO, calling(['c1', 'c2']), ...results, say('user', [IMAGE]));
  const strict = await chat.read('openai&dialect=strict');
  assert.equal(rolesOf(strict), 'user assistant tool assistant tool assistant user');
  assert.doesNotMatch(JSON.stringify(strict), /image_url/);
  const seeing = await chat.read('openai&dialect=qwen');
  assert.equal(rolesOf(seeing), 'user assistant tool tool user');
  const answered = await chat.read('openai&dialect=gemma');
  assert.equal(rolesOf(answered), 'user assistant tool tool assistant user');
  assert.deepEqual(seeing.messages[4].content.slice(1), [IMAGE, IMAGE]);
});

it("Claude's thinking through a gateway returns until a cut", async () => {
  const detail = { type: 'reasoning.text', text: 'Hm.', signature: 'SEAL' };
  const details = { reasoning_details: [{ ...detail, format: 'anthropic-claude-v1' }] };
  const providerMetadata = { openrouter: details };
  const sdkCall = { type: 'tool-call', toolCallId: 'c1', toolName: 'f', providerMetadata };
  const blocks = [{ type: 'thinking', thinking: 'Hm.', signature: 'SEAL' }];
  for (const [format, answer] of [
    ['openai', calling(['c1'], details)],
    ['openai', calling(['c1'], { thinking_blocks: blocks })],
    ['openai', say('assistant', [...details.reasoning_details, call('c1')])],
    ['ai-sdk', say('assistant', [{ type: 'reasoning', text: 'Hm.', providerMetadata }, sdkCall])],
  ] as const) {
    const old = [say('user', 'Old', { token_count: 500 }), say('assistant', 'Yes')];
    const chat = await chatOf({ token_budget: 1000 }, ...old, GO, answer, result('c1'));
    assert.match(JSON.stringify(await chat.read(format)), /"signature":"SEAL"/);
    await chat.append(say('user', 'More', { token_count: 200 }));
    const cut = JSON.stringify(await chat.read(format));
    assert.match(cut, /"Go".*"c1"/);
    assert.doesNotMatch(cut, /SEAL|Old/);
  }
});

it('a growing window has the bytes of one that is rendered at once, in every dialect', async () => {
  const formats = fc.constantFrom(...PROVIDERS);
  const grows = fc.property(
    anyHistory,
    formats,
    fc.constantFrom(...DIALECTS),
    (history, format, name) => {
      const dialect = dialectOf('', name);
      const rows = created({ tokenBudget: 1_000_000, policy: policy({ strategy: 'manual' }) });
      for (const command of history) if (command.type === 'append') rows.run(command);
      const { elements } = rows.window(null, true);
      const window = new ProviderWindow(format, dialect);
      const settled: string[] = [];
      for (const [i, element] of elements.entries()) {
        window.add(element);
        const taken = window.take();
        if (taken === null) return;
        settled.push(...taken.settled.map(String));
        const whole = renderFor(format, elements.slice(0, i + 1), undefined, dialect);
        assert.deepEqual({ system: taken.system, messages: [...settled, ...taken.open] }, whole);
      }
    },
  );
  await fc.assert(grows, { numRuns: 60, seed: 1 });
});

table(
  'unset',
  'dialect: null changes nothing where none was set',
)(`
  PUT ~ {model: qwen3} => 201 config_revision: 0
  PUT ~ {dialect: null} => 200 config_revision: 0
`);

it('for a chat template, ids of calls and the JSON around a result do not count', async () => {
  const text = 'Line one\n"Line" two\n'.repeat(20);
  const countsOf = async (model: string, id: string): Promise<number[]> => {
    const messages = [
      say('assistant', [{ type: 'tool_use', id, name: 'find', input: {} }]),
      say('user', [{ type: 'tool_result', tool_use_id: id, content: text }]),
      say('user', text),
    ];
    const url = `/v1/contexts/${model}-${id}/messages`;
    await app.inject({ method: 'POST', url, payload: { messages, create: { model } } });
    const stored: { token_count: number }[] = (await app.inject(url)).json().messages;
    return stored.map((message) => message.token_count);
  };
  const LONG = 'paMHzuZjwb41fVJaRaTfh29G0hrpgddY';
  const [calling = 0, result = 0, plain = 0] = await countsOf('qwen3', 'a');
  assert.deepEqual(await countsOf('qwen3', LONG), [calling, plain, plain]);
  const [withId = 0, withJson = 0] = await countsOf('gpt-5', LONG);
  assert.ok(withId > calling + 15 && withJson > result + 15, `${withId}, ${withJson}`);
});
