/** Drafts over HTTP, on a node of their own: written, followed, resumed, ended. The AI SDK resumes from one as it is. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { DefaultChatTransport, readUIMessageStream, type UIMessage } from 'ai';
import { call, startCluster, until, type Answer } from '../support/processes.ts';
import { SseClient, StreamClient, streamUrl } from '../support/stream-client.ts';

const FINAL = { message: { role: 'assistant', parts: [{ type: 'text', text: 'Hello there' }] } };

const cluster = await startCluster(1, { FASTPACA_MAX_DRAFT_BYTES: '4096', FASTPACA_MAX_DRAFTS: '3' });
const url = cluster.node(0).url;

describe('drafts', () => {
  const create = (id: string, settings = {}): Promise<Answer> => call(`${url}/v1/contexts/${id}`, 'PUT', settings);
  const post = (id: string, path: string, body?: unknown, headers = {}): Promise<Answer> => call(`${url}/v1/contexts/${id}/drafts${path}`, 'POST', body, headers);
  const streamOf = (id: string, draft: string, query = ''): string => `${url}/v1/contexts/${id}/drafts/${draft}/stream${query}`;
  const outcome = ({ status, json }: Answer): unknown[] => [status, json['error'], json['offset'] ?? json['reason'] ?? json['path']];

  async function opened(id: string, ...chunks: unknown[]): Promise<void> {
    await create(id);
    assert.equal((await post(id, '', { id: 'a' })).status, 201);
    if (chunks.length > 0) assert.equal((await post(id, '/a', { offset: 0, chunks })).status, 200);
  }

  test('are refused beyond the bounds that are configured', async () => {
    await opened('bounds');
    assert.deepEqual(outcome(await post('bounds', '/a', { offset: 0, chunks: ['x'.repeat(5000)] })), [413, 'payload_too_large', 'chunks']);
    for (const id of ['b', 'c']) assert.equal((await post('bounds', '', { id })).status, 201);
    const fourth = await post('bounds', '', { id: 'd' });
    assert.deepEqual([fourth.status, fourth.json['error'], fourth.headers.has('retry-after')], [429, 'overloaded', true]);
  });

  test('are followed from any offset, each chunk as it was sent, and end with [DONE]', async () => {
    await create('follow');
    await post('follow', '', { id: 'a' });
    await post('follow', '/a', '{"offset":0,"chunks":[{"n": 1.0},\n {"text":\r\n"a\\nb"}]}');
    const all = await SseClient.open(streamOf('follow', 'a'));
    const late = await SseClient.open(streamOf('follow', 'a', '?offset=latest'));
    assert.equal((await call(streamOf('follow', 'latest', '?offset=1'))).json['path'], 'offset');
    const resumed = await SseClient.open(streamOf('follow', 'a', '?offset=0'), { 'last-event-id': '0' });
    assert.deepEqual([all.status, all.headers['content-type']], [200, 'text/event-stream']);
    await until('the replay', () => all.events.length === 2 && resumed.events.length === 1);
    await post('follow', '/a', { offset: 2, chunks: ['third', 4] });
    await until('the live chunks', () => all.events.length === 4 && late.events.length === 2);
    await post('follow', '/a/finish', FINAL);
    await until('the end', () => [all, late, resumed].every(({ isOver }) => isOver));
    const expected = ['0 {"n": 1.0}', '1 {"text":  "a\\nb"}', '2 "third"', '3 4', 'null [DONE]'];
    const seen = [all, late, resumed].map(({ events }) => events.map(({ id, data }) => `${id} ${data}`));
    assert.deepEqual(seen, [expected, expected.slice(2), expected.slice(1)]);

    const statusOf = async (query: string, headers = {}): Promise<number> => (await call(streamOf('follow', 'a', query), 'GET', undefined, headers)).status;
    assert.equal(await statusOf(''), 204, 'its message is in the log now');
    assert.equal(await statusOf('', { 'last-event-id': '3' }), 204, 'an EventSource stops');
    const rest = await call(streamOf('follow', 'a', '?offset=3'));
    assert.equal(rest.text, 'id: 3\ndata: 4\n\ndata: [DONE]\n\n', 'a reader that was cut off gets the rest');
    assert.deepEqual([await statusOf('?offset=9'), await statusOf('?offset=x'), await statusOf('?other=1')], [409, 400, 400]);
    assert.equal((await call(streamOf('follow', 'none'))).status, 204);
    assert.equal((await call(streamOf('nobody', 'a'))).status, 404);
  });

  test('are frames on the stream of their context, over both transports', async () => {
    await opened('frames', 1, 2);
    const socket = await StreamClient.open(streamUrl(url, 'frames', '?cursor=0&drafts=true'));
    const events = await SseClient.open(`${url}/v1/contexts/frames/stream?cursor=0&drafts=true`);
    const plain = await StreamClient.open(streamUrl(url, 'frames', '?cursor=0'));
    await until('what there is', () => socket.of('draft').length === 1 && events.events.length === 2);
    await post('frames', '/a', { offset: 2, chunks: ['three'] });
    await until('the live frame', () => socket.of('draft').length === 2);
    await post('frames', '', { id: 'b' });
    await call(`${url}/v1/contexts/frames/drafts/b`, 'DELETE');
    await post('frames', '/a/finish', FINAL);
    await until('the end', () => socket.of('draft_ended').length === 2 && events.events.length === 7 && plain.frames.length === 3);
    const drafts = ['{"type":"draft","draft":"a","offset":0,"chunks":[1,2]}', '{"type":"draft","draft":"a","offset":2,"chunks":["three"]}', '{"type":"draft_ended","draft":"b","reason":"deleted","seq":null}', '{"type":"draft_ended","draft":"a","reason":"finished","seq":1}'];
    for (const texts of [socket.texts, events.events.map(({ data }) => data)]) {
      assert.deepEqual(texts.filter((text) => text.startsWith('{"type":"draft')), drafts);
      assert.ok(texts.findIndex((text) => text.startsWith('{"type":"message"')) < texts.indexOf(drafts[3] ?? ''), 'the end follows the message');
    }
    assert.deepEqual(plain.frames.map(({ type }) => type), ['context', 'message', 'context']);
    const resumed = await StreamClient.open(streamUrl(url, 'frames', '?cursor=0&drafts=true'));
    await until('the ends that a reader may have missed', () => resumed.of('draft_ended').length === 2);
    assert.deepEqual(resumed.texts.filter((text) => text.startsWith('{"type":"draft')), [drafts[2], drafts[3]]);
    for (const client of [socket, events, plain, resumed]) client.close();
  });

  test('expire after their last chunk, and say so to reader and writer', async () => {
    await create('expire');
    await post('expire', '', { id: 'a', ttl_seconds: 5 });
    await post('expire', '/a', { offset: 0, chunks: [1] });
    const reader = await SseClient.open(streamOf('expire', 'a'));
    const frames = await StreamClient.open(streamUrl(url, 'expire', '?drafts=true'));
    await until('the draft to expire', () => reader.isOver);
    assert.deepEqual(reader.events.map(({ data }) => data), ['1', '[DONE]']);
    await until('the frame', () => frames.of('draft_ended').length === 1);
    assert.match(frames.texts.at(-1) ?? '', /"reason":"expired"/);
    assert.deepEqual(outcome(await post('expire', '/a', { offset: 1, chunks: [2] })), [409, 'draft_ended', 'expired']);
    frames.close();
  });

  test('are gone with an erased context, and their readers with them', async () => {
    await opened('erase', 'secret');
    const reader = await SseClient.open(streamOf('erase', 'a'));
    await until('the chunk', () => reader.events.length === 1);
    await call(`${url}/v1/contexts/erase?purge=true`, 'DELETE');
    await until('the end', () => reader.isOver);
    assert.deepEqual(reader.events.map(({ data }) => data), ['"secret"']);
    await until('the purge to be complete', async () => (await call(`${url}/v1/contexts/erase?purge=true`, 'DELETE')).status === 204);
    assert.deepEqual(outcome(await post('erase', '/a', { offset: 1, chunks: [2] })), [409, 'context_purged', undefined]);
  });

  test('are resumed by the AI SDK without an endpoint of the application', async () => {
    const transport = new DefaultChatTransport({ prepareReconnectToStreamRequest: ({ id }) => ({ api: streamOf(id, 'latest') }) });
    await create('chat');
    assert.equal(await transport.reconnectToStream({ chatId: 'chat' }), null, 'nothing is being written');
    for (const id of ['older', 'answer-1', 'ended']) await post('chat', '', { id });
    await call(`${url}/v1/contexts/chat/drafts/ended`, 'DELETE');
    const chunks = [{ type: 'start', messageId: 'm-1' }, { type: 'text-start', id: '0' }, { type: 'text-delta', id: '0', delta: 'Hello' }];
    await post('chat', '/answer-1', { offset: 0, chunks });
    const stream = (await transport.reconnectToStream({ chatId: 'chat' })) ?? assert.fail('there is a draft');
    let message: UIMessage | undefined;
    const reading = (async () => {
      for await (const state of readUIMessageStream({ stream })) message = state;
    })();
    await until('the first part', () => message?.parts.some((part) => part.type === 'text' && part.text === 'Hello') ?? false);
    await post('chat', '/answer-1', { offset: 3, chunks: [{ type: 'text-delta', id: '0', delta: ' there' }, { type: 'text-end', id: '0' }, { type: 'finish' }] });
    await post('chat', '/answer-1/finish', FINAL);
    await reading;
    await call(`${url}/v1/contexts/chat/drafts/older`, 'DELETE');
    assert.partialDeepStrictEqual(message, { id: 'm-1', role: 'assistant', parts: [{ type: 'text', text: 'Hello there', state: 'done' }] });
    assert.equal(await transport.reconnectToStream({ chatId: 'chat' }), null);
  });
});
