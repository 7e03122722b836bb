/** The parameter `cache` on a real node: reads, writes and the chat store. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createChatStore } from '../../sdk/src/ai-sdk.ts';
import { createClient } from '../../sdk/src/index.ts';
import { PROVIDERS } from '../../src/providers/index.ts';
import { says, scripted } from '../chat/scripted-model.ts';
import { call, noise, startCluster } from '../support/processes.ts';
import { unmarked } from '../providers/simulation/marks.ts';
import { user } from './cases.ts';

const cluster = await startCluster(1);
const { url } = cluster.node(0);
const client = createClient({ baseUrl: url });
const read = (id: string, query: string, etag = '"none"'): Promise<Response> =>
  fetch(`${url}/v1/contexts/${id}/context?${query}`, { headers: { 'if-none-match': etag } });
const textOf = async (id: string, query: string) => (await read(id, query)).text();

test('each lifetime has its own ETag', async () => {
  await client.context('tags').append(user('Hi'));
  const queries = ['none', 'auto', '5m', '1h'].map((cache) => `for=anthropic&cache=${cache}`);
  for (const query of queries) {
    const etag = (await read('tags', query)).headers.get('etag') ?? '';
    for (const other of queries)
      assert.equal((await read('tags', other, etag)).status, other === query ? 304 : 200);
  }
  assert.equal(await textOf('tags', 'for=ai-sdk&cache=off'), await textOf('tags', 'for=ai-sdk'));
});

test('a write returns the marks that at_version shows after a change of model', async () => {
  const chat = client.context('write', { model: 'gpt-6' });
  const options = { for: 'openai', cache: '5m' } as const;
  const messages = [{ role: 'system', content: 'Be brief.' }, user('Hi')];
  const { version, window } = await chat.append(messages, { window: options });
  assert.deepEqual(window.messages[0].content[0].prompt_cache_breakpoint, { mode: 'explicit' });
  await chat.append(user('And?'));
  await chat.update({ model: 'gpt-5' });
  assert.deepEqual(await chat.window({ ...options, at_version: version }), window);
  const now = await chat.window(options);
  assert.deepEqual([now.messages[0], now.prompt_cache_key], [messages[0], window.prompt_cache_key]);
  const other = await client.context('other').append(messages, { window: options });
  assert.notEqual(other.window.prompt_cache_key, window.prompt_cache_key);
});

test('marked blocks keep their digits and their files', async () => {
  const value = '{"2":12345678901234567890,"1":1.50}';
  const data = Buffer.from(noise(600_000)).toString('base64');
  const tool = { type: 'tool-find', toolCallId: 't', input: {}, output: 'VALUE' };
  const messages = [
    { role: 'user', parts: [{ type: 'image', image: `data:image/png;base64,${data}` }] },
    { role: 'assistant', parts: [tool] },
  ];
  const body = JSON.stringify({ create: true, messages }).replace('"VALUE"', value);
  await call(`${url}/v1/contexts/exact/messages`, 'POST', body);
  assert.ok((await textOf('exact', 'for=ai-sdk&cache=5m')).includes(`${value}},"providerOptions"`));
  for (const provider of PROVIDERS) {
    for (const attachments of ['inline', 'links']) {
      const query = `for=${provider}&attachments=${attachments}`;
      const marked = await textOf('exact', `${query}&cache=1h`);
      assert.equal(marked.includes(data), attachments === 'inline', query);
      assert.ok(unmarked(marked) === unmarked(await textOf('exact', query)), query);
    }
  }
});

test('a wrong cache is refused by name, before anything is written', async () => {
  for (const query of ['cache=5m', 'for=openai&cache=2h', 'for=openai&cache=5m&explain=true']) {
    const response = await read('wrong', query);
    assert.deepEqual([response.status, JSON.parse(await response.text()).path], [400, 'cache']);
  }
  const chat = client.context('wrong');
  const refusal = { path: 'window.cache', message: /requires for/ };
  await assert.rejects(chat.append(user('Hi'), { window: { cache: '1h' } }), refusal);
  await assert.rejects(chat.info(), { code: 'context_not_found' });
});

test('answer() marks the end of the instructions and the question', async () => {
  const store = createChatStore(client);
  const mark = { anthropic: { cacheControl: { type: 'ephemeral', ttl: '1h' } } };
  const message = {
    id: 'q',
    role: 'user' as const,
    parts: [{ type: 'text' as const, text: 'Hi' }],
  };
  await client.context('stored').append({ role: 'system', content: 'Be brief.' });
  for (const [id, marks] of Object.entries({ given: [mark], stored: [undefined, mark] })) {
    for (const trigger of ['submit-message', 'regenerate-message'] as const) {
      const model = scripted(says('a'));
      const options = { id, message, trigger, model, instructions: 'Be kind.' };
      await (await store.answer({ ...options, cache: '1h' })).text();
      const prompt = model.doStreamCalls[0]?.prompt ?? [];
      assert.deepEqual(
        prompt.slice(0, -1).map((each) => each.providerOptions),
        marks,
      );
      assert.partialDeepStrictEqual(prompt.at(-1), { providerOptions: mark });
    }
  }
});

test('answer() sets the marks that its model takes, and keeps the options of the caller', async () => {
  const point = { bedrock: { cachePoint: { type: 'default' } } };
  const breakpoint = { promptCacheBreakpoint: { mode: 'explicit' } };
  const alibaba = { alibaba: { cacheControl: { type: 'ephemeral' } } };
  const cases = [
    ['amazon-bedrock', 'us.anthropic.claude-sonnet-4-5', point, point, false],
    ['amazon-bedrock', 'amazon.nova-pro-v1:0', point, {}, false],
    ['amazon-bedrock', 'meta.llama3-70b', {}, {}, false],
    ['alibaba.chat', 'qwen-plus', alibaba, alibaba, false],
    ['openai.responses', 'gpt-6', { openai: breakpoint }, {}, true],
    ['azure.responses', 'gpt-5.6', { azure: breakpoint }, {}, true],
    ['openai.chat', 'gpt-5-mini', {}, {}, true],
    ['openai.chat', 'qwen', {}, {}, false],
  ] as const;
  const anthropic = { cacheControl: { type: 'ephemeral' } };
  for (const [provider, modelId, ofInstructions, ofQuestion, hasKey] of cases) {
    const model = Object.assign(scripted(says('a')), { provider, modelId });
    const response = await createChatStore(client).answer({
      id: modelId,
      message: { id: 'q', role: 'user', parts: [{ type: 'text', text: 'Hi' }] },
      model,
      instructions: { role: 'system', content: 'Be kind.', providerOptions: { own: { a: 1 } } },
      providerOptions: { openai: { store: false } },
      cache: '5m',
    });
    await response.text();
    const { prompt, providerOptions } = model.doStreamCalls[0] ?? assert.fail(modelId);
    const { prompt_cache_key } = await client
      .context(modelId)
      .window({ for: 'ai-sdk', cache: '5m' });
    assert.deepEqual(
      [...prompt.map((each) => each.providerOptions), providerOptions],
      [
        { own: { a: 1 }, anthropic, ...ofInstructions },
        { anthropic, ...ofQuestion },
        { openai: { store: false, ...(hasKey && { promptCacheKey: prompt_cache_key }) } },
      ],
    );
  }
});

test("Bedrock's bytes return as bytes, and Gemini's contents as they came", async () => {
  const bytes = Uint8Array.from(
    Buffer.concat([Buffer.from('%PDF-\0'), Buffer.from(noise(100_000))]),
  );
  const call = { toolUse: { toolUseId: 'a', name: 'f', input: { bytes: 'text' } } };
  const document = { document: { format: 'pdf', name: 'a', source: { bytes } } };
  const messages = [
    { role: 'user', content: [{ text: 'Hi' }] },
    {
      role: 'assistant',
      content: [{ reasoningContent: { redactedContent: bytes.subarray(1, 9) } }, call],
    },
    { role: 'user', content: [{ toolResult: { toolUseId: 'a', content: [document] } }] },
  ];
  const chat = client.context('bedrock');
  const { window } = await chat.append(messages, { window: { for: 'bedrock' } });
  assert.deepEqual(window.messages, messages);
  assert.deepEqual(await chat.window({ for: 'bedrock' }), window);
  const content: { role?: string; parts?: { text?: string }[] } = {
    role: 'model',
    parts: [{ text: 'Yes' }],
  };
  const written = await chat.append(content, { window: { for: 'gemini' } });
  assert.deepEqual(written.window.contents.at(-1), content);
});
