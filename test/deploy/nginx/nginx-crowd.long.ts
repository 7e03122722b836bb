/**
 * Chromium's EventSource through a real nginx, while the nodes restart under a crowd of readers.
 * TEST_PEOPLE sets the size of the crowd, which connects to the nodes directly.
 */
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { whole } from '../../../bench/flags.ts';
import { Crowd } from '../../../bench/online/crowd.ts';
import * as people from '../../../bench/online/people.ts';
import { launchChromium } from '../../support/chromium.ts';
import { listen } from '../../support/ports.ts';
import { startCluster, until } from '../../support/processes.ts';
import { startNginx } from './nginx.ts';

const CROWD_SIZE = whole(process.env['TEST_PEOPLE'] ?? '200');
const PAGES = 3;
/** Far below the 3 s that an EventSource waits, so each break has writes to catch up on. */
const WRITE_EVERY_MS = 250;

interface View {
  /** Of the stream's messages, as they came. */
  readonly texts: string[];
  /** The feed's latest `last_seq` of each conversation. */
  readonly sidebar: Record<string, number>;
  /** Connections that have brought a frame. */
  readonly connections: Record<people.Kind, number>;
  readonly closed: string[];
}

/** Opens the person's stream and feed. The result reads the page, and fails if one has given up. */
async function openChat(page: Page, store: string, person: number): Promise<() => Promise<View>> {
  const handle = await page.evaluateHandle(
    ({ base, paths }) => {
      const view: View = {
        texts: [],
        sidebar: {},
        connections: { stream: 0, feed: 0 },
        closed: [],
      };
      for (const kind of ['stream', 'feed'] as const) {
        const source = new EventSource(base + paths[kind]);
        let isCounted = false;
        source.addEventListener('message', ({ data }) => {
          const frame = JSON.parse(data);
          if (frame.type === 'message') view.texts.push(frame.message.parts[0].text);
          if (frame.type === 'changed') view.sidebar[frame.id] = frame.last_seq;
          if (!isCounted) view.connections[kind]++;
          isCounted = true;
        });
        source.addEventListener('error', () => {
          isCounted = false;
          if (source.readyState === source.CLOSED) view.closed.push(kind);
        });
      }
      return view;
    },
    { base: store, paths: await people.pathsOf(person) },
  );
  return async () => {
    const view = await handle.jsonValue();
    assert.deepEqual(view.closed, [], 'an EventSource has given up');
    return view;
  };
}

/** Writes for one person, and keeps what her page must show. */
class Author {
  readonly texts: string[] = [];
  readonly sidebar: Record<string, number> = {};
  readonly #backend: ReturnType<typeof people.backendOf>;
  readonly #person: number;

  constructor(urls: readonly string[], person: number) {
    this.#backend = people.backendOf(urls);
    this.#person = person;
  }

  async say(): Promise<void> {
    const text = `Message ${this.texts.length + 1}`;
    await this.#append(people.chatOf(this.#person), text);
    this.texts.push(text);
  }

  /** A further message would hide a report that the feed has lost, so each round adds a chat. */
  async writeUntil(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.say();
      await this.#append(`${people.userOf(this.#person)}/${this.texts.length}`, 'Hello');
      await sleep(WRITE_EVERY_MS);
    }
  }

  async #append(id: string, content: string): Promise<void> {
    const metadata = { user_id: people.userOf(this.#person) };
    const { seq } = await this.#backend.context(id, { metadata }).append({ role: 'user', content });
    this.sidebar[id] = seq;
  }
}

test('pages in a crowd get each message once through a rolling restart', async (t) => {
  const cluster = await startCluster(3, people.SIGN_IN, t);
  const urls = cluster.nodes.map(({ url }) => url);
  await using crowd = await Crowd.create(urls, CROWD_SIZE);
  for (const kind of people.KINDS) await crowd.open(kind);

  const proxy = await startNginx(t, { nodes: cluster.nodes.map(({ port }) => port) });
  const site = createServer((_request, response) => response.end('page'));
  t.after(() => site.close());
  const origin = `http://127.0.0.1:${await listen(site)}`;
  const browser = await launchChromium();
  t.after(() => browser.close());
  const chats: { author: Author; read: () => Promise<View> }[] = [];
  for (let person = CROWD_SIZE; person < CROWD_SIZE + PAGES; person++) {
    const author = new Author(urls, person);
    await author.say();
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    await page.goto(origin);
    chats.push({ author, read: await openChat(page, `https://127.0.0.1:${proxy}`, person) });
  }
  const untilConnected = async (times: number): Promise<void> => {
    for (const { read } of chats) {
      await until(`connection ${times} of a page's stream and feed`, async () =>
        Object.values((await read()).connections).every((count) => count >= times),
      );
    }
  };
  await untilConnected(1);

  const stopAppends = crowd.startAppends();
  const writing = new AbortController();
  const restart = async (): Promise<void> => {
    for (const node of cluster.nodes) await node.restart('SIGTERM');
  };
  await Promise.all([
    restart().finally(() => writing.abort()),
    ...chats.map(({ author }) => author.writeUntil(writing.signal)),
  ]);
  await untilConnected(2);
  await crowd.untilBack();
  assert.deepEqual((await stopAppends()).errors, []);

  for (const { author, read } of chats) {
    await author.say();
    const last = author.texts.at(-1) ?? '';
    await until('the last message', async () => (await read()).texts.includes(last));
    assert.deepEqual((await read()).texts, author.texts);
    const unreported = async (): Promise<string> => {
      const { sidebar } = await read();
      const ids = Object.keys(author.sidebar);
      return ids.filter((id) => sidebar[id] !== author.sidebar[id]).join();
    };
    await until('all changes', async () => (await unreported()) === '', 30_000, unreported);
  }
  assert.deepEqual(await crowd.faults(), { lost: 0, repeated: 0 });
});
