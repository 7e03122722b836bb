/** The chat store against a node, with the class behind `useChat` as the page. */
/// <reference lib="esnext.array" />
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Chat } from '@ai-sdk/react';
import {
  convertToModelMessages,
  DefaultChatTransport,
  stepCountIs,
  streamText,
  tool,
  type UIMessage,
} from 'ai';
import { z } from 'zod';
import { createChatStore, type AnswerOptions } from '../../sdk/src/ai-sdk.ts';
import { createClient } from '../../sdk/src/index.ts';
import { startCluster, until } from '../support/processes.ts';
import { calls, counts, NEVER, says, scripted, thinks, type Script } from './scripted-model.ts';

const cluster = await startCluster(1);
const baseUrl = cluster.node(0).url;
const client = createClient({ baseUrl });
const store = createChatStore(client);
const inputSchema = z.object({ n: z.number() });

/** Ids that begin with q are questions. */
const ui = (id: string, text = id): UIMessage<object> => ({
  id,
  role: id.startsWith('q') ? 'user' : 'assistant',
  parts: [{ type: 'text', text }],
});
const textOf = ({ parts }: UIMessage) =>
  parts.map((part) => (part.type === 'text' ? part.text : '')).join('');
const texts = async (id: string) => (await store.loadChat(id)).map(textOf).join(' ');
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
const shows = (page: Chat<UIMessage>, text: string) =>
  until(text, () => page.messages.some((each) => textOf(each) === text));
const draftsOf = async (id: string) => {
  const path = `/contexts/${id}/drafts`;
  return (await client.request<{ drafts: { offset: number; ttl_seconds: number }[] }>({ path }))
    .drafts;
};

/** The whole response to a request, by default to the question q1. */
const answered = async (options: AnswerOptions, server = store) =>
  (await server.answer({ message: ui('q1'), ...options })).text();

async function open(id: string, options = {}, server = store): Promise<Chat<UIMessage>> {
  const transport = new DefaultChatTransport({
    fetch: (_, init) =>
      init?.body
        ? server.answer({ ...JSON.parse(String(init.body)), ...options })
        : server.resume(id),
  });
  return new Chat({ id, transport, messages: await store.loadChat(id, { pendingCalls: true }) });
}

/** A server that can lose the store for good, which is how others see its death. */
function mortal() {
  const death = new AbortController();
  const send: typeof fetch = (url, init) => fetch(url, { ...init, signal: death.signal });
  const own = createClient({ baseUrl, retries: 0, fetch: send });
  return { death, own, server: createChatStore(own) };
}

async function crashInAnswer(id: string): Promise<void> {
  const { death, server } = mortal();
  const model = scripted([...says('half'), NEVER]);
  const response = await server.answer({
    id,
    message: ui('q1'),
    model,
    abortSignal: death.signal,
    onError() {},
  });
  for await (const chunk of client.context(id).draft('latest').stream())
    if (JSON.stringify(chunk).includes('half')) break;
  death.abort();
  assert.match(await response.text(), /could not be saved/);
}

describe('a tool loop over its budget', { concurrency: true }, () => {
  const BUDGET = 1000;
  const reads = (n: number): Script => [
    { type: 'tool-call', toolCallId: `call-${n}`, toolName: 'read', input: `{"n":${n}}` },
  ];
  const execute = ({ n }: { n: number }) => `page-${n}.${' word'.repeat(300)}`;
  const pagesIn = (value: unknown) =>
    [...JSON.stringify(value).matchAll(/page-(\d+)\./g)].map(([, n]) => Number(n));
  const ALL = [1, 2, 3, 4, 5, 6];
  /** Six steps of 300 tokens, then `last`. */
  const loop = (id: string, last: Script = says('a1')) => ({
    id,
    model: scripted(...ALL.map(reads), last),
    tools: { read: tool({ inputSchema, execute }) },
    stopWhen: stepCountIs(9),
    settings: { budget: BUDGET },
  });
  const reached = ({ model }: ReturnType<typeof loop>) =>
    until('the last step', () => model.doStreamCalls.length === 7);

  function assertFits({ model }: ReturnType<typeof loop>): void {
    assert.equal(model.doStreamCalls.length, 7);
    for (const [step, { prompt }] of model.doStreamCalls.entries()) {
      assert.ok(pagesIn(prompt).length * 300 < BUDGET, `step ${step}: ${pagesIn(prompt)}`);
      assert.equal(pagesIn(prompt).at(-1) ?? 0, step);
      assert.match(JSON.stringify(prompt), /"q1"/);
    }
  }

  async function assertStored(id: string, text: string, metadata?: object): Promise<void> {
    const chat = await store.loadChat(id);
    assert.deepEqual([await texts(id), pagesIn(chat), chat[1]?.metadata], [text, ALL, metadata]);
    assert.doesNotMatch(JSON.stringify(await client.context(id).getTail()), /checkpoint/);
  }

  test('sends windows with cache marks, which prepareStep gets too', async () => {
    const shown: number[][] = [];
    const prepareStep = ({ messages }: { messages: object }) => {
      shown.push(pagesIn(messages));
      return { instructions: 'Own rules' };
    };
    const options = loop('loop');
    await answered({ ...options, prepareStep, cache: '5m' });
    assertFits(options);
    const prompts = options.model.doStreamCalls.map(({ prompt }) => prompt);
    assert.deepEqual(shown, prompts.map(pagesIn));
    assert.equal(prompts.at(-1)?.[0]?.content, 'Own rules');
    assert.match(JSON.stringify(prompts.at(-1)?.at(-1)), /cacheControl/);
    await assertStored('loop', 'q1 a1');
  });

  test('keeps what prepareStep has added while the window loses nothing', async () => {
    const options = { ...loop('loop-own'), settings: { budget: 4000 }, cache: '5m' } as const;
    const found = { role: 'user', content: 'Found by search' } as const;
    await answered({
      ...options,
      prepareStep: ({ stepNumber, messages }) =>
        stepNumber === 0 ? { messages: [...messages, found] } : {},
    });
    assert.ok((await client.context('loop-own').info()).version > 2, 'there was a checkpoint');
    const prompt = options.model.doStreamCalls.at(-1)?.prompt;
    assert.deepEqual(pagesIn(prompt), ALL);
    assert.match(JSON.stringify(prompt), /Found by search/);
  });

  test('gets the summaries that compactWith writes between its steps', async () => {
    const options = loop('loop-summary');
    const summarise = (piece: object) => `page-${pagesIn(piece).join('. page-')}.`;
    await answered({
      ...options,
      settings: { budget: 1500, policy: { strategy: 'summary' } },
      prepareStep: () =>
        client
          .context(options.id)
          .compactWith(summarise)
          .then(() => ({})),
    });
    const prompt = options.model.doStreamCalls.at(-1)?.prompt;
    assert.match(
      JSON.stringify(prompt),
      /Summary of the conversation so far: \(background, not a request\)\\npage-1\./,
    );
    assert.deepEqual(pagesIn(prompt), ALL);
    await assertStored(options.id, 'q1 a1');
  });

  test('writes the answer once if there is space', async () => {
    await answered({ ...loop('loop-room'), settings: { budget: 32_000 } });
    assert.equal((await client.context('loop-room').info()).version, 2);
  });

  test('is resumed, joined by its repeated request, and stopped', async () => {
    const options = loop('loop-stop', [...says('half'), NEVER]);
    const first = answered(options);
    await reached(options);
    const page = await open('loop-stop');
    const resumed = page.resumeStream();
    await shows(page, 'half');
    const repeated = { ...options, message: ui('q1'), trigger: 'submit-message' } as const;
    const joined = await store.answer(repeated);
    await store.stop('loop-stop');
    await Promise.all([first, resumed]);
    assert.match(await joined.text(), /half/);
    await assertStored('loop-stop', 'q1 half', { unfinished: 'stopped' });
    assert.deepEqual(plain(page.messages), await store.loadChat('loop-stop'));
  });

  test('is regenerated while it runs', async () => {
    const gate = Promise.withResolvers<void>();
    const options = {
      ...loop('loop-again'),
      model: scripted(reads(1), reads(2), reads(3), [gate.promise, ...reads(4)]),
    };
    const first = answered(options);
    await until('step 4', () => options.model.doStreamCalls.length === 4);
    const again = { id: 'loop-again', trigger: 'regenerate-message' } as const;
    await answered({ ...again, model: scripted(says('a2')) });
    gate.resolve();
    await first;
    assert.deepEqual(
      [await texts(again.id), pagesIn(await store.loadChat(again.id))],
      ['q1 a2', []],
    );
  });

  test('keeps its own question when another tab asks', async () => {
    const options = loop('loop-tabs');
    const other = { id: options.id, message: ui('q2'), model: scripted(says('a2')) };
    const read = tool({
      inputSchema,
      execute: async (input) => {
        if (input.n === 4) await answered(other);
        return execute(input);
      },
    });
    await answered({ ...options, tools: { read } });
    assertFits(options);
    assert.doesNotMatch(JSON.stringify(options.model.doStreamCalls), /"q2"/);
    await assertStored('loop-tabs', 'q1 a1 q2 a2');
  });

  for (const isApproved of [false, true]) {
    test(`is saved once after its server died${isApproved ? ', behind an approval' : ''}`, async () => {
      const options = loop(`loop-dead-${isApproved}`, [...says('half'), NEVER]);
      const { id } = options;
      const needsApproval = ({ n }: { n: number }) => isApproved && n === 4;
      const tools = { read: tool({ inputSchema, execute, needsApproval }) };
      let message: UIMessage = ui('q1');
      if (isApproved) {
        await answered({ ...options, tools });
        const asked = JSON.stringify((await store.loadChat(id))[1]);
        message = JSON.parse(
          asked.replace('-requested', '-responded').replace('"approval":{', '$&"approved":true,'),
        );
      }
      const { death, server } = mortal();
      const dying = { ...options, tools, message, abortSignal: death.signal, onError() {} };
      const response = await server.answer(dying);
      for await (const chunk of client.context(id).draft('latest').stream())
        if (JSON.stringify(chunk).includes('half')) break;
      death.abort();
      await response.text();
      assertFits(options);
      const page = await open(id, {}, createChatStore(client, { writerTimeoutMs: 2000 }));
      await page.resumeStream();
      assert.deepEqual(pagesIn(page.messages), ALL);
      await assertStored(id, 'q1 half', { unfinished: 'interrupted' });
    });
  }
});

describe('answer', { concurrency: true }, () => {
  test('saves the question first, and goes on after a reload', async () => {
    const gate = Promise.withResolvers<void>();
    const model = scripted([...says('a'), gate.promise, ...says('1')]);
    await (await store.answer({ id: 'reload', message: ui('q1'), model })).body?.cancel();
    const page = await open('reload');
    assert.deepEqual(page.messages, [ui('q1')]);
    const resumed = page.resumeStream();
    await shows(page, 'a');
    gate.resolve();
    await resumed;
    assert.deepEqual([page.error, await texts('reload')], [undefined, 'q1 a1']);
    assert.deepEqual(plain(page.messages), await store.loadChat('reload'));
  });

  test('reports the tokens of each step, unless told not to', async () => {
    const reported = async (id: string, reportUsage?: boolean) => {
      const steps = [
        [...calls('add'), ...counts(40, 30)],
        [...says('a1'), ...counts(90, 40)],
      ];
      const tools = { add: tool({ inputSchema, execute: () => 2 }) };
      const options = { model: scripted(...steps), tools, stopWhen: stepCountIs(2), reportUsage };
      const { bills } = await reportOf(id, [], options);
      return bills.map((one) => [one.version, one.input_tokens, one.cached_tokens]);
    };
    assert.deepEqual(await reported('usage'), [
      [1, 40, 30],
      [1, 90, 40],
    ]);
    assert.deepEqual(await reported('no-usage', false), []);
  });

  const billed = (raw = {}) => ({
    usage: { inputTokens: { total: 900, cacheRead: 30, cacheWrite: 50 }, outputTokens: {}, raw },
  });
  const search = { toolCallId: 's', toolName: 'search', providerExecuted: true, dynamic: true };
  const SEVERAL_PASSES = {
    tool: [
      { type: 'tool-call', ...search, input: '{}' },
      { type: 'tool-result', ...search, result: 'found' },
      billed(),
    ],
    source: [{ type: 'source', sourceType: 'url', id: 's', url: 'https://news.example' }, billed()],
    iterations: [billed({ iterations: [{ type: 'compaction' }, { type: 'message' }] })],
  };

  /** The reported calls of one answer, and whether the context learned from them. */
  async function reportOf(id: string, script: Script, options = {}) {
    const work = Promise.withResolvers<void>();
    const errors: unknown[] = [];
    const response = await createChatStore(client).answer({
      id,
      message: ui('q1'),
      model: scripted([...script, ...says('a1')]),
      onError: ({ error }) => void errors.push(error),
      waitUntil: work.resolve,
      ...options,
    });
    await Promise.all([response.text(), work.promise]);
    assert.deepEqual(errors, []);
    const chat = client.context(id);
    return { bills: (await chat.costs()).calls, hasLearned: (await chat.info()).fixed_tokens > 0 };
  }

  test('reports model and cache writes, and a sum of several passes as a bill only', async () => {
    for (const [name, script] of Object.entries({ one: [billed()], ...SEVERAL_PASSES })) {
      const { bills, hasLearned } = await reportOf(`passes-${name}`, script);
      const shown = bills.map((one) => [one.input_tokens, one.cache_write_tokens, one.model]);
      assert.deepEqual(
        [name, shown, hasLearned],
        [name, [[900, 50, 'mock-model-id']], name === 'one'],
      );
    }
  });

  test('reports the call of a step that is stopped while its tool runs', async () => {
    const stop = new AbortController();
    const execute = (): Promise<void> => {
      stop.abort();
      return NEVER;
    };
    const ended: unknown[] = [];
    const { bills } = await reportOf('stopped-bill', [...calls('slow'), billed()], {
      tools: { slow: tool({ inputSchema, execute }) },
      abortSignal: stop.signal,
      onLanguageModelCallEnd: (call: unknown) => ended.push(call),
    });
    assert.deepEqual([bills.map((bill) => bill.input_tokens), ended.length], [[900], 1]);
  });

  test('reports the input of a call of Claude that is stopped, and of a finished one once', async () => {
    const start = (id: string) => {
      const usage = {
        input_tokens: 5,
        cache_read_input_tokens: 20,
        cache_creation_input_tokens: 100,
      };
      const providerMetadata = { anthropic: { id, model: 'claude', usage } };
      return [
        { type: 'response-metadata', id },
        { type: 'custom', kind: 'anthropic.message_start', providerMetadata },
      ];
    };
    const stop = new AbortController();
    const { bills } = await reportOf('stopped-claude', [], {
      model: scripted(
        [...start('a'), ...calls('add'), billed()],
        [...start('b'), ...says('a1'), NEVER],
      ),
      tools: { add: tool({ inputSchema, execute: () => 2 }) },
      stopWhen: stepCountIs(2),
      abortSignal: stop.signal,
      ui: {
        messageMetadata: ({ part }: { part: { type: string } }) =>
          void (part.type === 'text-end' && stop.abort()),
      },
    });
    assert.deepEqual(
      bills.map((one) => [one.input_tokens, one.cached_tokens, one.cache_write_tokens, one.model]),
      [
        [900, 30, 50, 'mock-model-id'],
        [125, 20, 100, 'claude'],
      ],
    );
    const { bills: whole } = await reportOf('whole-claude', [...start('a'), billed()]);
    assert.equal(whole.length, 1);
  });

  test('answers a repeated question with the last settings before the next question', async () => {
    const chat = client.context('repeated-later', { budget: 100_000 });
    const long = ui('q1', 'word '.repeat(3000));
    await store.saveChat({ chatId: chat.id, messages: [long, ui('a1'), ui('q2')] });
    await chat.update({ budget: 1000 });
    await chat.append(ui('q3'));
    await chat.update({ budget: 100_000 });
    const model = scripted(says('a2'));
    const request = { id: chat.id, message: ui('q2'), trigger: 'submit-message', model } as const;
    await answered(request);
    const prompt = JSON.stringify(model.doStreamCalls[0]?.prompt);
    assert.deepEqual([...new Set(prompt.match(/word|q\d/g))], ['q2']);
  });

  test('stops while a tool runs, and the chat goes on without its result', async () => {
    const model = scripted([...says('a1'), ...calls('slow')], says('a2'));
    const started = Promise.withResolvers<void>();
    const execute = (): Promise<void> => {
      started.resolve();
      return NEVER;
    };
    const page = await open('stop', { model, tools: { slow: tool({ inputSchema, execute }) } });
    const sent = page.sendMessage(ui('q1'));
    await started.promise;
    await store.stop('stop');
    await sent;
    assert.deepEqual((await store.loadChat('stop'))[1]?.metadata, { unfinished: 'stopped' });
    await page.sendMessage(ui('q2'));
    assert.equal(await texts('stop'), 'q1 a1 q2 a2');
    assert.match(JSON.stringify(model.doStreamCalls[1]?.prompt), /No result was recorded/);
  });

  test('keeps the text of a dead server once, and tells the pages that resume', async () => {
    await crashInAnswer('crash');
    const other = createChatStore(client, { writerTimeoutMs: 2000 });
    const pages = [await open('crash', {}, other), await open('crash', {}, other)];
    await Promise.all(pages.map((page) => page.resumeStream()));
    assert.equal(await texts('crash'), 'q1 half');
    for (const page of pages) {
      assert.equal(page.error?.message, 'The answer broke off.');
      assert.deepEqual(plain(page.messages), await store.loadChat('crash'));
    }
  });

  test('keeps the text of a dead server for a day, and saves it after 70 s', async () => {
    await crashInAnswer('later');
    const aged = (ms: number) => {
      const send: typeof fetch = async (url, init) => {
        const response = await fetch(url, init);
        if (!String(url).endsWith('/drafts')) return response;
        const time = new Date(Date.now() - ms).toISOString();
        return new Response(
          (await response.text()).replace(/(?<=updated_at":")[^"]*/, time),
          response,
        );
      };
      return createChatStore(createClient({ baseUrl, fetch: send }));
    };
    assert.equal((await draftsOf('later'))[0]?.ttl_seconds, 86_400);
    assert.equal((await aged(62_000).loadChat('later')).length, 1);
    const kept = { parts: [{ text: 'half' }], metadata: { unfinished: 'interrupted' } };
    assert.partialDeepStrictEqual((await aged(70_001).loadChat('later'))[1], kept);
    await crashInAnswer('asked');
    await answered({ id: 'asked', message: ui('q2'), model: scripted(says('a2')) }, aged(70_001));
    assert.equal(await texts('asked'), 'q1 half q2 a2');
  });

  test('takes settings and the options of ui, and regenerates a repeated question', async () => {
    const own = createChatStore(client, { settings: { budget: 1000 } });
    const chat = client.context('options');
    const options = { generateMessageId: () => 'mine', messageMetadata: () => ({ n: 1 }) };
    const model = scripted(says('a1'), says('a2'));
    const request = { id: chat.id, model, instructions: 'FIRST', ui: options };
    await answered({ ...request, settings: { budget: 2000 } }, own);
    assert.equal((await chat.info()).token_budget, 2000);
    await chat.rewind(0, [{ role: 'system', content: 'SECOND' }, ui('q1'), ui('a1')]);
    await answered(request, own);
    const again = { id: 'mine', metadata: { n: 1 }, parts: [{ text: 'a2' }] };
    assert.partialDeepStrictEqual((await own.loadChat(chat.id)).slice(2), [again]);
    assert.match(JSON.stringify(model.doStreamCalls[1]?.prompt), /FIRST.*SECOND.*q1"}\]/);
  });

  test('keeps the text of a model that fails', async () => {
    const model = scripted([...says('half'), { type: 'error', error: new Error('overloaded') }]);
    const page = await open('failed', { model, onError() {} });
    await page.sendMessage(ui('q1'));
    assert.deepEqual(
      [page.status, (await store.loadChat('failed'))[1]?.metadata],
      ['error', { unfinished: 'failed' }],
    );
  });

  test('puts the answers of two tabs behind their questions, and removes no unseen one', async () => {
    const gate = Promise.withResolvers<void>();
    const model = scripted([...says('a1'), gate.promise], says('a2'), says('again'), says('a3'));
    const [one, two] = [await open('tabs', { model }), await open('tabs', { model })];
    const sent = one.sendMessage(ui('q1'));
    await shows(one, 'a1');
    await two.sendMessage(ui('q2'));
    gate.resolve();
    await sent;
    await one.regenerate();
    assert.partialDeepStrictEqual(
      { ...one.error },
      { code: 'conflict', details: { unseen: ['q2'] } },
    );
    assert.equal(await texts('tabs'), 'q1 a1 q2 a2');
    await two.regenerate();
    assert.equal(await texts('tabs'), 'q1 a1 q2 again');
    await one.sendMessage({ text: 'edited', messageId: 'q1' }, { body: { seen: ['q1', 'q2'] } });
    assert.equal(await texts('tabs'), 'edited a3');
  });

  test('ends the answer to a question that is edited meanwhile', async () => {
    const old = await store.answer({
      id: 'edit',
      message: ui('q1'),
      model: scripted([...says('old'), NEVER]),
    });
    await answered({ id: 'edit', message: ui('q1', 'new'), model: scripted(says('a1')) });
    assert.match(await old.text(), /broke off/);
    assert.equal(await texts('edit'), 'new a1');
  });

  test('calls the model once for a repeated request, and saves a question whose request was lost', async () => {
    const model = scripted(says('a1'));
    const request = {
      id: 'twice',
      messages: [ui('q0'), ui('q1')],
      trigger: 'submit-message',
      model,
    } as const;
    for (let i = 0; i < 2; i++) assert.match(await answered(request), /"a1"/);
    assert.deepEqual([await texts('twice'), model.doStreamCalls.length], ['q0 q1 a1', 1]);
  });

  test('answers the right question if its first request arrives while the repeat reads', async () => {
    const chat = client.context('overtaken');
    await chat.append(ui('q0'));
    const overtaken: typeof fetch = async (url, init) => {
      if (String(url).includes('/tail')) await chat.append(ui('q1'), { upsert: true });
      return fetch(url, init);
    };
    const [model, server] = [
      scripted(says('a1')),
      createChatStore(createClient({ baseUrl, fetch: overtaken })),
    ];
    await answered({ id: chat.id, trigger: 'submit-message', model }, server);
    assert.match(JSON.stringify(model.doStreamCalls[0]?.prompt), /q1/);
  });

  test('calls the model once for equal requests at once', async () => {
    const gate = Promise.withResolvers<void>();
    const model = scripted([gate.promise, ...says('a1')]);
    await client.context('equal').append(ui('q1'));
    const request = { id: 'equal', message: ui('q1'), trigger: 'submit-message', model } as const;
    const responses = await Promise.all([store.answer(request), store.answer(request)]);
    gate.resolve();
    for (const response of responses) assert.match(await response.text(), /"a1"/);
    assert.equal(model.doStreamCalls.length, 1);
  });

  test('grows one message by a client tool and an approval, which runs once', async () => {
    const gate = Promise.withResolvers<void>();
    let paid = 0;
    const tools = {
      ask: tool({ inputSchema }),
      pay: tool({ inputSchema, needsApproval: true, execute: () => ++paid }),
    };
    const model = scripted(
      [...thinks('sig-1'), ...calls('ask')],
      [...thinks('sig-2'), ...calls('pay')],
      [...thinks('sig-3'), ...says('a1'), gate.promise],
    );
    const reload = () => open('tools', { model, tools });
    await (await reload()).sendMessage(ui('q1'));
    const page = await reload();
    await page.addToolOutput({ tool: 'ask', toolCallId: 'call-ask', output: 'Paris' });
    await page.sendMessage();
    const other = await reload();
    const { approval } = (page.lastMessage ?? assert.fail()).parts.at(-1) as {
      approval: { id: string };
    };
    for (const tab of [page, other])
      await tab.addToolApprovalResponse({ id: approval.id, approved: true });
    const sent = page.sendMessage();
    await shows(page, 'a1');
    await other.sendMessage();
    const reloaded = await reload();
    const resumed = reloaded.resumeStream();
    await shows(reloaded, 'a1').finally(gate.resolve);
    await Promise.all([sent, resumed]);
    assert.match(String(other.error), /continued already/);
    const stored = await store.loadChat('tools');
    assert.deepEqual([paid, stored.length, stored[1]?.metadata], [1, 2, undefined]);
    for (const tab of [page, reloaded]) assert.deepEqual(plain(tab.messages), stored);
    assert.match(
      JSON.stringify(await client.context('tools').window({ for: 'ai-sdk' })),
      /sig-1.*Paris.*sig-2.*sig-3/,
    );
  });

  for (const raced of [0, 1]) {
    test(`names the window of each request, so a change during request ${raced + 1} outdates thinking`, async () => {
      const chat = client.context(`window-${raced}`);
      await chat.append([ui('q0'), ui('a0')]);
      const gates = [Promise.withResolvers<void>(), Promise.withResolvers<void>()] as const;
      const model = scripted(
        [gates[0].promise, ...thinks('sig-1'), ...calls('ask')],
        [gates[1].promise, ...thinks('sig-2'), ...says('a1')],
      );
      const page = await open(chat.id, { model, tools: { ask: tool({ inputSchema }) } });
      for (const [i, gate] of gates.entries()) {
        const sent = page.sendMessage(i === 0 ? ui('q1') : undefined);
        await until('the model call', () => model.doStreamCalls.length > i);
        if (i === raced) await chat.replace('q0', ui('q0', 'changed'));
        gate.resolve();
        await sent;
        await page.addToolOutput({ tool: 'ask', toolCallId: 'call-ask', output: 'Paris' });
      }
      const signatures = JSON.stringify(await chat.window({ for: 'ai-sdk' })).match(/sig-\d/g);
      assert.deepEqual(signatures, raced === 0 ? ['sig-2'] : null);
    });
  }

  test('creates chats with their settings, and sends only the window', async () => {
    const own = createChatStore(client, {
      settings: (id) => ({ budget: 100, metadata: { user_id: 'ada', id } }),
    });
    const model = scripted(says('a1'), says('a2'));
    await own.saveChat({ chatId: 'ada-1', messages: [ui('q0', 'long '.repeat(200)), ui('a0')] });
    const saved = Promise.withResolvers<UIMessage>();
    for (const id of ['ada-1', 'ada-2']) {
      await answered({ id, model, instructions: 'Help.', onSaved: saved.resolve }, own);
    }
    await own.streamFor('ada-3').consumeSseStream({ stream: ReadableStream.from<string>([]) });
    assert.equal(textOf(await saved.promise), 'a1');
    assert.match(JSON.stringify(model.doStreamCalls[0]?.prompt), /^(?!.*long).*Help\./);
    assert.equal(
      (await Array.fromAsync(client.contexts({ metadata: { user_id: 'ada' } }))).length,
      3,
    );
  });

  test('refuses a bad request and stores nothing', async () => {
    const messages = [
      undefined,
      'Hi',
      { ...ui('q'), role: 'system' },
      { ...ui('q'), parts: [{ type: 'text' }] },
    ];
    for (const bad of [
      ...messages.map((message) => ({ message })),
      { messages: 7 },
      { seen: 'q' },
      { trigger: 'x' },
    ]) {
      const request = { id: 'bad', model: scripted(), message: ui('q'), ...bad } as AnswerOptions;
      await assert.rejects(store.answer(request), { code: 'invalid_request' });
    }
    await assert.rejects(client.context('bad').info(), { code: 'context_not_found' });
  });
});

describe('streamFor', { concurrency: true }, () => {
  const hasty = createChatStore(client, { writerTimeoutMs: 2000 });
  const start = (messageId: string) => ({ type: 'start', messageId });
  const INTERRUPTED = { unfinished: 'interrupted' };

  /** An application's stream that has sent `chunks`, and stays open. */
  async function begin(id: string, chunks: Script, server = store, options = {}) {
    const { signal, consumeSseStream } = server.streamFor(id, { ttl_seconds: 1, ...options });
    const { readable, writable } = new TransformStream<string, string>();
    const [consumed, writer] = [consumeSseStream({ stream: readable }), writable.getWriter()];
    await writer.write(chunks.map((each) => `data: ${JSON.stringify(each)}\n\n`).join(''));
    await until('the chunks', async () => ((await draftsOf(id))[0]?.offset ?? 0) >= chunks.length);
    return { signal, writer, consumed };
  }

  /** Resumes an answer whose server died after `chunks`. */
  async function resumeDead(id: string, messages: UIMessage[], chunks: Script) {
    const { death, server } = mortal();
    await store.saveChat({ chatId: id, messages });
    const { writer } = await begin(id, chunks, server);
    death.abort();
    await writer.close();
    const page = await open(id, {}, hasty);
    await page.resumeStream();
    assert.deepEqual([page.error?.message, await draftsOf(id)], ['The answer broke off.', []]);
    return page;
  }

  test('outlives a silence, hears a stop, and needs no last chunk', async () => {
    await store.saveChat({ chatId: 'silent', messages: [ui('q1')] });
    const { signal, writer } = await begin('silent', [start('a1'), ...says('half')]);
    const page = await open('silent', {}, hasty);
    const resumed = page.resumeStream();
    await until('four heartbeats', async () => ((await draftsOf('silent'))[0]?.offset ?? 0) >= 8);
    await store.stop('silent');
    await until('the stop', () => signal.aborted);
    await Promise.all([writer.close(), resumed]);
    assert.deepEqual([page.error, page.messages.map(textOf)], [undefined, ['q1', 'half']]);
    assert.deepEqual([await texts('silent'), await draftsOf('silent')], ['q1', []]);
  });

  test('keeps the merged streams and lasting data parts of a dead server', async () => {
    const data = [
      { type: 'data-kept', data: 1 },
      { type: 'data-note', data: 2, transient: true },
    ];
    const chunks = [start('a1'), ...data, ...says('one'), { type: 'finish' }, ...says('half')];
    const page = await resumeDead('own-dead', [ui('q1')], chunks);
    const stored = await store.loadChat('own-dead');
    assert.deepEqual(plain(page.messages), stored);
    assert.deepEqual(
      [stored[1]?.id, stored[1]?.parts.map(({ type }) => type), stored[1]?.metadata],
      ['a1', ['data-kept', 'text', 'text'], INTERRUPTED],
    );
  });

  test('adds the text of a dead server to the answer that it continued', async () => {
    const page = await resumeDead('own-on', [ui('q1'), ui('a1')], [start('a1'), ...says('half')]);
    assert.deepEqual(page.messages.map(textOf), ['q1', 'a1half']);
    assert.equal(await texts('own-on'), 'q1 a1half');
  });

  test('changes no earlier answer if the question was not saved', async () => {
    const page = await resumeDead('own-new', [ui('q1'), ui('a1')], [start('a2'), ...says('half')]);
    assert.deepEqual(page.messages.map(textOf), ['q1', 'a1', 'half']);
    assert.equal(await texts('own-new'), 'q1 a1');
  });

  test('of an earlier release, without heartbeats, is saved only when it has expired', async () => {
    const { death, own } = mortal();
    await store.saveChat({ chatId: 'earlier', messages: [ui('q1')] });
    const draft = own.context('earlier').draft(undefined, { ttl_seconds: 10 });
    await draft.add(start('a1'), ...says('half'));
    await draft.open();
    await (await hasty.resume('earlier')).body?.cancel();
    const page = await open('earlier', {}, hasty);
    const resumed = page.resumeStream();
    await shows(page, 'half');
    assert.deepEqual([await texts('earlier'), draft.signal.aborted], ['q1', false]);
    death.abort();
    await resumed;
    const [, answer] = await store.loadChat('earlier');
    assert.deepEqual([await texts('earlier'), answer?.metadata], ['q1 half', INTERRUPTED]);
    assert.equal(page.error?.message, 'The answer broke off.');
  });

  test('does not repeat an answer without an id that was saved before its server froze', async () => {
    const { death, server } = mortal();
    await store.saveChat({ chatId: 'frozen', messages: [ui('q1')] });
    const { writer } = await begin('frozen', [{ type: 'start' }, ...says('whole')], server);
    await store.saveChat({ chatId: 'frozen', messages: [ui('q1'), ui('', 'whole')] });
    death.abort();
    await writer.close();
    await (await hasty.resume('frozen')).text();
    assert.deepEqual([await texts('frozen'), await draftsOf('frozen')], ['q1 whole', []]);
  });

  test("keeps the caller's metadata, and leaves no draft after the caller's signal", async () => {
    const caller = new AbortController();
    const options = { signal: caller.signal, metadata: { writer: 'bot' } };
    const { writer } = await begin('options', [start('a1')], store, options);
    assert.match(JSON.stringify(await draftsOf('options')), /"writer":"bot"/);
    caller.abort();
    await until('the end of the draft', async () => (await draftsOf('options')).length === 0);
    await writer.close();
  });

  test('keeps the text of a stream that fails, before a later question', async () => {
    await store.saveChat({ chatId: 'own-fails', messages: [ui('q1')] });
    const { writer, consumed } = await begin('own-fails', [start('a1'), ...says('half')]);
    await Promise.all([writer.abort(new Error('onEnd failed')), consumed]);
    await client.context('own-fails').append(ui('q2'));
    await (await hasty.resume('own-fails')).text();
    assert.equal(await texts('own-fails'), 'q1 half q2');
  });
});

test('a page resumes from a draft that was written without the chat store', async () => {
  const chat = client.context('raw');
  await chat.append([ui('q1'), ui('a1', 'begun')]);
  const draft = chat.draft();
  await draft.add({ type: 'start', messageId: 'a1' }, ...says('done'));
  await draft.open();
  const stream = () => fetch(`${baseUrl}/v1/contexts/raw/drafts/latest/stream`);
  const page = new Chat({ transport: new DefaultChatTransport({ fetch: stream }) });
  const resumed = page.resumeStream();
  await shows(page, 'done');
  const body = { message: page.lastMessage, upsert: true };
  await client.request({ method: 'POST', path: `/contexts/raw/drafts/${draft.id}/finish`, body });
  await resumed;
  await page.resumeStream();
  assert.deepEqual(
    [page.error, page.messages.length, await texts('raw')],
    [undefined, 1, 'q1 done'],
  );
});

describe('saveChat', () => {
  /** A star marks changed content, a dash an empty id. Commas part saves. */
  const list = (words: string): UIMessage[] =>
    words
      .split(' ')
      .map((word) => ui(word.endsWith('-') ? '' : word.replace('*', ''), word.replace('-', '')));
  const cases = [
    ['keeps the turn of another tab', 'q1 a1 qA aA', 'q1 a1 qB', 'q1 a1 qA aA qB'],
    ['keeps the first turn of another tab', 'qA aA', 'qB aB', 'qA aA qB aB'],
    ['adds the answer of the later tab', 'qA aA,qB', 'qB aB', 'qA aA qB aB'],
    ['adds the answer of the earlier tab', 'qA qB aB', 'qA aA', 'qA aA qB aB'],
    ['keeps an answer that came between', 'qA,qB,qA aA-', 'qB aB', 'qA aA qB aB'],
    ['keeps an unseen turn for good', 'qA aA,qB,qB aB,qB aB qC', 'qC aC', 'qA aA qC aC'],
    [
      'stores an answer without an id once',
      'q1 a1-,q1 a1 q2 a2-',
      'q1 a1 q2 a2 q3',
      'q1 a1 q2 a2 q3',
    ],
    ['takes several answers without an id', 'q1 a1-,q1 a1-', 'q1 a1- q2 a2-', 'q1 a1 q2 a2'],
    ['regenerates an answer without an id', 'q1 a1- q2 a2-', 'q1 a3-', 'q1 a3'],
    ['takes a summary for old turns', 'q1 a1 q2 a2', 'summary q2 a2', 'summary q2 a2'],
    ['continues an answer before another turn', 'q1 a1 q2', 'q1 a1*', 'q1 a1* q2'],
    ['edits', 'q1 a1 q2 a2', 'q1* a3', 'q1* a3'],
    ['regenerates', 'q1 a1 q2 a2', 'q1 a3', 'q1 a3'],
    ['shortens a list whose page reshaped an answer', 'q1 a1 q2 a2', 'q1 a1* q2', 'q1 a1* q2'],
    ['shortens', 'q1 a1 q2 a2', 'q1', 'q1'],
    ['refuses to undo an edit', 'q1* a2', 'q1 a1 q2', null],
    ['drops old turns for an up-to-date list', 'q1 a1 q2 a2', 'q2 a2', 'q2 a2'],
    ['refuses to drop old turns for an older list', 'q1 a1 q2 a2 q3', 'q2 a2', null],
  ] as const;
  for (const [chatId, stored, given, expected] of cases) {
    test(chatId, async () => {
      for (const each of stored.split(',')) await store.saveChat({ chatId, messages: list(each) });
      const saving = store.saveChat({ chatId, messages: list(given) });
      await (expected === null ? assert.rejects(saving, { code: 'conflict' }) : saving);
      assert.equal(await texts(chatId), expected ?? stored);
    });
  }

  test('names the questions that it removes without knowing whether the page saw them', async (t) => {
    const { mock } = t.mock.method(console, 'warn', () => undefined);
    const save = (words: string, seen?: string[]) =>
      store.saveChat({ chatId: 'stale', messages: list(words), seen });
    await save('q1 a1 q2 a2 q3 a3');
    await save('q1 a1 q2 a2 q3 a4');
    await save('q1 a1 q2 a5', ['a2', 'q3', 'a4']);
    assert.equal(mock.callCount(), 0);
    await save('q1 a6');
    assert.match(
      String(mock.calls[0]?.arguments[0]),
      /questions \["q2"\] from "stale".*Pass "seen"/,
    );
    await save('q1 a6 q7 a7');
    await save('q7 a7 q8');
    assert.match(String(mock.calls[1]?.arguments[0]), /questions \["q1"\] from "stale"/);
  });

  test('removes from a loaded list only what was loaded', async () => {
    await store.saveChat({ chatId: 'loaded', messages: list('q1 a1 q2 a2') });
    const loaded = await store.loadChat('loaded');
    await client.context('loaded').append(ui('q3'));
    await store.saveChat({ chatId: 'loaded', messages: [...loaded.slice(0, 2), ui('q4')] });
    assert.equal(await texts('loaded'), 'q1 a1 q3 q4');
  });

  test('keeps votes that the list lacks, and takes the fields that it has', async () => {
    const [chatId, messages] = ['voted', list('q1 a1')];
    const chat = client.context(chatId);
    await store.saveChat({ chatId, messages });
    for (const id of ['q1', 'a1']) await chat.patchMessageMetadata(id, { vote: 'up', draft: true });
    const marked = { ...messages[1]!, metadata: { pinned: true, draft: undefined } };
    await store.saveChat({ chatId, messages: [messages[0]!, marked, ui('q2')] });
    assert.deepEqual(
      (await chat.getTail()).map(({ metadata, edited_at }) => [metadata, edited_at]),
      [{ vote: 'up', draft: true }, { vote: 'up', pinned: true }, {}].map((each) => [
        each,
        undefined,
      ]),
    );
  });

  test('keeps votes that changed since the list was loaded or saved', async () => {
    const chatId = 'revoted';
    const chat = client.context(chatId);
    await store.saveChat({ chatId, messages: list('q1 a1') });
    for (const id of ['q1', 'a1']) await chat.patchMessageMetadata(id, { vote: 'up' });
    const messages = await store.loadChat(chatId);
    const save = async () => {
      await store.saveChat({ chatId, messages });
      return (await chat.getTail()).map(({ metadata }) => metadata['vote']);
    };
    await chat.patchMessageMetadata('q1', { vote: null });
    await chat.patchMessageMetadata('a1', { vote: 'down' });
    assert.deepEqual(await save(), [undefined, 'down']);
    for (const vote of ['mine', 'up']) {
      Object.assign(messages[1]!.metadata as object, { vote });
      assert.deepEqual(await save(), [undefined, vote]);
    }
    await chat.patchMessageMetadata('a1', { vote: 'down' });
    assert.deepEqual(await save(), [undefined, 'down']);
  });

  test('keeps all of eight saves at once', async () => {
    await Promise.all(
      [...'12345678'].map((n) =>
        store.saveChat({ chatId: 'many', messages: list(`q a q${n} a${n}`) }),
      ),
    );
    assert.match(await texts('many'), /^q a( q(\d) a\2){8}$/);
  });

  test('leaves a chat that a model accepts after a call without a result', async () => {
    const call: UIMessage = {
      ...ui('a1'),
      parts: [{ type: 'tool-ask', toolCallId: 'c', state: 'input-available', input: {} }],
    };
    await store.saveChat({ chatId: 'call', messages: [ui('q1'), call] });
    const messages = [...(await store.loadChat('call')), ui('q2')];
    assert.equal(
      await streamText({
        model: scripted(says('a2')),
        messages: await convertToModelMessages(messages),
      }).text,
      'a2',
    );
    await store.saveChat({ chatId: 'call', messages });
    assert.deepEqual((await client.context('call').get('a1')).parts, call.parts);
  });
});
