/** Adapters save large parts, and the rest of a turn whose part is too large. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { AIMessage, ToolMessage } from '@langchain/core/messages';
import { protocol } from '@openai/agents';
import { stepCountIs, tool, type UIMessage } from 'ai';
import { z } from 'zod';
import { createChatStore } from '../../../sdk/src/ai-sdk.ts';
import { ThreadLog } from '../../../sdk/src/adapters/assistant-ui/thread-log.ts';
import { createClient, type FastpacaError } from '../../../sdk/src/index.ts';
import { FastpacaChatMessageHistory } from '../../../sdk/src/langchain.ts';
import { FastpacaSession } from '../../../sdk/src/openai-agents.ts';
import { saveRest, withNote } from '../../../sdk/src/adapters/oversize.ts';
import { packRest, unpack } from '../../../sdk/src/adapters/packing.ts';
import { calls, says, scripted } from '../../chat/scripted-model.ts';
import { startCluster, until, PATIENT } from '../../support/processes.ts';

const cluster = await startCluster(1);
const client = createClient({ baseUrl: cluster.node(0).url, ...PATIENT });
const words = (mebibytes: number): string => 'word'.padEnd(8).repeat(mebibytes * 131_072);
const NOTE = /\[Not saved: about \d+ characters, too large to store\.\]/;
const question: UIMessage = { id: 'q', role: 'user', parts: [{ type: 'text', text: 'Export.' }] };
const answer = (output: string): UIMessage => ({
  id: 'a',
  role: 'assistant',
  parts: [
    { type: 'tool-export', toolCallId: 'c', state: 'output-available', input: {}, output },
    { type: 'text', text: 'Done.' },
  ],
});

// Above the limit of a message, of a draft, and of a part.
for (const size of [2, 5, 33]) {
  test(`a chat saves the answer around a result of ${size} MiB`, async () => {
    const [id, store, errors] = [`chat-${size}`, createChatStore(client), [] as FastpacaError[]];
    const { promise: isRead, resolve } = Promise.withResolvers<void>();
    const exported = tool({
      inputSchema: z.object({}),
      execute: async () => words(size),
      toModelOutput: () => ({ type: 'text', value: 'exported' }),
    });
    const response = await store.answer({
      id,
      message: question,
      model: scripted(calls('export'), [...says('Done.'), isRead]),
      tools: { export: exported },
      stopWhen: stepCountIs(2),
      onError: ({ error }) => void errors.push(error as FastpacaError),
    });
    const page = response.text();
    // A draft that stopped growing would be taken for that of a dead writer.
    const signal = AbortSignal.timeout(60_000);
    for await (const chunk of client.context(id).draft('latest').stream({ signal })) {
      if (JSON.stringify(chunk).includes('Done.')) break;
    }
    assert.ok(!signal.aborted, 'the draft lacks the text');
    resolve();
    assert.doesNotMatch((await page).slice(-300), /"error"/);
    const saved = JSON.stringify(await store.loadChat(id));
    assert.ok(
      saved.includes('Done.') && (size > 32 ? NOTE.test(saved) : saved.includes(words(size))),
    );
    assert.deepEqual(
      errors.map(({ path }) => path),
      size > 32 ? ['messages[0].metadata'] : [],
    );
  });
}

const WRITERS: Record<string, (id: string, output: string) => Promise<unknown>> = {
  saveChat: (chatId, output) =>
    createChatStore(client).saveChat({ chatId, messages: [question, answer(output)] }),
  async 'assistant-ui'(id, output) {
    await client.context(id).update({});
    await new ThreadLog(client, id).write({
      ...answer(output),
      parentId: null,
      format: 'ai',
      rest: {},
    });
  },
  'openai-agents': (id, text) =>
    new FastpacaSession({ context: client.context(id) }).addItems([
      {
        type: 'function_call_result',
        callId: 'c',
        name: 'export',
        status: 'completed',
        output: { type: 'text', text },
      },
      { role: 'assistant', status: 'completed', content: [{ type: 'output_text', text: 'Done.' }] },
    ]),
  langchain: (id, content) =>
    new FastpacaChatMessageHistory({ context: client.context(id) }).addMessages([
      new ToolMessage({ content, tool_call_id: 'c' }),
      new AIMessage('Done.'),
    ]),
};

for (const [name, write] of Object.entries(WRITERS)) {
  test(`${name} saves a note for a part that is too large, and reports it`, async (t) => {
    const logged = t.mock.method(console, 'error', () => undefined);
    // Above the limit of a part, of a body, and of what a node reads of a refused body.
    for (const size of [33, 50, 70]) {
      await write(`${name}-${size}`, words(size));
      const saved = JSON.stringify(await client.context(`${name}-${size}`).getTail());
      assert.ok(saved.length < 2000 && NOTE.test(saved), saved.slice(0, 300));
      assert.match(saved, /"c".*Done\./);
    }
    const codes = logged.mock.calls.map((call) => (call.arguments[0] as FastpacaError).code);
    assert.deepEqual(codes, Array(3).fill('payload_too_large'));
  });
}

test('the report names the limit of the body if the parts exceed it together', async () => {
  const [chat, errors] = [client.context('together'), [] as Error[]];
  const parts = [31, 18].map((size) => ({ type: 'text', text: words(size) }));
  await saveRest(
    [{ role: 'user', parts }],
    (messages) => chat.append(messages),
    (error) => errors.push(error),
  );
  assert.match(errors.join(), /parts\[0\].*body.*50331648 bytes/);
});

test('a refusal for another reason replaces nothing', async () => {
  const chat = client.context('deep');
  const deep = JSON.parse(`${'['.repeat(99)}${']'.repeat(99)}`);
  const message = {
    role: 'user',
    parts: [
      { type: 'text', text: words(2) },
      { type: 'json', deep },
    ],
  };
  const saving = saveRest([message], (messages) => chat.append(messages), assert.fail);
  await assert.rejects(saving, { code: 'payload_too_large', message: /nests/ });
});

test('a note has the form of the value that it replaces', () => {
  const vectors = readFileSync(new URL('oversize.json', import.meta.url), 'utf8');
  const cases: Record<string, { part: object; saved: object }> = JSON.parse(
    vectors.replaceAll('LONG', 'A'.repeat(500)),
  );
  for (const [name, { part, saved }] of Object.entries(cases)) {
    const json = JSON.stringify(withNote(part))
      .replace(NOTE, 'NOTE')
      .replace(/W05vdCBz[\w+/=]+/, (data) => atob(data).replace(NOTE, 'NOTE64'));
    assert.deepEqual(JSON.parse(json), saved, name);
  }
});

test('items of the Agents SDK fit its schema, wherever the large value was', async (t) => {
  t.mock.method(console, 'error', () => undefined);
  const [data, status] = [words(65), 'completed'] as const;
  const result = { type: 'function_call_result', callId: 'c', name: 'export', status } as const;
  const session = new FastpacaSession({ context: client.context('schema') });
  await session.addItems([
    { role: 'user', content: data },
    { role: 'user', content: [{ type: 'input_file', file: data }] },
    {
      role: 'user',
      content: [
        { type: 'input_text', text: 'Listen.' },
        { type: 'audio', audio: data },
      ],
    },
    { role: 'assistant', status, content: [{ type: 'image', image: data }] },
    { type: 'function_call', callId: 'c', name: 'export', arguments: `{"a":"${data}"}` },
    { ...result, output: { type: 'file' as const, file: data } },
    { ...result, output: [{ type: 'input_image' as const, image: data }] },
  ]);
  const items = await session.getItems();
  assert.equal(items.length, 7);
  for (const item of items) assert.match(JSON.stringify(protocol.ModelItem.parse(item)), NOTE);
});

test('of many parts that exceed a request together, most are saved', async () => {
  const [text, errors] = [words(0.5), [] as Error[]];
  const messages = Array.from({ length: 100 }, () => ({ role: 'user', content: text }));
  const write = async (list: readonly (typeof messages)[number][]) => {
    await client.context('many').append(list);
    return list;
  };
  const saved = await saveRest(messages, write, (error) => errors.push(error));
  assert.equal(saved.filter(({ content }) => content === text).length, 100 - errors.length);
  assert.ok(errors.length <= 26);
});

test('a packed message that is too large keeps its other parts', async (t) => {
  const logged = t.mock.method(console, 'error', () => undefined);
  const data = randomBytes(33 * 1024 * 1024).toString('base64');
  const packed = await packRest(
    {
      parts: [
        { type: 'file', data },
        { type: 'text', text: 'Done.' },
      ],
    },
    'm',
  );
  assert.match(JSON.stringify(await unpack(packed)), /Not saved.*Done\./);
  assert.equal(logged.mock.callCount(), 1);
});

test('a draft whose chunk was refused for its size can be finished', async () => {
  const chat = client.context('draft');
  await chat.update({});
  const draft = chat.draft();
  await draft.add(words(5));
  await until('the refusal', () =>
    draft.add('more').then(
      () => false,
      () => true,
    ),
  );
  await draft.finish({ role: 'assistant', content: words(5) });
  assert.equal((await chat.info()).message_count, 1);
});
