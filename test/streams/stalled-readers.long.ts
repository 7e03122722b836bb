/**
 * A crowd stops reading, on a node with default settings. STALLED_READERS=10000 makes it a
 * measurement on three nodes, whose figures are printed.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get } from 'node:http';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { streamUrl } from '../support/stream-client.ts';

const READERS = Number(process.env['STALLED_READERS'] ?? 200);
const IS_MEASUREMENT = READERS > 200;
const NODES = IS_MEASUREMENT ? 3 : 1;
const CHATS = IS_MEASUREMENT ? 10 : 2;
/** The small crowd needs large frames to exceed the bound. */
const MESSAGE_BYTES = IS_MEASUREMENT ? 32_000 : 900_000;
const STORED = Math.ceil(6_000_000 / MESSAGE_BYTES);
const MiB = 1024 * 1024;
/** docs/install.md */
const MEMORY_BYTES = 2048 * MiB;
const WAIT_MS = 150_000;

/** Follows a conversation from its first message, and notes the seq of each. */
class Reader {
  readonly seqs: number[] = [];
  isOpen = false;
  readonly #url: string;
  readonly #isEvents: boolean;
  #connection: { resume(): void; close(): void } | null = null;
  #cursor = 0;

  constructor(cluster: ClusterProcesses, i: number) {
    this.#url = streamUrl(cluster.node(i % NODES).url, `chat-${Math.floor(i / 6) % CHATS}`);
    this.#isEvents = i % 2 === 0;
  }

  /** Opens a connection that is paused. */
  async open(): Promise<void> {
    const url = `${this.#url}?cursor=${this.#cursor}`;
    this.#connection = await (this.#isEvents ? this.#openEvents(url) : this.#openSocket(url));
    this.isOpen = true;
  }

  read(): void {
    this.#connection?.resume();
  }

  close(): void {
    this.#connection?.close();
  }

  async #openSocket(url: string) {
    const ws = new WebSocket(url).on('error', () => undefined);
    ws.on('open', () => ws.pause());
    ws.on('message', (data) => this.#take(String(data)));
    ws.on('close', () => (this.isOpen = false));
    await once(ws, 'open');
    return { resume: () => ws.resume(), close: () => ws.terminate() };
  }

  async #openEvents(url: string) {
    const headers = { accept: 'text/event-stream' };
    const request = get(url.replace('ws', 'http'), { headers, agent: false });
    const [response] = await once(
      request.on('error', () => undefined),
      'response',
    );
    assert.equal(response.statusCode, 200);
    let rest = '';
    response.pause().setEncoding('utf8');
    response.on('data', (chunk: string) => {
      const lines = chunk.split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? '';
      for (const line of lines) if (line.startsWith('data: ')) this.#take(line.slice(6));
    });
    response.on('error', () => undefined).on('close', () => (this.isOpen = false));
    return {
      resume: () => response.resume(),
      close: () => request.destroy(),
    };
  }

  #take(text: string): void {
    const { type, seq, version } = JSON.parse(text);
    if (type !== 'message') return;
    this.seqs.push(seq);
    this.#cursor = version;
  }
}

async function metricOf({ url }: NodeProcess, name: string): Promise<number> {
  const { text } = await call(`${url}/metrics`);
  return Number(new RegExp(`^${name} (\\d+)$`, 'm').exec(text)?.[1]);
}

/** Highest resident memory, with mapped files. */
function peakBytesOf({ pid }: NodeProcess): number {
  return 1024 * Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
}

/** Of all TCP sockets of the machine, the readers' included. */
function kernelBytes(): number {
  return 4096 * Number(/^TCP:.* mem (\d+)/m.exec(readFileSync('/proc/net/sockstat', 'utf8'))?.[1]);
}

const options = { skip: process.platform !== 'linux' && 'it reads /proc' };

test('readers that stop are evicted and can resume, and the others go on', options, async (t) => {
  const cluster = await ClusterProcesses.start(NODES);
  const stalled = Array.from({ length: READERS }, (_, i) => new Reader(cluster, i));
  const reading = Array.from({ length: 6 * CHATS }, (_, i) => new Reader(cluster, i));
  t.after(async () => {
    for (const reader of [...stalled, ...reading]) reader.close();
    await cluster.stop();
  });
  let seq = 0;
  const append = async (bytes: number): Promise<void> => {
    const message = { role: 'user', content: 'word '.repeat(bytes / 5), token_count: 1 };
    const appends = Array.from({ length: CHATS }, async (_, i) => {
      const url = `${cluster.node(i % NODES).url}/v1/contexts/chat-${i}/messages`;
      const headers = { 'idempotency-key': `message-${seq}` };
      const isStored = async () =>
        (await call(url, 'POST', { create: {}, message }, headers)).status < 300;
      await until('an append', isStored, WAIT_MS);
    });
    await Promise.all(appends);
    seq++;
  };
  while (seq < STORED) await append(MESSAGE_BYTES);
  for (const reader of reading) await reader.open().then(() => reader.read());
  const isCurrent = ({ seqs }: Reader): boolean => seqs.length >= seq;
  await until('the readers to catch up', () => reading.every(isCurrent), WAIT_MS);

  // Each replays its own copy of the frames, which is the worst case. A stream that has never been
  // current is closed only for the node's bound, or after 90 s.
  let kernelPeak = 0;
  for (let i = 0; i < READERS; i += 200) {
    await Promise.all(stalled.slice(i, i + 200).map((reader) => reader.open()));
    await append(1000);
  }
  const evicted = () =>
    Promise.all(cluster.nodes.map((node) => metricOf(node, 'fastpaca_streams_evicted_total')));
  const isBounded = async (): Promise<boolean> => {
    await append(1000);
    kernelPeak = Math.max(kernelPeak, kernelBytes());
    // The bound holds at most 145 large frames, or 512 full buffers.
    const kept = IS_MEASUREMENT ? 512 : 150;
    return (await evicted()).every((count) => count >= READERS / NODES - kept);
  };
  await until('each node to evict readers', isBounded, IS_MEASUREMENT ? WAIT_MS : 60_000);

  await until('the readers to get all', () => reading.every(isCurrent), WAIT_MS);
  assert.ok(reading.every(({ isOpen }) => isOpen));
  const peaks = cluster.nodes.map(peakBytesOf);
  const inMiB = (bytes: number): number => Math.round(bytes / MiB);
  t.diagnostic(`evicted: ${await evicted()}; highest memory: ${peaks.map(inMiB)} MiB`);
  t.diagnostic(`TCP buffers of the machine: ${inMiB(kernelPeak)} MiB`);
  assert.ok(Math.max(...peaks) < MEMORY_BYTES);

  const resumed = stalled.slice(0, 12);
  for (const reader of stalled.slice(12)) reader.close();
  let reconnects = 0;
  const haveResumed = async (): Promise<boolean> => {
    for (const reader of resumed) {
      if (!reader.isOpen) await reader.open().then(() => reconnects++);
      reader.read();
    }
    return resumed.every(isCurrent);
  };
  await until('the evicted readers to resume', haveResumed, WAIT_MS);
  assert.ok(reconnects > 0);
  const all = Array.from({ length: seq }, (_, i) => i + 1);
  for (const { seqs } of [...reading, ...resumed]) assert.deepEqual(seqs, all);
});
