/** Streams through a real nginx: minutes of silence, and Chromium's EventSource while nodes fail. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { describe, test } from 'node:test';
import { chromium, type Page } from 'playwright-core';
import { WebSocket } from 'ws';
import { freePort } from '../support/ports.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { startNginx } from './nginx.ts';
import { needTools } from './tools.ts';

const SLASHED = '/v1/contexts/team%2Fchat';
/** 150 s: longer than every timeout of the file. */
const PINGS = 5;

async function create(context: string): Promise<void> {
  assert.equal((await call(context, 'PUT', {})).status, 201);
  assert.equal(
    (await call(`${context}/drafts`, 'POST', { id: 'd', ttl_seconds: 3600 })).status,
    201,
  );
}

/** Writes `word-N` as a message and as a chunk. */
async function write(context: string, offset: number): Promise<void> {
  const text = `word-${offset}`;
  const message = { role: 'user', parts: [{ type: 'text', text }] };
  const key = { 'idempotency-key': text };
  await until(
    'an append',
    async () => (await call(`${context}/messages`, 'POST', { message }, key)).status < 300,
  );
  await until(
    'a chunk',
    async () =>
      (await call(`${context}/drafts/d`, 'POST', { offset, chunks: [text] })).status < 300,
  );
}

async function openEvents(url: string): Promise<IncomingMessage> {
  const request = get(url, {
    rejectUnauthorized: false,
    agent: false,
    headers: { accept: 'text/event-stream' },
  });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return response.on('error', () => undefined).resume();
}

interface Source {
  readonly url: string;
  readonly words: string[];
  readonly errors: number;
  readonly isClosed: boolean;
}

/** Opens an EventSource for each URL. The result reads their state, and fails if one has given up. */
async function openSources(page: Page, urls: readonly string[]): Promise<() => Promise<Source[]>> {
  const states = await page.evaluateHandle(
    (all) =>
      all.map((url) => {
        const state = { url, words: [] as string[], errors: 0, isClosed: false };
        const source = new EventSource(url);
        source.addEventListener('message', ({ data }) =>
          state.words.push(...(String(data).match(/word-\d/) ?? [])),
        );
        source.addEventListener('error', () => {
          state.errors++;
          state.isClosed = source.readyState === source.CLOSED;
        });
        return state;
      }),
    urls,
  );
  return async () => {
    const sources = await states.jsonValue();
    assert.deepEqual(
      sources.filter(({ isClosed }) => isClosed),
      [],
    );
    return sources;
  };
}

describe('streams behind nginx', { concurrency: true }, () => {
  test('every kind of stream survives silence', async (t) => {
    const tools = needTools(t, ['nginx', 'openssl']);
    if (tools === null) return;
    const cluster = await ClusterProcesses.start(1);
    t.after(() => cluster.stop());
    const node = cluster.node(0);
    const port = await startNginx(t, tools.nginx, { nodes: [node.port, node.port, node.port] });
    const contexts = ['/v1/contexts/plain', SLASHED, '/v1/contexts/%2F', '/v1/contexts/..%2Fup'];
    const received = new Map<string, string>();
    const closed: string[] = [];
    const watch = (name: string, stream: NodeJS.EventEmitter, event: string): void => {
      received.set(name, '');
      stream.on(event, (data) => received.set(name, `${received.get(name)}${String(data)}`));
      stream.on('close', () => closed.push(name));
    };
    for (const context of contexts) {
      await create(node.url + context);
      for (const path of ['/stream', '/drafts/d/stream', '/drafts/latest/stream']) {
        watch(
          context + path,
          await openEvents(`https://127.0.0.1:${port}${context}${path}`),
          'data',
        );
      }
      const socket = new WebSocket(`wss://127.0.0.1:${port}${context}/stream`, {
        rejectUnauthorized: false,
      });
      socket.on('message', () => socket.send('{"type":"pong"}'));
      watch(`WebSocket of ${context}`, socket, 'message');
    }
    const allHave = (word: string, count: number): boolean =>
      [...received.values()].every((text) => text.split(word).length > count);
    await until('the pings', () => closed.length > 0 || allHave('ping', PINGS), 240_000);
    assert.deepEqual(closed, []);
    for (const context of contexts) await write(node.url + context, 0);
    await until('every stream to get the word', () => allHave('word-0', 1));
  });

  test('an EventSource survives 503, 502 and 504 and misses nothing; other clients get the status', async (t) => {
    const tools = needTools(t, ['nginx', 'openssl', 'chromium']);
    if (tools === null) return;
    const pagePort = await freePort();
    const site = createServer((_request, response) => response.end('page')).listen(
      pagePort,
      '127.0.0.1',
    );
    t.after(() => site.close());
    const origin = `http://127.0.0.1:${pagePort}`;
    const cluster = await ClusterProcesses.start(3, {
      FASTPACA_CORS_ORIGINS: origin,
      FASTPACA_REQUEST_TIMEOUT_MS: '2000',
    });
    t.after(() => cluster.stop());
    const node = cluster.node(0);
    const port = await startNginx(t, tools.nginx, {
      nodes: [node.port, node.port, node.port],
      // A 504 comes sooner, and nginx does not answer 502 for a node that it skips.
      edit: (text) =>
        text
          .replace('proxy_read_timeout 120s', 'proxy_read_timeout 4s')
          .replaceAll('max_fails=2', 'max_fails=0'),
    });
    const [direct, proxied] = [node.url + SLASHED, `https://127.0.0.1:${port}${SLASHED}`];
    const browser = await chromium.launch({
      executablePath: tools.chromium,
      args: ['--disable-gpu'],
    });
    t.after(() => browser.close());
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    await page.goto(origin);
    await create(direct);
    const sources = await openSources(
      page,
      [direct, proxied].flatMap((url) => [`${url}/stream?cursor=0`, `${url}/drafts/d/stream`]),
    );

    const words: string[] = [];
    const deliver = async (): Promise<void> => {
      const word = `word-${words.length}`;
      await write(direct, words.push(word) - 1);
      await until(word, async () =>
        (await sources()).every((source) => source.words.includes(word)),
      );
      for (const source of await sources()) assert.deepEqual(source.words, words, source.url);
    };
    const endure = async (status: number, affected: string): Promise<void> => {
      await until(
        `the status ${status} for a fetch`,
        async () => (await openEvents(`${proxied}/stream`)).destroy().statusCode === status,
      );
      const before = await sources();
      // The first error may be the end of the open stream.
      const isRefused = ({ url, errors }: Source, i: number): boolean =>
        !url.startsWith(affected) || errors >= (before[i]?.errors ?? 0) + 2;
      await until('refused reconnects', async () => (await sources()).every(isRefused), 90_000);
    };
    await deliver();

    for (const other of cluster.nodes.slice(1)) await other.kill('SIGKILL');
    await endure(503, 'http');
    const fetched = await page.evaluate(
      async (url) => (await fetch(url, { headers: { accept: 'text/event-stream' } })).status,
      `${direct}/stream`,
    );
    assert.equal(fetched, 503, 'the request of the JavaScript client in a browser');
    await node.kill('SIGKILL');
    await endure(502, proxied);
    for (const each of cluster.nodes) each.start();
    await cluster.ready();
    await deliver();

    process.kill(node.pid, 'SIGSTOP');
    await endure(504, proxied).finally(() => process.kill(node.pid, 'SIGCONT'));
    await deliver();
  });
});
