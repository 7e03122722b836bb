/** Drafts on four nodes, of which three have each context: writers and readers see no hole and no repeat while nodes die. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { createContexts, RetryingClient, textsOf } from '../support/retrying.ts';
import { SseClient } from '../support/stream-client.ts';

const DRAFTS = 12;
const WRITE_MS = 150;

/** Adds numbered chunks, one to three in a call, until it is stopped; then finishes the draft. */
class Writer {
  offset = 0;
  private isStopped = false;
  readonly running: Promise<void>;

  constructor(urls: readonly string[], id: string, first: number) {
    this.running = this.write(new RetryingClient(urls, first), `/v1/contexts/${id}/drafts`);
  }

  stop(): void {
    this.isStopped = true;
  }

  private async write(client: RetryingClient, path: string): Promise<void> {
    assert.equal((await client.send(path, 'POST', { id: 'answer' })).status, 201);
    while (!this.isStopped) {
      const { offset } = this;
      const chunks = Array.from({ length: 1 + (offset % 3) }, (_, i) => `chunk ${offset + i}`);
      const answer = await client.send(`${path}/answer`, 'POST', { offset, chunks });
      assert.deepEqual([answer.status, answer.json['offset']], [200, offset + chunks.length], answer.text);
      this.offset += chunks.length;
      await pause(WRITE_MS);
    }
    const message = { role: 'assistant', parts: [{ type: 'text', text: `${this.offset} chunks` }] };
    assert.equal((await client.send(`${path}/answer/finish`, 'POST', { message }, { 'idempotency-key': 'finish' })).status, 201);
  }
}

/** Follows a draft to its end; after each interruption it goes on at the next node with the id of its last event. */
class Reader {
  readonly chunks: string[] = [];
  connections = 0;
  private isStopped = false;
  readonly running: Promise<void>;

  constructor(urls: readonly string[], id: string, first: number) {
    this.running = this.follow(urls, `/v1/contexts/${id}/drafts/answer/stream`, first);
  }

  /** Gives up at the next interruption. */
  stop(): void {
    this.isStopped = true;
  }

  private async follow(urls: readonly string[], path: string, first: number): Promise<void> {
    for (let attempt = 0; !this.isStopped; attempt++) {
      const last = this.chunks.length - 1;
      const client = await SseClient.open(`${urls[(first + attempt) % urls.length]}${path}`, last < 0 ? {} : { 'last-event-id': String(last) }).catch(() => null);
      if (client?.status === 204 && last >= 0) return;
      if (client?.status !== 200) {
        await pause(100);
        continue;
      }
      this.connections++;
      // At a node that stays up, one stream lasts as long as the test.
      await until('the stream to end', () => client.isOver, 600_000);
      for (const { id, data } of client.events) {
        if (data === '[DONE]') return;
        assert.equal(Number(id), this.chunks.length, 'the next offset');
        this.chunks.push(JSON.parse(data) as string);
      }
    }
  }
}

test('every reader gets every chunk once, and every answer is one message, while nodes are killed and stopped', async (t) => {
  const cluster = await ClusterProcesses.start(4);
  const writers: Writer[] = [];
  const readers: Reader[] = [];
  try {
    const urls = cluster.nodes.map(({ url }) => url);
    const ids = await createContexts(urls[0] ?? '', 'draft', DRAFTS);
    for (const [i, id] of ids.entries()) {
      writers.push(new Writer(urls, id, i));
      for (const distance of [1, 2]) readers.push(new Reader(urls, id, i + distance));
    }
    const written = (): number => writers.reduce((sum, { offset }) => sum + offset, 0);
    const grown = async (): Promise<void> => {
      const before = writers.map(({ offset }) => offset);
      await until('every draft to grow', () => writers.every(({ offset }, i) => offset > (before[i] ?? 0) + 10));
    };
    await grown();
    for (const [i, signal] of [[1, 'SIGKILL'], [2, 'SIGTERM'], [0, 'SIGKILL']] as const) {
      await cluster.node(i).kill(signal);
      await grown();
      await cluster.node(i).startReady();
    }
    for (const writer of writers) writer.stop();
    await Promise.all([...writers, ...readers].map(({ running }) => running));
    for (const [i, reader] of readers.entries()) {
      const count = writers[Math.floor(i / 2)]?.offset ?? 0;
      assert.deepEqual(reader.chunks, Array.from({ length: count }, (_, offset) => `chunk ${offset}`));
    }
    for (const [i, id] of ids.entries()) assert.deepEqual(await textsOf(urls[i % urls.length] ?? '', id), [`${writers[i]?.offset} chunks`]);
    assert.deepEqual((await call(`${urls[0]}/v1/contexts/${ids[0]}/drafts`)).json, { drafts: [] });
    const connections = readers.reduce((sum, reader) => sum + reader.connections, 0);
    assert.ok(connections > readers.length, 'streams were cut and came back');
    t.diagnostic(`${written()} chunks, ${readers.length} readers, ${connections} connections: 0 missing, 0 repeated`);
  } finally {
    for (const client of [...writers, ...readers]) client.stop();
    await cluster.stop();
    await Promise.allSettled([...writers, ...readers].map(({ running }) => running));
  }
});
