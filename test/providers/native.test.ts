/** Messages of Gemini and Bedrock Converse: verbatim to their own format, translated to the others. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { textsOf } from '../../src/messages/message-texts.ts';
import { PROVIDERS, type Provider } from '../../src/providers/index.ts';
import { policy, put } from '../support/contexts-fixture.ts';
import type { Fields } from './rules/json.ts';
import { sent, Store, stored, type Message } from './simulation/store.ts';

const PNG = 'iVBORw0KGgoAAAANSUhEUg==';
const PDF = 'JVBERi0xLjQKJcfsj6IK';
const by =
  (role: string) =>
  (...parts: Fields[]): Message => ({ role, parts });
const [system, user, model, assistant] = [by('system'), by('user'), by('model'), by('assistant')];
const GO = user({ text: 'Go' });

const asBedrock = (messages: readonly Message[]): object[] =>
  messages.map(({ role, parts }) => ({ role, content: parts }));

describe('Gemini', () => {
  const call = {
    functionCall: { id: 'a', name: 'maps.find', args: { q: 1 } },
    thoughtSignature: 'SEAL',
  };
  const inlineData = { mimeType: 'image/png', data: PNG };
  const CHAT = [
    user(
      { text: 'Where?' },
      { inlineData },
      { fileData: { fileUri: 'gs://a/b.mp4' }, videoMetadata: { fps: 1 } },
    ),
    model({ text: 'Hm.', thought: true }, call, { functionCall: { name: 'look', args: {} } }),
    user(
      { functionResponse: { id: 'a', name: 'maps.find', response: { city: 'Oslo' } } },
      { functionResponse: { name: 'look', response: {}, parts: [{ inlineData }] } },
    ),
    model(
      { toolCall: { id: 't', toolType: 'GOOGLE_SEARCH_WEB' }, thoughtSignature: 'STEP' },
      { executableCode: { language: 'PYTHON', code: 'print(1)' } },
      { text: 'In Oslo.\n' },
      { text: '', thoughtSignature: 'LAST' },
    ),
  ];

  it('gets its own contents back', () => {
    const store = stored([system({ text: 'Be brief.' }), ...CHAT]);
    assert.deepEqual(sent('gemini', store), CHAT);
    assert.deepEqual(store.request('gemini').system, { parts: [{ text: 'Be brief.' }] });
  });

  it('has its contents translated: thoughts are no answer, and files are files', () => {
    const store = stored(CHAT);
    const image = { type: 'image', source: { type: 'base64', media_type: 'image/png', data: PNG } };
    const text = (said: string): Fields => ({ type: 'text', text: said });
    assert.deepEqual(
      sent('anthropic', store).map(({ content }) => content),
      [
        [text('Where?'), image, text('[file not shown: gs://a/b.mp4, application/octet-stream]')],
        [
          { type: 'tool_use', id: 'a', name: 'maps_find', input: { q: 1 } },
          { type: 'tool_use', id: 'look', name: 'look', input: {} },
        ],
        [
          { type: 'tool_result', tool_use_id: 'a', content: '{"city":"Oslo"}' },
          { type: 'tool_result', tool_use_id: 'look', content: [text('{}'), image] },
        ],
        [text('```\nprint(1)\n```'), text('In Oslo.')],
      ],
    );
    assert.match(store.text({ provider: 'ai-sdk' }), /"type":"reasoning","text":"Hm."/);
  });

  it('gets its signature back through Chat Completions and the AI SDK; other models do not', () => {
    const [ofGemini, ofNone] = [stored(CHAT, { model: 'gemini-3.1-pro' }), stored(CHAT)];
    assert.match(
      ofGemini.text({ provider: 'openai' }),
      /"extra_content":{"google":{"thought_signature":"SEAL"}}/,
    );
    assert.match(
      ofGemini.text({ provider: 'ai-sdk' }),
      /"providerOptions":{"google":{"thoughtSignature":"SEAL"}}/,
    );
    for (const provider of ['openai', 'ai-sdk'] as const)
      assert.doesNotMatch(ofNone.text({ provider }), /SEAL/);
  });

  it('gets the signatures of other layouts, and a stand-in on the first call of another model', () => {
    const chat = { type: 'function', id: 'a', function: { name: 'f', arguments: '{}' } };
    const cases: readonly (readonly [Fields, string])[] = [
      [{ ...chat, extra_content: { google: { thought_signature: 'SEAL' } } }, 'SEAL'],
      [
        {
          type: 'tool-call',
          toolCallId: 'a',
          toolName: 'f',
          providerOptions: { vertex: { thoughtSignature: 'SEAL' } },
        },
        'SEAL',
      ],
      [chat, 'skip_thought_signature_validator'],
    ];
    for (const [part, thoughtSignature] of cases) {
      const store = stored([GO, assistant(part, { ...chat, id: 'b' })], {
        model: 'gemini-3.1-pro',
      });
      const functionCall = { name: 'f', args: {} };
      assert.deepEqual(
        sent('gemini', store)[1],
        model({ functionCall, thoughtSignature }, { functionCall }),
      );
      for (const provider of ['openai', 'ai-sdk'] as const)
        assert.equal(
          store
            .text({ provider })
            .match(/SEAL|skip_thought\w+/g)
            ?.join(),
          thoughtSignature,
        );
    }
  });

  it('may be answered without the id of its call', () => {
    const response = { name: 'maps.find', response: { ok: true } };
    const store = stored([GO, model(call), user({ functionResponse: response })]);
    assert.deepEqual(sent('gemini', store).slice(2), [
      user({ functionResponse: { id: 'a', ...response } }),
    ]);
  });

  it('loses the files of a result that is masked', () => {
    const savings = { cache: null, resultTokensMax: 20, mask: false, keepTools: [] };
    const store = stored([], { policy: policy({ savings }) });
    store.resultTokens = () => 1100;
    store.append(...CHAT.slice(0, 3));
    assert.doesNotMatch(JSON.stringify(sent('gemini', store)[2]), /inlineData/);
  });
});

describe('Bedrock', () => {
  const image = { image: { format: 'png', source: { bytes: PNG } } };
  const pdf = (name: string): Fields => ({
    document: { format: 'pdf', name, source: { bytes: PDF } },
  });
  const thought = (signature: string): Fields => ({
    reasoningContent: { reasoningText: { text: 'Hm.', signature } },
  });
  const citations = [
    { title: 'Paper', location: { documentPage: { documentIndex: 0, start: 1, end: 2 } } },
  ];
  const CHAT = [
    user(
      pdf('Paper'),
      { text: 'Where?' },
      { video: { format: 'mp4', source: { s3Location: { uri: 's3://abc/d' } } } },
    ),
    assistant(
      thought('SIG'),
      { text: 'I look.\n' },
      { toolUse: { toolUseId: 'a', name: 'find', input: { q: 1 } } },
    ),
    user({
      toolResult: {
        toolUseId: 'a',
        content: [{ json: { city: 'Oslo' } }, image],
        status: 'success',
      },
    }),
    assistant(
      { reasoningContent: { redactedContent: 'c2ln' } },
      { toolUse: { toolUseId: 'b', name: 'nova_grounding', input: {}, type: 'server_tool_use' } },
      {
        toolResult: { toolUseId: 'b', content: [{ text: 'Found' }], type: 'nova_grounding_result' },
      },
      { citationsContent: { content: [{ text: 'In Oslo.' }], citations } },
    ),
  ];

  it('gets its own messages back', () => {
    const store = stored([
      system({ text: 'Be brief.' }, { cachePoint: { type: 'default' } }),
      ...CHAT,
    ]);
    assert.deepEqual(sent('bedrock', store), asBedrock(CHAT));
    assert.deepEqual(store.request('bedrock').system, [{ text: 'Be brief.' }]);
  });

  it('has its messages translated: reasoning is no answer, and files are files', () => {
    const store = stored(CHAT);
    for (const provider of PROVIDERS.filter((each) => each !== 'bedrock')) {
      const request = JSON.stringify(sent(provider, store));
      assert.doesNotMatch(request, /Hm|citationsContent|bytes|"json\\/, provider);
      for (const kept of [PNG, PDF, 'In Oslo.']) assert.ok(request.includes(kept), provider);
    }
  });

  it('has the results of an earlier release translated as they were', () => {
    const results = [4, 5].map((format) => {
      const store = new Store();
      store.rows.format = format;
      store.run(put());
      store.append(
        ...CHAT.slice(0, 2),
        user({ toolResult: { toolUseId: 'a', content: [{ text: 'Oslo' }] } }),
      );
      return sent('openai', store).at(-1)?.['content'];
    });
    assert.deepEqual(results, ['[{"text":"Oslo"}]', 'Oslo']);
  });

  it('gets no signed thinking and no citation whose beginning has gone', () => {
    const ofSdk = (name: string): Fields => ({
      type: 'reasoning',
      text: 'Hm.',
      providerOptions: { [name]: { signature: 'SIG' } },
    });
    for (const part of [thought('SIG'), ofSdk('bedrock'), ofSdk('amazonBedrock')]) {
      const store = stored([GO, GO, assistant(part, { text: 'Yes.' }), GO]);
      const having = (): Provider[] =>
        PROVIDERS.filter((provider) => store.text({ provider }).includes('SIG'));
      assert.deepEqual(having(), 'type' in part ? ['ai-sdk'] : ['ai-sdk', 'bedrock']);
      store.edit(1, null);
      assert.deepEqual(having(), []);
      assert.equal(store.omitted('ai-sdk')[0]?.['reason'], 'prefix_changed');
    }
    const store = stored(CHAT);
    store.edit(1, GO);
    assert.match(JSON.stringify(sent('bedrock', store).at(-1)), /{"text":"In Oslo."}/);
  });

  it('gets five documents at most, with valid names of their own and a text beside them', () => {
    const store = stored([user(pdf('a.pdf'), pdf('a.pdf'), pdf('契約'))]);
    assert.deepEqual(
      sent('bedrock', store),
      asBedrock([
        user(pdf('a pdf'), pdf('a pdf (2)'), pdf('document'), {
          text: '[See the attached document.]',
        }),
      ]),
    );
    store.append(assistant({ text: 'Yes.' }), user(pdf('b'), pdf('c'), pdf('d')));
    assert.deepEqual(JSON.stringify(sent('bedrock', store)).match(/(?<="name":")[^"]+/g), [
      'b',
      'c',
      'd',
    ]);
  });

  it('gets cache points behind the system prompt and the last two requests', () => {
    const store = stored([
      system({ text: 'Be brief.' }),
      GO,
      assistant({ text: 'Yes.' }),
      user({ text: 'And?' }, pdf('a')),
    ]);
    const point = { cachePoint: { type: 'default', ttl: '1h' } };
    assert.deepEqual(store.request('bedrock', { cacheTtl: '1h' }), {
      system: [{ text: 'Be brief.' }, point],
      messages: asBedrock([
        user({ text: 'Go' }, point),
        assistant({ text: 'Yes.' }),
        user({ text: 'And?' }, point, pdf('a')),
      ]),
    });
    assert.equal(
      store.text({ provider: 'gemini', cacheTtl: '1h' }),
      store.text({ provider: 'gemini' }),
    );
  });

  it('has its texts searched, and neither signatures nor files', () => {
    const texts = textsOf(CHAT.slice(0, 2).flatMap(({ parts }) => parts)).map(({ text }) => text);
    assert.deepEqual(texts, ['Paper', 'Where?', 's3://abc/d', 'Hm.', 'I look.\n', '1']);
  });
});
