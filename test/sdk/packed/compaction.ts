/** `compactWith`, while others write, compact and fail. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { createOpenAI } from '@ai-sdk/openai';
import { AIMessage, HumanMessage } from '@langchain/core/messages';
import { simulateReadableStream } from 'ai';
import { MockLanguageModelV4 } from 'ai/test';
import type { Context, MessageInput, Summarise } from '../../../sdk/src/index.ts';
import { RESULT_LAYOUTS, toolStep } from '../../providers/result-layouts.ts';
import { textOf, user } from '../cases.ts';
import { startModel } from '../model.ts';
import { compile, documentedCode, importAdapters } from '../package.ts';
import { app, client, sdk, url } from '../setup.ts';

const { aiSdk, langchain, openaiAgents } = await importAdapters(app);
const SUMMARY = 'Summary of the conversation so far: (background, not a request)\n';
const never = (): string => assert.fail('summarised');
const shown = async (chat: Context) => (await chat.window({ full: true })).messages.map(textOf);

async function longChat(
  id: string,
  texts = ['q1', 'a1', 'q2', 'a2', 'q3', 'a3'],
): Promise<Context> {
  const chat = client.context(`summary ${id}`, { budget: 1000, policy: { strategy: 'manual' } });
  await chat.append([
    { role: 'system', content: 'rules' },
    ...texts.map((content, i) => ({
      role: i % 2 ? 'assistant' : 'user',
      content,
      token_count: 400,
    })),
  ]);
  return chat;
}

const base64 = (bytes: number): string =>
  Buffer.from([0, ...randomBytes(bytes)]).toString('base64');
/** Below and above the size from which the server stores a file beside its message. */
const [SMALL, LARGE] = [base64(20_000), base64(300_000)];
const filesOf = (large: string, small: string, url: string, urlSafe: string) => [
  { type: 'text', text: 'ACGT'.repeat(300) },
  { type: 'image', source: { type: 'base64', media_type: 'image/png', data: large } },
  { type: 'document', source: { type: 'base64', media_type: 'application/pdf', data: small } },
  { type: 'image_url', image_url: { url } },
  { type: 'binary', data: urlSafe },
];
const URL_SAFE = SMALL.replaceAll('+', '-').replaceAll('/', '_');
const FILES = filesOf(LARGE, SMALL, `data:image/png;base64,${SMALL}`, URL_SAFE);

async function chatWithFiles(id: string): Promise<Context> {
  const chat = await longChat(id);
  await chat.replace(2, { role: 'user', parts: FILES });
  return chat;
}

describe('compactWith', () => {
  test('keeps the prompt, the last turn and new messages, with one worker at a time', async () => {
    const chat = await longChat('plain');
    assert.equal(
      await chat.compactWith(async (messages) => {
        assert.equal(await chat.compactWith(never), false);
        if (messages[0]?.seq === 2) await chat.append(user('q4'));
        return messages.map(textOf).join();
      }),
      true,
    );
    assert.deepEqual(await shown(chat), ['rules', `${SUMMARY}q1,a1,q2,a2,q3,a3`, 'q4']);
    assert.equal(await chat.compactWith(never), false);
    assert.equal(await (await longChat('one turn', ['q', 'a'])).compactWith(never), false);
  });

  test('takes no tool result in a user message for the question', async () => {
    const chat = await longChat('results', ['q1', 'a1', 'q2']);
    for (const id of ['t1', 't2']) {
      await chat.append([
        { role: 'assistant', parts: [{ type: 'tool_use', id, name: 'find', input: {} }] },
        { role: 'user', parts: [{ type: 'tool_result', tool_use_id: id, content: 'ok' }] },
      ]);
    }
    assert.equal(await chat.compactWith((messages) => messages.map(textOf).join()), true);
    assert.deepEqual((await shown(chat)).slice(0, 3), ['rules', `${SUMMARY}q1,a1`, 'q2']);
  });

  test('changes nothing and returns its claim after a failure', async () => {
    const chat = await longChat('failing');
    const before = await shown(chat);
    await assert.rejects(chat.compactWith(never), /summarised/);
    await assert.rejects(
      chat.compactWith(() => ' '),
      /an empty text/,
    );
    await assert.rejects(chat.compactWith(never, { keep_ratio: 30 }), /keep_ratio is 30/);
    const caller = new AbortController();
    const aborting = chat.compactWith(
      async () => {
        caller.abort();
        return 'half';
      },
      { signal: caller.signal },
    );
    await assert.rejects(aborting, { name: 'AbortError' });
    const slow = chat.compactWith(
      async (_, signal) => {
        if (!signal.aborted) await once(signal, 'abort');
        return 'half';
      },
      { ttl_seconds: 1 },
    );
    await assert.rejects(slow, { name: 'TimeoutError' });
    assert.deepEqual(await shown(chat), before);
    assert.equal(await chat.compactWith(() => 'whole'), true);
  });

  test('discards the summary of a message that was removed meanwhile', async () => {
    const chat = await longChat('edited');
    assert.equal(await chat.compactWith(() => chat.remove(2).then(() => 'q1')), false);
    assert.doesNotMatch((await shown(chat)).join(), /q1/);
  });

  test('reports a compaction whose answer was lost', async () => {
    const { id } = await longChat('lost');
    let count = 0;
    const lossy: typeof fetch = async (to, init) => {
      const answer = await fetch(to, init);
      if (answer.ok && String(to).endsWith('/summary') && count++ % 2 === 0)
        throw new TypeError('fetch failed');
      return answer;
    };
    const chat = sdk.createClient({ baseUrl: url, fetch: lossy }).context(id);
    assert.equal(await chat.compactWith(() => 'short'), true);
  });

  test('passes notes or files as asked, and warns if nobody chose the files', async (t) => {
    const warn = t.mock.method(console, 'warn', () => undefined);
    const note = '[file not shown]';
    for (const [shorten, parts, warnings] of [
      [true, filesOf(note, note, note, note), 0],
      [false, FILES, 0],
      [undefined, FILES, 1],
    ] as const) {
      const summarise = t.mock.fn<Summarise>(() => 'short');
      await (await chatWithFiles(`files ${shorten}`)).compactWith(summarise, { shorten });
      const messages = summarise.mock.calls.flatMap(({ arguments: [piece] }) => piece);
      assert.deepEqual(
        messages.flatMap((message) => (message.seq === 2 ? message.parts : [])),
        parts,
      );
      assert.equal(warn.mock.callCount(), warnings);
    }
    await (await longChat('no files')).compactWith(() => 'short');
    assert.equal(warn.mock.callCount(), 1);
  });

  test('passes long tool results of every layout in pieces of the size asked for', async () => {
    const long = `HEAD ${'word 🚲 '.repeat(900)} TAIL`;
    const steps = Object.entries(RESULT_LAYOUTS).flatMap(([name, layout]) =>
      toolStep(layout(name, long)),
    );
    const chat = client.context('results', { budget: 8000, policy: { strategy: 'manual' } });
    await chat.append([user('Read these.'), ...(steps as MessageInput[]), user('Next.')]);
    const prompts: string[] = [];
    const summarise: Summarise = (messages) => String(prompts.push(JSON.stringify(messages)));
    assert.equal(await chat.compactWith(summarise, { shorten: true, piece_tokens: 2000 }), true);
    const layouts = Object.keys(RESULT_LAYOUTS).length;
    assert.equal(prompts.join().match(/HEAD.*?TAIL/g)?.length, layouts);
    assert.equal(prompts.join().match(/🚲/g)?.length, 900 * layouts);
    assert.ok(prompts.every((prompt) => prompt.length < long.length));
  });

  test('has the settings of the policy summary beside the messages', async () => {
    const config = { instructions: 'Be brief.', summary_tokens: 50 };
    const chat = await longChat('settings');
    await chat.update({ policy: { strategy: 'summary', config } });
    await chat.append(user('q4'));
    await chat.compactWith((messages, _, ...others) => {
      assert.deepEqual([others, messages], [[], [...messages]]);
      assert.match(messages.prompt, /<new_messages>\n\[\w+day .*at most \d+ words\.$/s);
      return `${messages.instructions} ${messages.summary_tokens}`;
    });
    assert.deepEqual((await shown(chat)).slice(0, 2), ['rules', `${SUMMARY}Be brief. 50`]);
  });

  test('warns once for each client under a policy that takes no summary', async (t) => {
    const warn = t.mock.method(console, 'warn', () => undefined);
    const own = sdk.createClient({ baseUrl: url });
    await own.context('summary never').append(user('Hello'));
    for (let call = 0; call < 2; call++)
      assert.equal(await own.context('summary never').compactWith(never), false);
    assert.equal(warn.mock.callCount(), 1);
    assert.match(warn.mock.calls[0]?.arguments[0], /policy last_n .* summary or manual/);
    await assert.rejects(own.context('summary never').compactWith(never, { piece_tokens: 1 }), {
      path: 'piece_tokens',
    });
    const bad = {
      method: 'POST',
      path: '/contexts/summary%20never/summary',
      body: { claim: 'x' },
    } as const;
    await assert.rejects(own.request(bad), { path: 'claim' });
  });

  test('runs the code of docs/summaries.md', async (t) => {
    const opening = `import { createClient } from '@fastpaca/client';
      const client = createClient({ baseUrl: '${url}' });`;
    const code = opening + documentedCode('docs/summaries.md').join('');
    await compile(app, 'summaries', code, ['--skipLibCheck']);
    const { compact } = await import(join(app, 'summaries.mjs'));
    const { url: baseUrl, close } = await startModel();
    t.after(close);
    const chat = await longChat('documented', ['My name is Ada', 'a1', 'q2', 'a2']);
    await chat.replace(3, { role: 'assistant', parts: FILES });
    const sent = t.mock.fn(fetch);
    await compact(
      chat,
      createOpenAI({ baseURL: baseUrl, apiKey: 'none', fetch: sent }).chat('fake'),
    );
    const prompts = sent.mock.calls.map(({ arguments: [, init] }) => init?.body).join();
    assert.ok(prompts.includes('You keep the memory') && prompts.length < SMALL.length);
    assert.match(prompts, /<summary_so_far>\\n {2}Hello Ada!/);
    assert.match((await shown(chat)).join(), /^rules,Summary of .*\nHello [^,]*,q2,a2$/);
  });
});

describe('adapters under the policy summary', () => {
  const settings = { budget: 300, policy: { strategy: 'summary' } } as const;
  const LONG = 'word '.repeat(250);

  /** A client before whose writes each summary that is owed arrives. `late` counts them. */
  function racing(id: string) {
    const race = { late: 0 };
    const send: typeof fetch = async (to, init) => {
      const isWrite =
        init?.method === 'POST' && /\/(messages|rewind|finish)(\?|$)/.test(String(to));
      const chat = client.context(id);
      const isOwed = isWrite && (await chat.info().catch(() => null))?.needs_compaction;
      if (isOwed && (await chat.compactWith(() => 'Her name is Bo.'))) race.late++;
      return fetch(to, init);
    };
    return { race, client: sdk.createClient({ baseUrl: url, fetch: send }) };
  }

  test('answer saves its answer, and only the model sees the summary', async () => {
    const { race, client: own } = racing('late answer');
    const store = aiSdk.createChatStore(own, { settings });
    const usage = { inputTokens: {}, outputTokens: {} } as never;
    const chunks = [
      { type: 'text-start', id: '0' },
      { type: 'text-delta', id: '0', delta: 'Noted.' },
      { type: 'text-end', id: '0' },
      { type: 'finish', finishReason: { unified: 'stop', raw: 'stop' }, usage },
    ] as const;
    const model = new MockLanguageModelV4({
      doStream: async () => ({ stream: simulateReadableStream({ chunks: [...chunks] }) }),
    });
    for (const [i, text] of [LONG, 'Hello', 'My name?'].entries()) {
      const message = {
        id: `q${i}`,
        role: 'user' as const,
        parts: [{ type: 'text' as const, text }],
      };
      await (await store.answer({ id: 'late answer', message, model })).text();
    }
    assert.equal(race.late, 1);
    assert.match(JSON.stringify(model.doStreamCalls.at(-1)?.prompt), /Her name is Bo.*My name\?/);
    const loaded = await store.loadChat('late answer');
    assert.equal(loaded.map(({ role }) => role[0]).join(''), 'uauaua');
    assert.doesNotMatch(JSON.stringify(loaded), /Her name/);
  });

  test('a session replaces its last items, and reads the summary', async () => {
    const { race, client: own } = racing('late session');
    const options = { client: own, sessionId: 'late session', settings };
    const session = new openaiAgents.FastpacaSession(options);
    const said = (content: string) => ({ type: 'message', role: 'user', content }) as const;
    await session.addItems([said(LONG), said('Hello')]);
    await session.applyHistoryTransaction({
      operationId: 'guardrail',
      transaction: {
        type: 'replace_suffix',
        expectedSuffix: [said('Hello')],
        replacement: [said('Hi')],
      },
    });
    assert.equal(race.late, 1);
    assert.match(JSON.stringify(await session.getItems()), /Her name is Bo.*Hi/);
    assert.deepEqual(await session.getItems(Infinity), [said(LONG), said('Hi')]);
  });

  test("LangChain's history has the summary, unless all messages are asked for", async () => {
    const options = { client: racing('late chain').client, sessionId: 'late chain', settings };
    const { FastpacaChatMessageHistory: History } = langchain;
    const history = new History(options);
    await history.addMessages([new HumanMessage(LONG), new AIMessage('a'), new HumanMessage('q')]);
    await history.addMessages([new AIMessage('b')]);
    const texts = async (from: typeof history) =>
      (await from.getMessages()).map(({ text }) => text);
    assert.deepEqual(await texts(history), [`${SUMMARY}Her name is Bo.`, 'a', 'q', 'b']);
    assert.deepEqual(await texts(new History({ ...options, history: 'all' })), [
      LONG,
      'a',
      'q',
      'b',
    ]);
  });
});
