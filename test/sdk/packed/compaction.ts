/** `compactWith`, while others write, compact and fail. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { createOpenAI } from '@ai-sdk/openai';
import type { Context, MessageInput, Summarise } from '../../../sdk/src/index.ts';
import { RESULT_LAYOUTS, toolStep } from '../../providers/result-layouts.ts';
import { textOf, user } from '../cases.ts';
import { startModel } from '../model.ts';
import { compile, documentedCode } from '../package.ts';
import { app, client, sdk, url } from '../setup.ts';

const SUMMARY = 'Summary of the conversation so far: ';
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
        await chat.append(user('q4'));
        return messages.map(textOf).join();
      }),
      true,
    );
    assert.deepEqual(await shown(chat), ['rules', `${SUMMARY}q1,a1,q2,a2`, 'q3', 'a3', 'q4']);
    await chat.compactWith((messages) => `${messages.length} messages`);
    assert.deepEqual(await shown(chat), ['rules', `${SUMMARY}3 messages`, 'q4']);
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
    const lossy: typeof fetch = async (to, init) => {
      const answer = await fetch(to, init);
      if (answer.ok && String(to).endsWith('/compact')) throw new TypeError('fetch failed');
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
      assert.deepEqual(summarise.mock.calls[0]?.arguments[0][0]?.parts, parts);
      assert.equal(warn.mock.callCount(), warnings);
    }
    await (await longChat('no files')).compactWith(() => 'short');
    assert.equal(warn.mock.callCount(), 1);
  });

  test('shortens long tool results of every layout to the budget, if asked', async () => {
    const long = `HEAD ${'word 🚲 '.repeat(9000)} TAIL`;
    const asked = 'Read these. '.repeat(1000);
    const steps = Object.entries(RESULT_LAYOUTS).flatMap(([name, layout]) =>
      toolStep(layout(name, long)),
    );
    for (const shorten of [true, undefined]) {
      const policy = { strategy: 'manual' } as const;
      const chat = client.context(`results ${shorten}`, { budget: 8000, policy });
      await chat.append([user(asked), ...(steps as MessageInput[]), user('Next.')]);
      let prompt = '';
      await chat.compactWith(
        (messages) => {
          prompt = JSON.stringify(messages.map(({ parts }) => parts));
          return 'short';
        },
        { shorten },
      );
      const results = shorten
        ? prompt.match(/HEAD.*?characters not shown.*?TAIL/g)
        : prompt.split(long).slice(1);
      assert.equal(results?.length, Object.keys(RESULT_LAYOUTS).length);
      assert.ok(prompt.includes(asked) && !prompt.includes('\\ud'));
      if (shorten) assert.ok(prompt.length < asked.length + 8000 * 4, `${prompt.length}`);
    }
  });

  test('a shortened window keeps its token counts, and both ends of many results', async () => {
    const policy = { strategy: 'manual' } as const;
    const chat = client.context('many results', { budget: 500, policy });
    const layout = RESULT_LAYOUTS['responses'] ?? assert.fail();
    const long = `HEAD ${'word '.repeat(2000)}TAIL`;
    const steps = Array.from({ length: 40 }, (_, i) => toolStep(layout(`t${i}`, long))).flat();
    await chat.append([user('Read these.'), ...(steps as MessageInput[])]);
    const read = (shorten: boolean) => chat.window({ full: true, shorten });
    const [whole, short] = [await read(false), await read(true)];
    const counts = ({ messages }: typeof whole) => messages.map(({ token_count }) => token_count);
    assert.deepEqual(counts(short), counts(whole));
    const results = JSON.stringify(short).match(/HEAD (word ){30}.*?not shown.*?( word){30} TAIL/g);
    assert.equal(results?.length, 40);
    assert.deepEqual(await read(false), whole);
    await assert.rejects(chat.window({ for: 'openai', shorten: true }), { path: 'shorten' });
  });

  test('runs the code of docs/summaries.md', async (t) => {
    await compile(app, 'summaries', documentedCode('docs/summaries.md').join(''), [
      '--skipLibCheck',
    ]);
    const { compact } = await import(join(app, 'summaries.mjs'));
    const { server, baseUrl } = await startModel();
    t.after(() => void server.close());
    const chat = await longChat('documented', ['My name is Ada', 'a1', 'q2', 'a2']);
    await chat.replace(3, { role: 'assistant', parts: FILES });
    const sent = t.mock.fn(fetch);
    await compact(
      chat,
      createOpenAI({ baseURL: baseUrl, apiKey: 'none', fetch: sent }).chat('fake'),
    );
    assert.equal(sent.mock.callCount(), 1);
    assert.ok(String(sent.mock.calls[0]?.arguments[1]?.body).length < SMALL.length);
    assert.deepEqual(await shown(chat), ['rules', `${SUMMARY}Hello Ada!`, 'q2', 'a2']);
  });
});
