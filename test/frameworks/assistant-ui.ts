/** The adapter under the real runtimes of assistant-ui, with a token for one prefix. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import {
  AssistantRuntimeProvider,
  useLocalRuntime,
  useRemoteThreadListRuntime,
  type AssistantRuntime,
  type ChatModelAdapter,
} from '@assistant-ui/react';
import { createClient } from '@fastpaca/client';
import { createThreadListAdapter } from '@fastpaca/client/assistant-ui';
import { Window } from 'happy-dom';
import { createElement, StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import { useRuntime } from './assistant-ui-sample.ts';

const browser = new Window();
Object.assign(globalThis, { window: browser, document: browser.document });
const client = createClient();
const baseUrl = String(process.env['FASTPACA_URL']);
const tokenFor = (prefix: string) =>
  client.createToken({ contexts: [`${prefix}*`], rights: ['read', 'write'] });

async function shows(read: () => unknown, expected: unknown): Promise<void> {
  for (let i = 0; i < 1000 && !isDeepStrictEqual(await read(), expected); i++) await sleep(20);
  assert.deepEqual(await read(), expected);
}

/** A page that has loaded its list. */
async function open(t: TestContext, useHook: () => AssistantRuntime) {
  let latest: AssistantRuntime | undefined;
  const Page = () => createElement(AssistantRuntimeProvider, { runtime: (latest = useHook()) });
  const root = createRoot(document.createElement('div'));
  t.after(() => root.unmount());
  root.render(createElement(StrictMode, null, createElement(Page)));
  await shows(() => latest?.threads.getState().isLoading, false);
  const { threads, thread } = latest ?? assert.fail();
  const texts = () =>
    thread
      .getState()
      .messages.map(({ content }) =>
        content.map((part) => ('text' in part ? part.text : '')).join(''),
      );
  const titles = (ids: readonly string[]) =>
    ids.map((id) => threads.getItemById(id).getState().title);
  const list = () =>
    [threads.getState().threadIds, threads.getState().archivedThreadIds].map(titles);
  const id = () => threads.mainItem.getState().remoteId ?? assert.fail();
  return { threads, thread, texts, list, id };
}

const countOf = (id: string) => async () => (await client.context(id).getTail()).length;

function localRuntime(prefix: string): () => AssistantRuntime {
  let answers = 0;
  const model: ChatModelAdapter = {
    run: async () => ({
      content: [
        {
          type: 'tool-call',
          toolCallId: `c${++answers}`,
          toolName: 'look',
          args: {},
          argsText: '{}',
          result: 1,
        },
        { type: 'text', text: `answer ${answers}` },
      ],
    }),
  };
  const adapter = createThreadListAdapter({ baseUrl, prefix, token: () => tokenFor(prefix) });
  return () => useRemoteThreadListRuntime({ adapter, runtimeHook: () => useLocalRuntime(model) });
}

async function checkBranches(t: TestContext, useHook: () => AssistantRuntime) {
  const page = await open(t, useHook);
  page.thread.append('question');
  await shows(page.texts, ['question', 'answer 1']);
  await shows(page.list, [['question'], []]);
  const id = page.id();
  await shows(countOf(id), 2);
  page.thread.getMessageByIndex(1).reload();
  await shows(countOf(id), 3);
  assert.equal((await client.context(id).find('answer')).length, 2);
  await client.context(id).append({ role: 'user', content: 'from the backend' });

  const next = await open(t, useHook);
  await next.threads.switchToThread(id);
  await shows(next.texts, ['question', 'answer 2', 'from the backend']);
  next.thread.getMessageByIndex(1).switchToBranch({ position: 'previous' });
  await shows(next.texts, ['question', 'answer 1']);
  next.thread.append('more');
  await shows(countOf(id), 6);

  const last = await open(t, useHook);
  await last.threads.switchToThread(id);
  await shows(last.texts, ['question', 'answer 1', 'more', 'answer 3']);
  await last.threads.switchToNewThread();
  await shows(last.texts, []);
  last.thread.append('other');
  await shows(last.list, [['other', 'question'], []]);
  await shows(countOf(last.id()), 2);
  assert.equal(await countOf(id)(), 6);
}

test('the local runtime finds its branches again', (t) => checkBranches(t, localRuntime('local/')));

test('the runtime of the AI SDK finds its branches again, with the documented code', (t) => {
  const network = globalThis.fetch;
  let answers = 0;
  t.mock.method(globalThis, 'fetch', async (url: string, request: RequestInit) => {
    if (url === '/api/token') return Response.json(await tokenFor('user-17/'));
    if (url !== '/api/chat') return network(url, request);
    const chunks = [
      { type: 'start' },
      { type: 'text-start', id: '1' },
      { type: 'text-delta', id: '1', delta: `answer ${++answers}` },
      { type: 'text-end', id: '1' },
      { type: 'finish' },
    ];
    return new Response(chunks.map((chunk) => `data: ${JSON.stringify(chunk)}\n\n`).join(''));
  });
  return checkBranches(t, useRuntime);
});

test('threads are renamed, archived, restored and erased, for their user alone', async (t) => {
  const useHook = localRuntime('list/');
  const page = await open(t, useHook);
  page.thread.append('question');
  await shows(page.list, [['question'], []]);
  const id = page.id();
  await shows(countOf(id), 2);
  await page.threads.mainItem.rename('<b>Trip</b>');
  await page.threads.mainItem.archive();
  const next = await open(t, useHook);
  await shows(next.list, [[], ['<b>Trip</b>']]);
  await next.threads.getItemById(id).unarchive();
  await shows((await open(t, useHook)).list, [['<b>Trip</b>'], []]);
  await shows((await open(t, localRuntime('stranger/'))).list, [[], []]);
  const stranger = createThreadListAdapter({
    baseUrl,
    prefix: 'list/',
    token: () => tokenFor('x/'),
  });
  await assert.rejects(stranger.list(), { code: 'forbidden' });
  await next.threads.getItemById(id).delete();
  await assert.rejects(client.context(id).getTail());
  await shows((await open(t, useHook)).list, [[], []]);
});

test('a new thread has the settings, and the name that title gives it', async () => {
  const token = () => tokenFor('own/');
  const options = { settings: { budget: 77, metadata: { a: 1 } }, title: () => 'Mine' };
  const adapter = createThreadListAdapter({ baseUrl, prefix: 'own/', token, ...options });
  const { remoteId } = await adapter.initialize('local');
  await adapter.generateTitle(remoteId, []);
  const info = { token_budget: 77, metadata: { a: 1, title: 'Mine' } };
  assert.partialDeepStrictEqual(await client.context(remoteId).info(), info);
});

test('messages return as they were, with large attachments, and close up after a deletion', async (t) => {
  const useHook = localRuntime('files/');
  const page = await open(t, useHook);
  const content = [
    { type: 'image', image: `data:image/png;base64,${'AAAA'.repeat(500_000)}` },
  ] as const;
  const photo = {
    id: 'p',
    type: 'image',
    name: 'a.png',
    status: { type: 'complete' },
    content: [...content],
  } as const;
  page.thread.append({
    role: 'user',
    content: [{ type: 'text', text: 'look' }],
    attachments: [photo as never],
  });
  await shows(page.list, [['look'], []]);
  await shows(countOf(page.id()), 2);
  page.thread.append('then');
  await shows(countOf(page.id()), 4);
  const next = await open(t, useHook);
  await next.threads.switchToThread(page.id());
  await shows(next.texts, page.texts());
  const plain = ({ thread }: typeof page) => JSON.parse(JSON.stringify(thread.getState().messages));
  assert.ok(isDeepStrictEqual(plain(next), plain(page)));
  await next.thread.deleteMessage(next.thread.getState().messages[2]?.id ?? '');
  await shows(countOf(page.id()), 3);
  const last = await open(t, useHook);
  await last.threads.switchToThread(page.id());
  await shows(last.texts, ['look', 'answer 1', 'answer 2']);
});
