/**
 * Cost of streams on one node: delivery latency and memory of many subscribers, of one context or of one each.
 * `npm run bench -- streams [--subscribers 2000] [--seconds 10]`. Prints a markdown table for docs/benchmarks.md.
 * Subscribers are raw sockets that search for a timestamp, so that the client is not the bottleneck.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { Agent, request } from 'undici';
import { call, ClusterProcesses, until } from '../../test/support/processes.ts';
import { flag, WARMUP, whole } from '../flags.ts';
import { atRate, warmUp } from '../load/loops.ts';
import { startProgram } from '../program.ts';

const { subscribers: SUBSCRIBERS, seconds: SECONDS, warmup } = startProgram('streams', {
  subscribers: flag(whole, '2000', 'subscribers at most'),
  seconds: flag(whole, '10', 'length of each load'),
  warmup: WARMUP,
});
const STAMP = Buffer.from('sent:');

let url = '';
let port = 0;
const agent = new Agent({ connections: 64 });

/** Runs `measure` on a node of its own, so that nobody's memory is another's garbage. */
async function onFreshNode<T>(measure: () => Promise<T>): Promise<T> {
  const cluster = await ClusterProcesses.start(1, { FASTPACA_STREAM_MAX_CONNECTIONS: String(Math.max(5000, 2 * SUBSCRIBERS)), FASTPACA_LOG_LEVEL: 'warn' });
  ({ url, port } = cluster.node(0));
  try {
    return await measure();
  } finally {
    await cluster.stop();
  }
}

/** Everything that was delivered and measured since the last `reset`. */
class Recorder {
  latencies: number[] = [];
  appends: number[] = [];

  /** One chunk of a subscriber's socket; a stamp cut in two by a chunk's end is not counted. */
  received(chunk: Buffer): void {
    const now = performance.now();
    for (let at = chunk.indexOf(STAMP); at >= 0; at = chunk.indexOf(STAMP, at + STAMP.length)) {
      const start = at + STAMP.length;
      const end = chunk.indexOf(';', start);
      if (end > 0) this.latencies.push(now - Number(chunk.toString('latin1', start, end)));
    }
  }

  async append(id: string): Promise<void> {
    const start = performance.now();
    const body = JSON.stringify({ message: { role: 'user', parts: [{ type: 'text', text: `sent:${start.toFixed(3)}; ` }] } });
    const answer = await request(`${url}/v1/contexts/${id}/messages`, { method: 'POST', body, headers: { 'content-type': 'application/json' }, dispatcher: agent });
    await answer.body.dump();
    if (answer.statusCode !== 201) throw new Error(`append answered ${answer.statusCode}`);
    this.appends.push(performance.now() - start);
  }

  reset(): void {
    this.latencies = [];
    this.appends = [];
  }
}

function percentile(values: readonly number[], share: number): string {
  const sorted = values.toSorted((a, b) => a - b);
  return `${(sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? 0).toFixed(1)} ms`;
}

async function subscribe(id: string, recorder: Recorder): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  socket.setNoDelay(true);
  socket.on('error', () => undefined);
  await once(socket, 'connect');
  socket.write(`GET /v1/contexts/${id}/stream HTTP/1.1\r\nHost: bench\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n\r\n`);
  const [head] = (await once(socket, 'data')) as [Buffer];
  if (!head.toString('latin1').startsWith('HTTP/1.1 101')) throw new Error(head.toString());
  socket.on('data', (chunk: Buffer) => recorder.received(chunk));
  return socket;
}

async function subscribeAll(ids: readonly string[], recorder: Recorder): Promise<Socket[]> {
  const sockets: Socket[] = [];
  for (let at = 0; at < ids.length; at += 100) sockets.push(...(await Promise.all(ids.slice(at, at + 100).map((id) => subscribe(id, recorder)))));
  return sockets;
}

async function metric(name: string): Promise<number> {
  const { text } = await call(`${url}/metrics`);
  return Number(new RegExp(`^${name}(?:\\{[^}]*\\})? (\\S+)$`, 'm').exec(text)?.[1]);
}

/** Resident bytes of the node once they have stopped moving. */
async function residentBytes(): Promise<number> {
  let last = 0;
  for (let i = 0; i < 12; i++) {
    const now = await metric('process_resident_memory_bytes');
    if (i > 2 && Math.abs(now - last) < 512 * 1024) return now;
    last = now;
    await pause(400);
  }
  return last;
}

async function createAll(ids: readonly string[]): Promise<void> {
  const body = '{"token_budget":100000000,"policy":{"strategy":"manual"}}';
  for (let at = 0; at < ids.length; at += 64) {
    await Promise.all(
      ids.slice(at, at + 64).map(async (id) => {
        const answer = await request(`${url}/v1/contexts/${id}`, { method: 'PUT', body, headers: { 'content-type': 'application/json' }, dispatcher: agent });
        await answer.body.dump();
      }),
    );
  }
}

/** In a context of its own, because thousands of subscribers could not follow this rate. */
async function warmUpAppends(seconds: number): Promise<void> {
  const recorder = new Recorder();
  await createAll(['warm-up']);
  const socket = await subscribe('warm-up', recorder);
  await warmUp(seconds, () => recorder.append('warm-up'));
  socket.destroy();
}

async function audience(name: string, ids: readonly string[], targets: readonly string[], perSecond: number): Promise<string> {
  const recorder = new Recorder();
  await createAll(targets);
  const before = await residentBytes();
  const sockets = await subscribeAll(ids, recorder);
  const after = await residentBytes();
  const append = (n: number): Promise<void> => recorder.append(targets[n % targets.length] ?? '');
  await warmUpAppends(warmup / 2);
  await atRate({ perSecond, seconds: warmup / 2 }, append);
  recorder.reset();
  const cpuBefore = await metric('process_cpu_seconds_total');
  await atRate({ perSecond, seconds: SECONDS }, append);
  const expected = perSecond * SECONDS * (ids.length / targets.length);
  await until('all deliveries', () => recorder.latencies.length >= expected * 0.999, 30_000);
  const cpu = (await metric('process_cpu_seconds_total')) - cpuBefore;
  for (const socket of sockets) socket.destroy();
  await until('the streams to be gone', async () => (await metric('fastpaca_streams_open')) === 0);
  const { latencies, appends } = recorder;
  const row = [
    name,
    `${perSecond}/s`,
    String(latencies.length),
    `${percentile(latencies, 0.5)} / ${percentile(latencies, 0.99)}`,
    `${percentile(appends, 0.5)} / ${percentile(appends, 0.99)}`,
    `${((cpu / latencies.length) * 1e6).toFixed(0)} µs`,
    ids.length < 100 ? '' : `${((after - before) / ids.length / 1024).toFixed(1)} KiB`,
  ];
  process.stderr.write(`${row.join(' | ')}\n`);
  return `| ${row.join(' | ')} |`;
}

try {
  const many = Array.from({ length: SUBSCRIBERS }, (_, i) => `many-${i}`);
  const head = '| audience | appends | deliveries | delivery p50 / p99 | append p50 / p99 | node CPU a delivery, appends included | memory a stream |';
  const rows = [
    await onFreshNode(() => audience('1 subscriber of one context', ['single'], ['single'], 10)),
    await onFreshNode(() => audience(`${SUBSCRIBERS} subscribers of one context`, many.map(() => 'one'), ['one'], 10)),
    await onFreshNode(() => audience(`${SUBSCRIBERS} subscribers of one context each`, many, many, Math.ceil(SUBSCRIBERS / 5))),
  ];
  console.log([head, '| -- | --: | --: | --: | --: | --: | --: |', ...rows].join('\n'));
} finally {
  await agent.close();
}
