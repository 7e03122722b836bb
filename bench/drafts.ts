/**
 * Drafts on three nodes: latency from sending a chunk to a reader on another node, with 100 answers at a time, and the CPU time
 * of a chunk next to that of an append, on all nodes together. Prints a markdown table for docs/benchmarks.md.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { Agent, request } from 'undici';
import { call, ClusterProcesses } from '../test/support/processes.ts';

const ANSWERS = 100;
const INTERVAL_MS = 100;
const WARM_UP_MS = 2000;
const ROUND_MS = 4000;
const ROUNDS = 3;
const LATENCY_MS = 10_000;
const STAMP = Buffer.from('sent:');

const agent = new Agent({ connections: 64 });
let latencies: number[] = [];

async function post(url: string, body: unknown): Promise<Record<string, unknown>> {
  const answer = await request(url, { method: 'POST', body: JSON.stringify(body), headers: { 'content-type': 'application/json' }, dispatcher: agent });
  const text = await answer.body.text();
  if (answer.statusCode >= 300) throw new Error(text);
  return JSON.parse(text) as Record<string, unknown>;
}

/** Reads a draft on a socket that searches for stamps, so that the client is not the bottleneck. */
async function read(port: number, id: string): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  await once(socket, 'connect');
  socket.on('data', (data: Buffer) => {
    const now = performance.now();
    for (let at = data.indexOf(STAMP); at >= 0; at = data.indexOf(STAMP, at + 1)) latencies.push(now - Number(data.toString('latin1', at + STAMP.length, data.indexOf(';', at))));
  });
  socket.write(`GET /v1/contexts/${id}/drafts/a/stream HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`);
  return socket;
}

type Write = (i: number, text: string) => Promise<void>;

/** One client for each answer writes for `ms`: every `intervalMs`, or as fast as it is answered. Returns the number of writes. */
async function writeAll(ms: number, intervalMs: number, write: Write): Promise<number> {
  let written = 0;
  const until = performance.now() + ms;
  await Promise.all(Array.from({ length: ANSWERS }, async (_, i) => {
    for (let due = performance.now() + Math.random() * intervalMs; performance.now() < until; due += intervalMs) {
      if (intervalMs > 0) await pause(Math.max(0, due - performance.now()));
      await write(i, `sent:${performance.now().toFixed(2)}; some words of an answer`);
      written++;
    }
  }));
  return written;
}

function percentile(share: number): string {
  const sorted = latencies.toSorted((a, b) => a - b);
  return (sorted[Math.floor(sorted.length * share)] ?? 0).toFixed(1);
}

const cluster = await ClusterProcesses.start(3, { FASTPACA_LOG_LEVEL: 'warn' });
try {
  const urls = cluster.nodes.map(({ url }) => url);
  const base = (i: number): string => `${urls[i % 3]}/v1/contexts/c-${i}`;
  const cpuSeconds = async (): Promise<number> => {
    const texts = await Promise.all(urls.map(async (url) => (await call(`${url}/metrics`)).text));
    return texts.reduce((sum, text) => sum + Number(/^process_cpu_seconds_total (\S+)$/m.exec(text)?.[1]), 0);
  };
  /** Microseconds of CPU time on all nodes together for each write, at full speed. */
  const costOf = async (write: Write): Promise<number> => {
    const before = await cpuSeconds();
    const written = await writeAll(ROUND_MS, 0, write);
    return (((await cpuSeconds()) - before) / written) * 1e6;
  };
  const offsets = new Array<number>(ANSWERS).fill(0);
  for (let i = 0; i < ANSWERS; i++) {
    await call(base(i), 'PUT', {});
    await post(`${base(i)}/drafts`, { id: 'a' });
  }
  const addChunk = async (i: number, text: string): Promise<void> => {
    offsets[i] = Number((await post(`${base(i)}/drafts/a`, { offset: offsets[i], chunks: [{ type: 'text-delta', id: '0', delta: text }] }))['offset']);
  };
  const append = async (i: number, text: string): Promise<void> => {
    await post(`${base(i)}/messages`, { message: { role: 'assistant', parts: [{ type: 'text', text }] } });
  };
  for (const write of [append, addChunk]) await writeAll(WARM_UP_MS, 0, write);
  const costs: [append: number, chunk: number][] = [];
  for (let round = 0; round < ROUNDS; round++) costs.push([await costOf(append), await costOf(addChunk)]);
  const [appendCost, chunkCost] = [0, 1].map((kind) => costs.reduce((sum, cost) => sum + (cost[kind] ?? 0), 0) / ROUNDS);

  const readers = await Promise.all(offsets.map((_, i) => read(cluster.node((i + 1) % 3).port, `c-${i}`)));
  await writeAll(WARM_UP_MS, INTERVAL_MS, addChunk);
  latencies = [];
  const written = await writeAll(LATENCY_MS, INTERVAL_MS, addChunk);
  for (const socket of readers) socket.destroy();
  const latency = `${percentile(0.5)} / ${percentile(0.99)} ms`;
  console.log('| Answers at a time | Chunks | Chunk to a reader on another node p50 / p99 | CPU of a chunk | CPU of an append |\n|--:|--:|--:|--:|--:|');
  console.log(`| ${ANSWERS} | ${Math.round((written / LATENCY_MS) * 1000)}/s | ${latency} | ${chunkCost?.toFixed(0)} µs | ${appendCost?.toFixed(0)} µs |`);
} finally {
  await cluster.stop();
  await agent.close();
}
