/** Requests that reach a provider, from a node through the real client and AI SDK. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createAnthropic } from '@ai-sdk/anthropic';
import type { UIMessage } from 'ai';
import { createChatStore, type AnswerOptions } from '../../sdk/src/ai-sdk.ts';
import { createClient } from '../../sdk/src/index.ts';
import { encode, toResponse } from '../support/model/index.ts';
import { startCluster } from '../support/processes.ts';
import { assertAnthropic, type Request } from '../providers/rules/index.ts';
import { assertSameBills, assertSameRequests, forEachSeed } from '../support/oracle/index.ts';
import { Conversation } from './oracle/conversation.ts';
import type { Providers } from './oracle/providers.ts';
import { answerRoute, ownRoute, saveRoute } from './oracle/routes.ts';
import { HIDDEN, PICTURES, TOOLS } from './oracle/tools.ts';
import { calls, question, says, scripted } from './scripted-model.ts';
import { objects } from '../providers/rules/json.ts';

const cluster = await startCluster(1);
const client = createClient({ baseUrl: cluster.node(0).url });

/** Answers a question, and returns the request that @ai-sdk/anthropic made. */
async function ask(
  id: string,
  text: string,
  options: Partial<AnswerOptions> = { cache: '5m' },
): Promise<Request> {
  const requests: Request[] = [];
  const fetch: typeof globalThis.fetch = async (_, init) => {
    requests.push(JSON.parse(String(init?.body)));
    const tokens = { input_tokens: 20, output_tokens: 1 };
    return toResponse(encode('messages', 'Fine.', { id: '1', tokens }), true);
  };
  const response = await createChatStore(client).answer({
    id,
    message: { id: text, role: 'user', parts: [{ type: 'text', text }] },
    model: createAnthropic({ apiKey: 'none', fetch })('claude-sonnet-4-5'),
    ...options,
  });
  assert.match(await response.text(), /Fine\./);
  return requests[0] ?? assert.fail('no request');
}

async function read(id: string): Promise<Request> {
  const { system, messages } = await client.context(id).window({ for: 'anthropic', cache: '5m' });
  return JSON.parse(JSON.stringify({ system, messages }));
}

/** Texts and types of all blocks, with `*` for a cache mark. */
function blocksOf(request: Request): string[] {
  assertAnthropic(request);
  const contents = [request.system ?? [], ...request.messages.map(({ content }) => content)];
  return contents
    .flatMap((content) => objects(content, 'content'))
    .map((block) => `${block['text'] ?? block['type']}${'cache_control' in block ? '*' : ''}`);
}

test('a system note follows the cached request', async () => {
  const chat = client.context('note', { budget: 8000 });
  await chat.append({ role: 'system', content: 'Rules' });
  assert.deepEqual(blocksOf(await ask('note', 'One')), ['Rules*', 'One*']);
  await chat.append({ role: 'system', content: 'New date' });
  const start = ['Rules*', 'One*', 'Fine.'];
  const note = '<system-reminder>\nNew date\n</system-reminder>';
  assert.deepEqual(blocksOf(await read('note')), [...start, `${note}*`]);
  assert.deepEqual(blocksOf(await ask('note', 'Two')), [...start, note, 'Two*']);
});

test('by default Claude gets one mark at the end, unless the program has one', async () => {
  const providerOptions = { anthropic: { cacheControl: { type: 'ephemeral' } } };
  const marks = async (text: string, options = {}) =>
    blocksOf(await ask('auto', text, options)).filter((block) => block.endsWith('*'));
  assert.deepEqual(await marks('One'), []);
  assert.deepEqual(await marks('Two'), ['Two*']);
  assert.deepEqual(await marks('Three', { cache: 'none' }), []);
  assert.deepEqual(await marks('Four', { providerOptions }), []);
  const instructions = { role: 'system', content: 'Rules', providerOptions };
  assert.deepEqual(await marks('Five', { instructions }), ['Rules*']);
  assert.deepEqual(await marks('Six', { prepareStep: () => ({ instructions }) }), ['Rules*']);
  const tools = { customer: { ...TOOLS['customer'], providerOptions } };
  assert.deepEqual(await marks('Seven', { tools }), []);
});

test('the default mark moves with the steps of a tool loop, and only Claude gets it', async () => {
  for (const [modelId, expected] of [
    ['claude-sonnet-4-5', [[], [2], [4]]],
    ['gpt-6', [[], [], []]],
  ] as const) {
    const steps = [calls('customer'), calls('customer'), says('Done')];
    const model = Object.assign(scripted(...steps.map((each) => [...each])), { modelId });
    const request = { id: modelId, message: question('q1'), tools: TOOLS, model };
    await (await createChatStore(client).answer({ ...request, stopWhen: () => false })).text();
    const marked = model.doStreamCalls.map(({ prompt }) =>
      prompt.flatMap((message, i) => (JSON.stringify(message).includes('cacheControl') ? i : [])),
    );
    assert.deepEqual(marked, expected);
  }
});

const serverWith = (budget: number) => () =>
  createChatStore(createClient({ baseUrl: cluster.node(0).url }), { settings: { budget } });

function assertAccepted({ requests, refusals }: Providers): void {
  assert.deepEqual(refusals, []);
  assert.ok(!JSON.stringify(requests).includes(HIDDEN), 'a provider got an output for the page');
}

test("answer() and saveChat send what the AI SDK's own route sends", async (t) => {
  Object.assign(globalThis, { AI_SDK_LOG_WARNINGS: false });
  t.mock.method(console, 'warn', () => undefined);
  await forEachSeed(8, async (seed) => {
    const server = serverWith(1_000_000);
    const own = await new Conversation(seed, ownRoute()).play();
    const answered = await new Conversation(seed, answerRoute(`answer-${seed}`, server)).play();
    assertSameRequests(answered.requests, own.requests);
    assertAccepted(answered);
    await assertSameBills([client.context(`answer-${seed}`)], answered.ledger);
    const id = `save-${seed}`;
    const saving = saveRoute(id, server, { namesAnswers: seed % 2 > 0, passesTools: seed % 3 > 0 });
    const saved = await new Conversation(seed, saving).play(
      seed % 5 < 2 ? { next: answerRoute(id, server) } : {},
    );
    assertSameRequests(saved.requests, own.requests);
  });
});

test('thinking leaves where the SDK has sent the results before it in another order', async () => {
  const route = answerRoute('reordered', serverWith(1_000_000));
  assertAccepted(await new Conversation(27, route).play());
});

test('answer() goes on with a small budget, and with another provider', async () => {
  await forEachSeed(4, async (seed) => {
    const id = `small-${seed}`;
    const route = answerRoute(id, serverWith([600, 1500, 3000, 1_000_000][seed % 4] ?? 0));
    const providers = await new Conversation(seed, route).play({ switches: seed % 4 > 1 });
    assertAccepted(providers);
    await assertSameBills([client.context(id)], providers.ledger);
  });
});

const step = (...parts: object[]) =>
  ({ id: 'a1', role: 'assistant', parts: [{ type: 'step-start' }, ...parts] }) as UIMessage<object>;
const result = (name: string, output: unknown, toolCallId = name) => ({
  type: `tool-${name}`,
  toolCallId,
  state: 'output-available',
  input: { n: 1 },
  output,
});

/** The prompt of the question q2, as JSON. */
async function promptOf(id: string, options: Partial<AnswerOptions> = {}, provider = 'mock') {
  const model = Object.assign(scripted(says('a2')), { provider });
  const request = { id, message: question('q2'), tools: TOOLS, model, ...options };
  await (await createChatStore(client).answer(request)).text();
  return JSON.stringify(model.doStreamCalls[0]?.prompt);
}

test('an output for the page takes no budget, and is in no format', async () => {
  const [chat, store] = [client.context('page'), serverWith(300)()];
  const model = scripted([...calls('customer')]);
  await (await store.answer({ id: 'page', message: question('q1'), tools: TOOLS, model })).text();
  assert.match(await promptOf('page'), /q1.*"value":"Ada".*q2/);
  assert.equal(JSON.stringify(await store.loadChat('page')).split(HIDDEN).length - 1, 301);
  const { messages } = await chat.window({ for: 'openai' });
  assert.equal(messages[2].content, 'Ada');
  const { parts } = await chat.get(2);
  assert.ok(!JSON.stringify(parts).includes(HIDDEN));
});

test('toModelOutput gets the whole output of a result that was saved without its tool', async () => {
  const image = PICTURES[1]?.toString('base64') ?? '';
  const rows = Array(2000).fill(HIDDEN);
  const answer = step(
    result('screenshot', { image, note: HIDDEN }),
    result('customer', { name: 'Ada', rows }, 'an id that is refused'),
    result('subAgent', { steps: rows, summary: 'word '.repeat(9000) }),
  );
  const policy = { strategy: 'last_n', config: { max_result_tokens: 1500 } } as const;
  await client.context('old', { budget: 32_000, policy }).append([question('q1'), answer]);
  const prompt = await promptOf('old');
  assert.ok(prompt.includes(`"data":"${image}"`) && !prompt.includes(HIDDEN));
  assert.match(prompt, /"value":"Ada".*"value":"(word ){100}.{0,20000}characters not shown/);
});

test('items that OpenAI no longer has are sent by their content', async () => {
  const text = { type: 'text', text: 'a1', providerMetadata: { openai: { itemId: 'msg_1' } } };
  for (const days of [28, 30]) {
    const inserted_at = new Date(Date.now() - days * 86_400_000).toISOString();
    const messages = [question('q1'), step(text)].map((each) => ({ ...each, inserted_at }));
    await client.context(`aged-${days}`).append(messages);
    const prompt = await promptOf(`aged-${days}`, {}, 'openai.responses');
    assert.equal(prompt.includes('msg_1'), days === 28);
  }
});

test('for=ai-sdk sends the provider the approval that it asked for', async () => {
  const call = { type: 'dynamic-tool', toolName: 'mcp.order', toolCallId: 'c', input: {} };
  const approval = { id: 'mcpr_1', approved: true };
  const decided = { ...call, providerExecuted: true, state: 'approval-responded', approval };
  const chat = client.context('hosted');
  const { window } = await chat.append([question('q1'), step(decided)], {
    window: { for: 'ai-sdk' },
  });
  assert.partialDeepStrictEqual(window.messages.slice(1), [
    { content: [{ type: 'tool-call', providerExecuted: true }] },
    { content: [{ approvalId: 'mcpr_1', approved: true, providerExecuted: true }] },
  ]);
  assert.deepEqual((await chat.window({ for: 'ai-sdk', ui_steps: true })).messages[1].parts, [
    decided,
  ]);
  await assert.rejects(chat.window({ for: 'openai', ui_steps: true }), { path: 'ui_steps' });
});

test('thinking behind a search returns only in the form that it was written under', async () => {
  const search = { ...result('web_search', [], 'srvtoolu_1'), providerExecuted: true };
  const thought = {
    type: 'reasoning',
    text: 'Hm.',
    providerMetadata: { anthropic: { signature: 'SIG' } },
  };
  for (const written of [true, false]) {
    const chat = client.context(`form-${written}`);
    const { version } = await chat.append([question('q1'), step(search), question('q2')]);
    const metadata = { fastpaca_window: { version, ui_steps: written } };
    await chat.append({ ...step(thought, { type: 'text', text: 'a2' }), id: 'a2', metadata });
    for (const ui_steps of [true, false]) {
      const window = JSON.stringify(await chat.window({ for: 'ai-sdk', ui_steps }));
      assert.equal(window.includes('SIG'), ui_steps === written);
    }
  }
});
