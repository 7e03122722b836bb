/** The hooks of the packed client in React's StrictMode, against a node. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, describe, test, type TestContext } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { simulateReadableStream } from 'ai';
import { MockLanguageModelV4 } from 'ai/test';
import { Window } from 'happy-dom';
import { createElement, StrictMode, type FunctionComponent, type ReactNode } from 'react';
import { createRoot } from 'react-dom/client';
import { renderToString } from 'react-dom/server';
import type * as ChatHook from '../../sdk/src/ai-sdk-react.ts';
import type * as ChatStore from '../../sdk/src/ai-sdk.ts';
import type * as Hooks from '../../sdk/src/react.ts';
import { until } from '../support/processes.ts';
import { compile, documentedCode } from './package.ts';
import { app, client, cluster, url } from './setup.ts';

const packed = (name: string) => import(join(app, `node_modules/@fastpaca/client/dist/${name}.js`));
const { createBrowserClient, createLiveStore, useConversation }: typeof Hooks =
  await packed('react');
const { useStoredChat }: typeof ChatHook = await packed('ai-sdk-react');
const { createChatStore }: typeof ChatStore = await packed('ai-sdk');
const { document } = Object.assign(globalThis, { window: new Window() }).window;
after(() => cluster.stop());

const token = (id: string) => client.context(id).token();
const said = (content: string) => ({ role: 'user', content });
const textsOf = (messages: readonly { parts: readonly object[] }[]): string[] =>
  messages.map(({ parts }) => parts.map((part) => ('text' in part ? part.text : '')).join(''));

function shows(read: () => unknown, expected: unknown): Promise<void> {
  const state = async () => JSON.stringify(read());
  return until(JSON.stringify(expected), () => isDeepStrictEqual(read(), expected), 20_000, state);
}

function mount(t: TestContext, Page: FunctionComponent<{ id: string }>, id: string) {
  const element = document.createElement('div');
  const root = createRoot(element as never);
  const open = (next: string): void =>
    root.render(createElement(StrictMode, null, createElement(Page, { id: next })));
  t.after(() => root.unmount());
  open(id);
  return { element, open };
}

/** `renders` has the id and the hook's result of every render. */
async function mountHook<T>(t: TestContext, useHook: (id: string) => T, id: string) {
  const renders: [string, T][] = [];
  const Page = (props: { id: string }): ReactNode =>
    void renders.push([props.id, useHook(props.id)]);
  const { open } = mount(t, Page, id);
  await until('a render', () => renders.length > 0);
  return { open, renders, now: () => (renders.at(-1) ?? assert.fail())[1] };
}

async function watch(t: TestContext, store: Hooks.LiveStore, id: string) {
  const page = await mountHook(t, (each) => useConversation(store, each), id);
  const view = () => {
    const { status, messages, drafts } = page.now();
    return [status, ...textsOf(messages), ...drafts.map(({ text }) => `${text}…`)];
  };
  return { ...page, shows: (...expected: string[]) => shows(view, expected) };
}

describe('useConversation', { concurrency: true }, () => {
  test('follows a conversation from before its creation to its erasure', async (t) => {
    const chat = client.context('life/1 ü');
    const page = await watch(t, createLiveStore({ baseUrl: url, token }), chat.id);
    await page.shows('missing');
    await chat.append(['a', 'b', 'c'].map(said));
    await page.shows('live', 'a', 'b', 'c');
    const [first] = page.now().messages;
    await chat.replace(2, said('B'));
    await chat.remove(3);
    await page.shows('live', 'a', 'B');
    await chat.rewind(1, [said('d')]);
    const draft = await chat.draft().open();
    await draft.add('e', { type: 'text-delta', delta: 'f' });
    await page.shows('live', 'a', 'd', 'ef…');
    await draft.finish(said('efg'));
    await page.shows('live', 'a', 'd', 'efg');
    assert.equal(page.now().messages[0], first);
    await client.deleteContext(chat.id, { purge: true, keep_id: true });
    await page.shows('live');
    await chat.append(said('h'));
    await client.deleteContext(chat.id);
    await page.shows('deleted', 'h');
    await client.deleteContext(chat.id, { purge: true });
    await page.shows('missing');
  });

  test('reads everything again after a reset', async (t) => {
    const chat = client.context('reset');
    await chat.append(said('a'));
    // The node takes the page for one that is ahead of it, as after a restore.
    let isAhead = true;
    const { WebSocket: Socket } = globalThis;
    t.after(() => void (globalThis.WebSocket = Socket));
    globalThis.WebSocket = class extends Socket {
      constructor(target: string) {
        const isChanged = isAhead && target.includes('/reset/');
        super(isChanged ? target.replace(/cursor=\d+/, 'cursor=99') : target);
        if (isChanged) isAhead = false;
      }
    } as typeof Socket;
    const page = await watch(t, createLiveStore({ baseUrl: url, token }), chat.id);
    const copies = () => new Set(page.renders.flatMap(([, { messages }]) => messages));
    await chat.append(said('b'));
    await page.shows('live', 'a', 'b');
    await until('a new copy', () => [...copies()].filter(({ seq }) => seq === 1).length === 2);
  });

  test('reads a long conversation page by page, with its files', async (t) => {
    const chat = client.context('long');
    await chat.append([...'123456'].map(said));
    await chat.remove(4);
    const page = await watch(t, createLiveStore({ baseUrl: url, token, pageSize: 2 }), chat.id);
    await page.shows('live', '5', '6');
    await chat.replace(1, said('one'));
    await chat.rewind(3);
    await until('earlier messages', () => textsOf(page.now().messages).at(-1) === '3');
    page.now().loadOlder();
    await page.shows('live', 'one', '2', '3');
    assert.equal(page.now().hasOlder, false);
    const file = { type: 'file', url: `data:image/png;base64,${'AAAA'.repeat(30_000)}` };
    await chat.append({ role: 'user', parts: [file] });
    await until('the file', () => page.now().messages[3]?.parts[0]?.['url'] === file.url);
  });

  test('begins with the newest 100 messages', async (t) => {
    const texts = Array.from({ length: 101 }, (_, i) => `${i}`);
    await client.context('hundred').append(texts.map(said));
    const page = await watch(t, createLiveStore({ baseUrl: url, token }), 'hundred');
    await page.shows('live', ...texts.slice(1));
    assert.equal(page.now().hasOlder, true);
  });

  test('shares a conversation among hooks, and never shows it under another id', async (t) => {
    for (const id of ['left', 'right']) await client.context(id).append(said(id));
    const asked: string[] = [];
    const store = createLiveStore({
      baseUrl: url,
      token: (id) => {
        asked.push(id);
        return token(id);
      },
    });
    const [one, two] = await Promise.all([watch(t, store, 'left'), watch(t, store, 'left')]);
    await one.shows('live', 'left');
    one.open('right');
    await one.shows('live', 'right');
    await client.context('left').append(said('more'));
    await two.shows('live', 'left', 'more');
    assert.deepEqual(asked, ['left', 'right']);
    for (const [id, { messages }] of one.renders) assert.equal(textsOf(messages)[0] ?? id, id);
    two.open('right');
    await until('the end of the connection', () => store.get('left') === undefined);
  });

  test('misses and repeats nothing when its token ends', async (t) => {
    const chat = client.context('renewed');
    await chat.append(said('a'));
    const [kept, dropped] = [await chat.draft().open(), await chat.draft().open()];
    await kept.add('x');
    await dropped.add('gone');
    let calls = 0;
    const renew = async () => {
      if (++calls === 1) return chat.token({ ttl_seconds: 2 });
      if (calls === 2) throw new Error('The backend is down.');
      await Promise.all([chat.append(said('b')), kept.add('y'), dropped.delete()]);
      return chat.token();
    };
    const page = await watch(t, createLiveStore({ baseUrl: url, token: renew }), chat.id);
    await page.shows('live', 'a', 'b', 'xy…');
    await kept.add('z');
    await page.shows('live', 'a', 'b', 'xyz…');
    assert.ok(page.renders.some(([, { error }]) => error?.message === 'The backend is down.'));
    await kept.delete();
  });

  test('reports a refusal, and reconnects on retry()', async (t) => {
    await client.context('guarded').append(said('a'));
    let opens = 'another';
    const store = createLiveStore({ baseUrl: url, token: () => token(opens) });
    const page = await watch(t, store, 'guarded');
    await page.shows('failed');
    assert.equal(Reflect.get(page.now().error ?? {}, 'code'), 'forbidden');
    opens = 'guarded';
    page.now().retry();
    await page.shows('live', 'a');
  });

  test('renders on a server without a call', () => {
    const store = createLiveStore({ baseUrl: url, token: () => assert.fail() });
    const Page = () => `${useConversation(store, 'a').status} ${useStoredChat(store, 'a').isReady}`;
    assert.equal(renderToString(createElement(Page)), 'loading false');
    assert.equal(store.get('a'), undefined);
  });
});

test("a page's client keeps its token, replaces a refused one, and takes no key", async () => {
  const good = (await token('a')).token;
  const tokens = [`${good.slice(0, -8)}AAAAAAAA`, good];
  const page = createBrowserClient({ baseUrl: url, token: () => tokens.shift() ?? assert.fail() });
  await Promise.all([page.access(), page.access()]);
  await page.access();
  await assert.rejects(
    createBrowserClient({ baseUrl: url, token: () => 'key' }).access(),
    /never a key/,
  );
});

describe('useStoredChat', () => {
  const chats = createChatStore(client);
  const chunks = [
    { type: 'text-start', id: '1' },
    { type: 'text-delta', id: '1', delta: 'Hi' },
    { type: 'text-end', id: '1' },
    {
      type: 'finish',
      finishReason: { unified: 'stop' },
      usage: { inputTokens: {}, outputTokens: {} },
    },
  ] as never[];
  const model = new MockLanguageModelV4({
    doStream: async () => ({ stream: simulateReadableStream({ chunks }) }),
  });
  const network = globalThis.fetch;
  /** The application's routes. */
  const backend: typeof fetch = async (target, request) => {
    const { pathname, searchParams } = new URL(String(target), url);
    if (!pathname.startsWith('/api/')) return network(target, request);
    if (pathname === '/api/token') return Response.json(await token(searchParams.get('id') ?? ''));
    if (request?.method !== 'POST')
      return chats.resume(decodeURIComponent(pathname.split('/')[3] ?? ''));
    const { id, messages, trigger, messageId, seen } = JSON.parse(String(request.body));
    return chats.answer({ id, messages, trigger, messageId, seen, model });
  };
  const openTab = async (t: TestContext, id: string, options: ChatHook.StoredChatOptions = {}) => {
    const store = createLiveStore({ baseUrl: url, token });
    const tab = await mountHook(
      t,
      (each) => useStoredChat(store, each, { fetch: backend, ...options }),
      id,
    );
    const view = () => tab.now().isReady && textsOf(tab.now().messages);
    return { ...tab, shows: (...expected: string[]) => shows(view, expected) };
  };

  test('resends a lost question, hands back a refused one, and keeps two tabs in step', async (t) => {
    const failures = [503];
    const refused: unknown[] = [];
    const one = await openTab(t, 'tabs/1', {
      fetch: async (target, request) => {
        const status = request?.method === 'POST' ? failures.shift() : undefined;
        return status === undefined ? backend(target, request) : new Response('No.', { status });
      },
      onRefused: ({ message }, question) =>
        refused.push(message, textsOf([question ?? assert.fail()])),
    });
    const onFinish = t.mock.fn();
    const two = await openTab(t, 'tabs/1', { onFinish });
    await one.shows();
    await one.now().sendMessage({ text: 'first' });
    await Promise.all([one.shows('first', 'Hi'), two.shows('first', 'Hi')]);
    await two.now().sendMessage({ text: 'edited', messageId: two.now().messages[0]?.id ?? '' });
    await Promise.all([
      one.shows('edited', 'Hi'),
      until('onFinish', () => onFinish.mock.callCount() > 0),
    ]);
    failures.push(409);
    await one.now().sendMessage({ text: 'late' });
    await one.shows('edited', 'Hi');
    assert.deepEqual(refused, ['No.', ['late']]);
    one.open('tabs/2');
    await one.shows();
  });

  test('stops the answer at the routes of api', async (t) => {
    const send = t.mock.fn<typeof fetch>(async () => new Response());
    await (await openTab(t, 'a/b', { api: '/my', fetch: send })).now().stop();
    const calls = send.mock.calls.map((call) => call.arguments);
    assert.deepEqual(calls, [['/my/a%2Fb/stop', { method: 'POST' }]]);
  });

  /** A tab whose questions wait in `held` for a response. Its stops reach the chat store. */
  async function openHeldTab(t: TestContext, id: string) {
    const held: ((response: Promise<Response>) => void)[] = [];
    const bodies: string[] = [];
    const stop = t.mock.fn(() => chats.stop(id));
    const tab = await openTab(t, id, {
      async fetch(target, request) {
        if (String(target).endsWith('/stop')) return stop().then(() => new Response());
        if (request?.method !== 'POST') return backend(target, request);
        bodies.push(String(request.body));
        return new Promise((resolve) => held.push(resolve));
      },
    });
    await tab.shows();
    const model = new MockLanguageModelV4({
      doStream: async () => ({ stream: new ReadableStream() }),
    });
    return {
      ...tab,
      stops: () => stop.mock.callCount(),
      async ask(text: string): Promise<void> {
        const count = held.length;
        void tab.now().sendMessage({ text });
        await until('the question', () => held.length > count);
      },
      /** Begins an answer that only a stop ends. */
      async answer(index: number): Promise<void> {
        const { messages } = JSON.parse(bodies[index] ?? '');
        const response = chats.answer({ id, messages, model, abortSignal: t.signal });
        held[index]?.(response);
        await response;
      },
      refuse: (index: number) =>
        held[index]?.(Promise.resolve(new Response('No.', { status: 409 }))),
      /** Resolves once the first stop has been answered. `ended` waits for all of `stop`. */
      async stop(): Promise<{ ended: Promise<void> }> {
        const ended = tab.now().stop();
        await stop.mock.calls.at(-1)?.result;
        return { ended };
      },
    };
  }

  test('stops an answer that had not begun when the user stopped it', async (t) => {
    const tab = await openHeldTab(t, 'early');
    await tab.ask('oops');
    const { ended } = await tab.stop();
    await tab.answer(0);
    await ended;
    await tab.shows('oops');
    assert.deepEqual([tab.stops(), tab.now().error], [2, undefined]);
  });

  test('repeats no stop that would end the answer to a later question', async (t) => {
    const tab = await openHeldTab(t, 'later');
    await tab.ask('oops');
    const first = await tab.stop();
    await tab.ask('better');
    await tab.answer(0);
    await first.ended;
    assert.equal(tab.stops(), 1);
    const second = await tab.stop();
    await tab.answer(1);
    await second.ended;
    assert.equal(tab.stops(), 3);
  });

  test('repeats no stop after a refused question', async (t) => {
    const tab = await openHeldTab(t, 'refused');
    await tab.ask('oops');
    const { ended } = await tab.stop();
    tab.refuse(0);
    await ended;
    assert.equal(tab.stops(), 1);
  });

  test('keeps a tool result that it has not sent, and reads other layouts', async (t) => {
    const chat = client.context('tools');
    const call = { type: 'tool-ask', toolCallId: 'c', state: 'input-available', input: {} };
    await chat.append({ role: 'user', parts: [{ type: 'input_text', text: 'a' }] });
    await chat.append({ id: 'answer', role: 'assistant', parts: [call] });
    const tab = await openTab(t, chat.id);
    await tab.shows('a', '');
    await tab.now().addToolOutput({ tool: 'ask', toolCallId: 'c', output: 'yes' });
    await chat.replace(1, said('b'));
    await tab.shows('b', '');
    assert.equal(Reflect.get(tab.now().messages[1]?.parts[0] ?? {}, 'output'), 'yes');
  });

  test('runs the components of docs/frameworks/react.md, which have no type error', async (t) => {
    const blocks = documentedCode('docs/frameworks/react.md', 'tsx');
    const code = blocks.join('').replace('http://localhost:4000', url);
    await compile(app, 'page', code, ['--skipLibCheck', '--jsx', 'react-jsx'], 'tsx');
    t.mock.method(globalThis, 'fetch', backend);
    const { Transcript, Chat } = await import(join(app, 'page.js'));
    const [transcript, chat] = [mount(t, Transcript, 'readme'), mount(t, Chat, 'readme')];
    await shows(() => chat.element.querySelector('button')?.disabled, false);
    chat.element.querySelector('button')?.click();
    const texts = () => [transcript.element.textContent, chat.element.textContent];
    await shows(texts, ['HelloHi', 'HelloHiGreet']);
  });
});
