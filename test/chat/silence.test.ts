/** Connections that go silent without an error, on a stopped clock. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Chat } from '@ai-sdk/react';
import { DefaultChatTransport } from 'ai';
import { respond } from '../../sdk/src/adapters/ai-sdk/response.ts';
import { ChatTab } from '../../sdk/src/adapters/ai-sdk/tab.ts';
import { framesOf } from '../../sdk/src/adapters/browser/socket.ts';
import { createClient } from '../../sdk/src/index.ts';
import { NEVER } from './scripted-model.ts';

/** The result lets seconds pass. */
function clockOf(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
  return async (seconds: number) => {
    for (let i = 0; i < seconds; i++) t.mock.timers.tick(await setImmediate(1000));
    await setImmediate();
  };
}

/** A response that sends `text`, and then nothing. */
function silentAfter(text: string, signal?: AbortSignal | null): Response {
  const start = (body: ReadableStreamDefaultController) => {
    body.enqueue(Buffer.from(text));
    signal?.addEventListener('abort', () => body.error(signal.reason));
  };
  const headers = { 'content-type': 'text/event-stream' };
  return new Response(new ReadableStream({ start }), { headers });
}

function openPage(t: TestContext, fetch: () => Promise<unknown>, options = {}) {
  const conversation = { drafts: [{}], messages: [{ role: 'user', seq: 1 }], retry: t.mock.fn() };
  const host = { fetch, conversation };
  const tab = new ChatTab(
    'key',
    () => host as never,
    () => undefined,
  );
  const chat = new Chat({ ...options, transport: new DefaultChatTransport({ fetch: tab.fetch }) });
  const saveAnswer = (drafts: object[] = []) =>
    (host.conversation = {
      ...conversation,
      drafts,
      messages: [{ role: 'assistant', seq: 2 }],
    });
  const state = () => [chat.status, conversation.retry.mock.callCount()];
  return { chat, saveAnswer, state };
}

const START = 'data: {"type":"text-start","id":"t"}\n\n';
const REQUESTS: Record<string, (chat: ReturnType<typeof openPage>['chat']) => unknown> = {
  question: (chat) => chat.sendMessage({ text: 'Hi' }),
  resumption: (chat) => chat.resumeStream(),
};

for (const [name, request] of Object.entries(REQUESTS)) {
  test(`the response to a ${name} is left 10 s after its last heartbeat`, async (t) => {
    const pass = clockOf(t);
    const page = openPage(t, async () => silentAfter(`: ping\n\n${START}`));
    request(page.chat);
    await pass(9);
    assert.deepEqual(page.state(), ['streaming', 0]);
    await pass(2);
    assert.deepEqual(page.state(), ['ready', 1]);
  });

  test(`a ${name} without headers fails after 25 s`, async (t) => {
    const pass = clockOf(t);
    const page = openPage(t, () => NEVER);
    request(page.chat);
    await pass(24);
    assert.equal(page.chat.error, undefined);
    await pass(3);
    assert.deepEqual(page.state(), ['error', 1]);
  });

  test(`a ${name} without heartbeats is left only when the store has its answer`, async (t) => {
    const pass = clockOf(t);
    const page = openPage(t, async () => silentAfter(START));
    request(page.chat);
    await pass(100);
    page.saveAnswer([{}]);
    await pass(100);
    assert.deepEqual(page.state(), ['streaming', 0]);
    page.saveAnswer();
    await pass(1);
    assert.deepEqual(page.state(), ['ready', 1]);
  });
}

test('a resumption without a running answer ends, also if the browser gives 204 a body', async (t) => {
  const none = Object.defineProperty(silentAfter(''), 'status', { value: 204 });
  const page = openPage(t, async () => none);
  await page.chat.resumeStream();
  assert.deepEqual(page.state(), ['ready', 0]);
});

test('a slow model, a slow tool of the page and a long upload are no silence', async (t) => {
  const pass = clockOf(t);
  const call = { type: 'tool-input-available', toolCallId: 'c', toolName: 'n', input: 1 } as const;
  const slow = async () =>
    respond(async (send) => {
      send(call);
      return NEVER;
    });
  const pages = [openPage(t, slow), openPage(t, slow, { onToolCall: () => NEVER })];
  const uploading = openPage(t, () => NEVER);
  for (const { chat } of pages) void chat.sendMessage({ text: 'Hi' });
  void uploading.chat.sendMessage({ text: 'x'.repeat(1_000_000) });
  await pass(100);
  for (const { state } of pages) assert.deepEqual(state(), ['streaming', 0]);
  assert.deepEqual(uploading.state(), ['submitted', 0]);
});

test("a page's WebSocket ends when a ping gets no answer, however late its timers run", async (t) => {
  const pass = clockOf(t);
  const socket = Object.assign(new EventTarget(), { send: t.mock.fn(), close: t.mock.fn() });
  t.mock.method(globalThis, 'WebSocket', function () {
    return socket;
  });
  const state = () => [socket.send.mock.callCount(), socket.close.mock.callCount()];
  const frames = framesOf('http://127.0.0.1', new AbortController().signal, false);
  const opened = frames.next();
  socket.dispatchEvent(new Event('open'));
  const next = opened.then(() => frames.next());
  t.mock.timers.tick(await setImmediate(600_000));
  socket.dispatchEvent(new MessageEvent('message', { data: '{"type":"pong"}' }));
  await pass(23);
  assert.deepEqual(state(), [2, 0]);
  await pass(1);
  assert.deepEqual([state(), (await next).done], [[2, 1], true]);
});

test("a page waits 12 s for a WebSocket's handshake, and 30 s after one has failed", async (t) => {
  const pass = clockOf(t);
  const socket = Object.assign(new EventTarget(), { close: t.mock.fn() });
  t.mock.method(globalThis, 'WebSocket', function () {
    return socket;
  });
  for (const isRetry of [false, true]) {
    void framesOf('http://127.0.0.1', new AbortController().signal, isRetry).next();
  }
  const closed: number[] = [];
  for (const seconds of [11, 1, 17, 1]) {
    await pass(seconds);
    closed.push(socket.close.mock.callCount());
  }
  assert.deepEqual(closed, [0, 1, 1, 2]);
});

test('a subscription continues on a new connection after 11 s of silence', async (t) => {
  const pass = clockOf(t);
  const offsets: unknown[] = [];
  const fetch: typeof globalThis.fetch = async (url, request) => {
    const count = offsets.push(new URL(String(url)).searchParams.get('offset'));
    return silentAfter(count === 1 ? 'id: 0\ndata: 1\n\n' : 'data: [DONE]\n\n', request?.signal);
  };
  const chunks = createClient({ baseUrl: 'http://127.0.0.1', fetch }).context('c').draft().stream();
  const end = chunks.next().then(() => chunks.next());
  await pass(10);
  assert.deepEqual(offsets, ['0']);
  await pass(3);
  assert.deepEqual([offsets, (await end).done], [['0', '1'], true]);
});
