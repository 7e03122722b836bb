/**
 * A chat application with the AI SDK: `useChat` in the page, `streamText` on the application's server, and the store behind
 * it. After each flow the store holds exactly the messages that the page shows.
 */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { after, before, beforeEach, describe, test } from 'node:test';
import { useChat, type UseChatHelpers } from '@ai-sdk/react';
import { DefaultChatTransport, isToolUIPart, lastAssistantMessageIsCompleteWithApprovalResponses, streamText, tool, toUIMessageStream, validateModelMessages, type ModelMessage, type UIMessage } from 'ai';
import { MockLanguageModelV4 } from 'ai/test';
import { Window } from 'happy-dom';
import { createElement } from 'react';
import { createRoot } from 'react-dom/client';
import { z } from 'zod';
import { freePort } from '../support/ports.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';

let contexts = '';
let app = '';

/** One call to the store. */
async function store<T>(path: string, body?: unknown): Promise<T> {
  const init = body === undefined ? {} : { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const answer = await fetch(`${contexts}/${path}`, init);
  if (!answer.ok) throw new Error(await answer.text());
  return (await answer.json()) as T;
}

// ---- The application's server ----

interface Chat {
  readonly id: string;
  readonly messages: UIMessage[];
}

/** Stores what the page shows, and returns the stream of the answer. */
async function reply({ id, messages }: Chat): Promise<Response> {
  // Adds new messages and replaces changed ones; then removes those after the last one shown.
  const saved = await store<{ messages: { seq: number }[] }>(`${id}/messages`, { messages, upsert: true });
  await store(`${id}/rewind`, { to_seq: saved.messages.at(-1)?.seq });
  const { draft } = await store<{ draft: string }>(`${id}/drafts`, {});
  const stream = await fetch(`${contexts}/${id}/drafts/${draft}/stream`);
  void write({ id, messages }, draft);
  return stream;
}

/** Writes the answer to the draft, whether or not the page is still open. */
async function write({ id, messages }: Chat, draft: string): Promise<void> {
  const window = await store<{ system?: string; messages: ModelMessage[] }>(`${id}/context?for=ai-sdk`);
  const { stream } = streamText({ model, tools, toolApproval: { remove: 'user-approval' }, instructions: window.system ?? 'You look after files.', messages: window.messages });
  let message: UIMessage | undefined;
  const chunks = toUIMessageStream({ stream, originalMessages: messages, generateMessageId: randomUUID, onEnd: ({ responseMessage }) => void (message = responseMessage) });
  let offset = 0;
  for await (const chunk of chunks) ({ offset } = await store<{ offset: number }>(`${id}/drafts/${draft}`, { offset, chunks: [chunk] }));
  // After an approval, the answer continues a message that is stored already.
  await store(`${id}/drafts/${draft}/finish`, { message, upsert: true });
}

/** `POST /chat` answers, `GET /chat/ID/stream` resumes: the two requests of `useChat`. */
const server = createServer((request, response) => {
  const id = request.url?.split('/')[2];
  const answer = request.method === 'POST' ? json(request).then((chat) => reply(chat as Chat)) : fetch(`${contexts}/${id}/drafts/latest/stream`);
  answer
    .then(({ status, body }) => pipeline(body ?? [], response.writeHead(status, { 'content-type': 'text/event-stream' })))
    .catch((error: unknown) => response.destroy(error as Error));
});

const tools = { remove: tool({ inputSchema: z.object({ file: z.string() }), execute: ({ file }) => `${file} is gone` }) };

/** Says what it read last, with a pause in the middle; calls the tool when asked to remove a file. */
const model = new MockLanguageModelV4({
  doStream: async ({ prompt }) => {
    const [, heard = ''] = /"(?:text|value)":"([^"]*)"/.exec(JSON.stringify(prompt.at(-1)?.content)) ?? [];
    const [, file] = /^Remove (.*)/.exec(heard) ?? [];
    const stream = new ReadableStream({
      async start(controller) {
        if (file !== undefined) controller.enqueue({ type: 'tool-call', toolCallId: randomUUID(), toolName: 'remove', input: JSON.stringify({ file }) });
        else {
          controller.enqueue({ type: 'text-start', id: '0' });
          controller.enqueue({ type: 'text-delta', id: '0', delta: `Answer ${model.doStreamCalls.length}` });
          await pause;
          controller.enqueue({ type: 'text-delta', id: '0', delta: ` to: ${heard}` });
          controller.enqueue({ type: 'text-end', id: '0' });
        }
        controller.enqueue({ type: 'finish', finishReason: { unified: file === undefined ? 'stop' : 'tool-calls', raw: undefined }, usage });
        controller.close();
      },
    });
    return { stream };
  },
});
let pause = Promise.resolve();
const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };

// ---- The page ----

interface Page {
  /** Newest value of `useChat`. */
  readonly chat: UseChatHelpers<UIMessage>;
  readonly close: () => void;
}

async function openPage(id: string): Promise<Page> {
  const messages = await storedMessages(id);
  let chat: UseChatHelpers<UIMessage> | undefined;
  const Component = (): null => {
    chat = useChat({ id, messages, resume: true, transport: new DefaultChatTransport({ api: `${app}/chat` }), sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses });
    return null;
  };
  const root = createRoot(document.createElement('div') as unknown as Element);
  root.render(createElement(Component));
  await until('the page', () => chat !== undefined);
  return { get chat() { return chat ?? assert.fail(); }, close: () => root.unmount() };
}

/** The fields of the AI SDK. */
async function storedMessages(id: string): Promise<UIMessage[]> {
  const { messages } = await store<{ messages: UIMessage[] }>(`${id}/messages`);
  return messages.map(({ id, role, parts }) => ({ id, role, parts }));
}

const { document } = Object.assign(globalThis, { window: new Window() }).window;

// ---- The flows ----

/** Texts and states of tool calls, one string a message. */
const seen = (page: Page): string[] => page.chat.messages.map(({ parts }) => parts.map((part) => (part.type === 'text' ? part.text : isToolUIPart(part) ? `[${part.state}] ` : '')).join(''));

/** Waits until the page shows this and is ready. Then the store holds the same messages, and a window that the SDK accepts. */
async function shows(page: Page, ...expected: string[]): Promise<void> {
  const state = (): string => JSON.stringify([page.chat.error?.message, page.chat.status, ...seen(page)]);
  await until(`the page to show ${expected.join(' | ')}`, () => state() === JSON.stringify([undefined, 'ready', ...expected]), 10_000, async () => state());
  assert.deepEqual(await storedMessages(page.chat.id), JSON.parse(JSON.stringify(page.chat.messages)));
  const { messages } = await store<{ messages: ModelMessage[] }>(`${page.chat.id}/context?for=ai-sdk`);
  assert.deepEqual(validateModelMessages({ messages }).issues, []);
}

describe('a chat of the AI SDK', () => {
  let cluster: ClusterProcesses;
  before(async () => {
    cluster = await ClusterProcesses.start(1);
    contexts = `${cluster.node(0).url}/v1/contexts`;
    const port = await freePort();
    await once(server.listen(port, '127.0.0.1'), 'listening');
    app = `http://127.0.0.1:${port}`;
  });
  beforeEach(async ({ name }) => {
    model.doStreamCalls.length = 0;
    await call(`${contexts}/${name}`, 'PUT');
  });
  after(async () => {
    server.close();
    await cluster.stop();
  });

  test('regenerate', async ({ name }) => {
    const page = await openPage(name);
    await page.chat.sendMessage({ text: 'Hello' });
    await shows(page, 'Hello', 'Answer 1 to: Hello');
    await page.chat.regenerate();
    await shows(page, 'Hello', 'Answer 2 to: Hello');
  });

  test('edit', async ({ name }) => {
    const page = await openPage(name);
    await page.chat.sendMessage({ text: 'Hello' });
    await page.chat.sendMessage({ text: 'How are you?' });
    await shows(page, 'Hello', 'Answer 1 to: Hello', 'How are you?', 'Answer 2 to: How are you?');
    await page.chat.sendMessage({ text: 'Good morning', messageId: page.chat.messages[0]?.id ?? '' });
    await shows(page, 'Good morning', 'Answer 3 to: Good morning');
  });

  test('approve', async ({ name }) => {
    const asked = await openPage(name);
    await asked.chat.sendMessage({ text: 'Remove a.txt' });
    await shows(asked, 'Remove a.txt', '[approval-requested] ');
    asked.close();
    const page = await openPage(name);
    const [call] = page.chat.messages[1]?.parts.filter(isToolUIPart) ?? [];
    await page.chat.addToolApprovalResponse({ id: call?.approval?.id ?? '', approved: true });
    await shows(page, 'Remove a.txt', '[output-available] Answer 2 to: a.txt is gone');
    await page.chat.sendMessage({ text: 'Thanks' });
    await shows(page, 'Remove a.txt', '[output-available] Answer 2 to: a.txt is gone', 'Thanks', 'Answer 3 to: Thanks');
  });

  test('reload', async ({ name }) => {
    const { promise, resolve } = Promise.withResolvers<void>();
    pause = promise;
    const left = await openPage(name);
    void left.chat.sendMessage({ text: 'Hello' });
    await until('half an answer', () => seen(left)[1] === 'Answer 1');
    left.close();
    const page = await openPage(name);
    await until('the same half', () => seen(page)[1] === 'Answer 1');
    resolve();
    await shows(page, 'Hello', 'Answer 1 to: Hello');
    await shows(await openPage(name), 'Hello', 'Answer 1 to: Hello');
  });
});
