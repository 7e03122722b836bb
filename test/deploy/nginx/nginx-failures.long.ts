/** Chromium's EventSource, direct and through a real nginx, while nodes fail. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { test } from 'node:test';
import type { Page } from 'playwright-core';
import { launchChromium } from '../../support/chromium.ts';
import { freePort } from '../../support/ports.ts';
import { ClusterProcesses, until } from '../../support/processes.ts';
import { create, openEvents, SLASHED, write } from './nginx-streams.ts';
import { startNginx } from './nginx.ts';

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

test('an EventSource survives 503, 502 and 504 and misses nothing; other clients get the status', async (t) => {
  const pagePort = await freePort();
  const site = createServer((_request, response) => response.end('page')).listen(
    pagePort,
    '127.0.0.1',
  );
  t.after(() => site.close());
  const origin = `http://127.0.0.1:${pagePort}`;
  const cluster = await ClusterProcesses.start(3, {
    FASTPACA_OPEN: 'true',
    FASTPACA_CORS_ORIGINS: origin,
    FASTPACA_REQUEST_TIMEOUT_MS: '2000',
  });
  t.after(() => cluster.stop());
  const node = cluster.node(0);
  const port = await startNginx(t, {
    nodes: [node.port, node.port, node.port],
    // A 504 comes sooner, and nginx does not answer 502 for a node that it skips.
    edit: (text) =>
      text
        .replace('proxy_read_timeout 120s', 'proxy_read_timeout 4s')
        .replaceAll('max_fails=2', 'max_fails=0'),
  });
  const [direct, proxied] = [node.url + SLASHED, `https://127.0.0.1:${port}${SLASHED}`];
  const browser = await launchChromium();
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
    await until(word, async () => (await sources()).every((source) => source.words.includes(word)));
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
