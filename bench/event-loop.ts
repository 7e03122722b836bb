/**
 * Longest turn of a node's event loop during one heavy request, in CPU time of that thread, so that other load on the
 * machine does not count. The node runs in this process, its client on another thread. `npm run bench -- event-loop [WORD]`: only rows with that word. Prints a markdown
 * table for docs/benchmarks.md.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { Agent, request } from 'undici';
import { loadConfig } from '../src/config/config.ts';
import type { LogFields, NodeLogger } from '../src/telemetry/log.ts';

const ROUNDS = 2;
const PORT = 45_107;
const WORDS = 'The quick brown fox jumps over the lazy dog. ';
const MB = 1_000_000;

interface Step {
  readonly name: string;
  readonly method: string;
  readonly path: string;
  readonly body?: string;
}

interface Report {
  readonly name: string;
  readonly status: number;
  readonly bytes: number;
  readonly ms: number;
}

const text = (value: string): object => ({ type: 'text', text: value });
const one = (...parts: readonly object[]): object => ({ role: 'user', parts, token_count: 5 });
const many = (count: number, message: (i: number) => object): string => JSON.stringify({ messages: Array.from({ length: count }, (_, i) => message(i)) });
const counted = (value: string): string => JSON.stringify({ message: { role: 'user', parts: [text(value)] } });

/** Measured calls, in order. The first three contexts are filled before. */
function steps(): Step[] {
  const append = (name: string, body: string): Step => ({ name: `append ${name}`, method: 'POST', path: 'new/messages', body });
  const image = { type: 'image', source: { type: 'base64', media_type: 'image/png', data: 'A'.repeat(8000) } };
  const nested = (depth: number): object => (depth === 0 ? text('A'.repeat(1800)) : { type: 'file', content: nested(depth - 1) });
  return [
    { name: 'nothing', method: 'GET', path: 'new' },
    ...['tools', 'large', 'small'].flatMap((context) => [
      { name: `${context}: window for=openai`, method: 'GET', path: `${context}/context?full=true&for=openai` },
      { name: `${context}: window`, method: 'GET', path: `${context}/context?full=true` },
      { name: `${context}: tail of 1000`, method: 'GET', path: `${context}/tail?limit=1000` },
      { name: `${context}: explain`, method: 'GET', path: `${context}/context?explain=true&full=true&limit=1000` },
    ]),
    { name: 'small: compact, all kept that may be', method: 'POST', path: 'small/compact', body: '{"replacement":[],"keep_from_seq":45905}' },
    append('8 MB of images in tool results', many(8, () => one({ type: 'tool_result', tool_use_id: 'x', content: Array(120).fill(image) }))),
    append('8 MB of media within media', many(8, () => one({ type: 'x', content: Array(300).fill(nested(50)) }))),
    append('8 MB of brackets', many(8, () => one({ type: 'x', v: Array(330_000).fill([]) }))),
    append('8 MB in 1000 messages', many(1000, () => one(text(WORDS.repeat(180))))),
    append('4096 tool calls', many(8, (i) => one(...Array.from({ length: 512 }, (_, n) => ({ type: 'tool-call', toolCallId: `${i}-${n}-${Math.random()}` }))))),
    append('1 MB of one letter', counted('a'.repeat(MB))),
    append('1 MB of base64', counted(Buffer.from(Array.from({ length: (MB * 3) / 4 }, (_, i) => (i * 2654435761) >>> 24)).toString('base64'))),
    append('1 MB of English', counted(WORDS.repeat(MB / WORDS.length))),
    append('10 KB of English', counted(WORDS.repeat(220))),
    append('1 KB of English', counted(WORDS.repeat(22))),
  ];
}

/** Fills the contexts that are asked for: 25 MB of tool results, 33 MB in 35 messages, and 50,000 short messages. */
async function fill(contexts: ReadonlySet<string>, ask: (step: Omit<Step, 'name'>) => Promise<{ status: number }>): Promise<void> {
  const must = async (step: Omit<Step, 'name'>, status: number): Promise<void> => {
    const answer = await ask(step);
    if (answer.status !== status) throw new Error(`${step.method} ${step.path}: ${answer.status}`);
  };
  const settings = JSON.stringify({ token_budget: 100_000_000, policy: { strategy: 'manual' } });
  for (const id of ['tools', 'large', 'small', 'new']) await must({ method: 'PUT', path: id, body: settings }, 201);
  const rows = Array.from({ length: 100 }, (_, id) => ({ id, text: WORDS.repeat(5) }));
  for (let batch = 0; contexts.has('tools') && batch < 10; batch++) {
    const body = many(200, (i) => {
      const toolCallId = `call-${batch}-${i >> 1}`;
      return i % 2 === 0 ? one({ type: 'tool-call', toolCallId, toolName: 'search', input: { i } }) : one({ type: 'tool-result', toolCallId, toolName: 'search', output: { type: 'json', value: { rows } } });
    });
    await must({ method: 'POST', path: 'tools/messages', body }, 201);
  }
  for (let batch = 0; contexts.has('large') && batch < 5; batch++) await must({ method: 'POST', path: 'large/messages', body: many(7, () => one(text(WORDS.repeat(21_000)))) }, 201);
  for (let batch = 0; contexts.has('small') && batch < 50; batch++) await must({ method: 'POST', path: 'small/messages', body: many(1000, () => one(text('Yes.'))) }, 201);
}

/** The client's thread: makes a request when told to begin, and reports it. */
async function drive(only: string): Promise<void> {
  const port = parentPort;
  if (port === null) return;
  const agent = new Agent({ connections: 1, bodyTimeout: 120_000, headersTimeout: 120_000 });
  const ask = async ({ method, path, body }: Omit<Step, 'name'>): Promise<{ status: number; bytes: number }> => {
    const answer = await request(`http://127.0.0.1:${PORT}/v1/contexts/${path}`, { method, body: body ?? null, headers: { 'content-type': 'application/json' }, dispatcher: agent });
    return { status: answer.statusCode, bytes: (await answer.body.arrayBuffer()).byteLength };
  };
  const wanted = steps().filter(({ name }) => name.includes(only));
  await fill(new Set(wanted.map(({ path }) => path.split('/')[0] ?? '')), ask);
  for (const step of wanted) {
    for (let round = 0; round < ROUNDS; round++) {
      port.postMessage('begin');
      await new Promise((resolve) => port.once('message', resolve));
      const start = performance.now();
      const answer = await ask(step);
      port.postMessage({ name: step.name, ms: performance.now() - start, ...answer } satisfies Report);
      await new Promise((resolve) => port.once('message', resolve));
    }
  }
  await agent.close();
  port.close();
}

/** The longest turn of this thread's event loop since `reset`, in milliseconds of its processor time. */
class Turns {
  longest = 0;
  private last = 0;
  private isOn = false;

  reset(): void {
    this.longest = 0;
    this.last = spent();
    this.isOn = true;
    setImmediate(() => this.turn());
  }

  /** The turn at hand counts too: an answer may have been written in it. */
  stop(): void {
    this.longest = Math.max(this.longest, spent() - this.last);
    this.isOn = false;
  }

  private turn(): void {
    const now = spent();
    this.longest = Math.max(this.longest, now - this.last);
    this.last = now;
    if (this.isOn) setImmediate(() => this.turn());
  }
}

function spent(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

async function measure(only: string): Promise<void> {
  const { Node } = await import('../src/node.ts');
  const directory = await mkdtemp(join(tmpdir(), 'event-loop-'));
  const say = (fields: LogFields, message: string): void => void process.stderr.write(`${message} ${JSON.stringify(fields)}\n`);
  const quiet = (): void => undefined;
  const logger: NodeLogger = { debug: quiet, info: quiet, warn: quiet, error: say, setNode: quiet };
  const fail = (error: Error): void => {
    throw error;
  };
  const node = await Node.start(loadConfig({ FASTPACA_HOST: '127.0.0.1', PORT: String(PORT), FASTPACA_RAFT_DATA_DIR: directory, FASTPACA_REQUEST_TIMEOUT_MS: '60000' }), logger, { fatal: fail, restart: () => fail(new Error('the node wants to restart')) });
  try {
    while ((await fetch(`http://127.0.0.1:${PORT}/health/ready`)).status !== 200) await new Promise((resolve) => setTimeout(resolve, 50));
    const turns = new Turns();
    const best = new Map<string, { held: number; ms: number; rounds: number }>();
    process.stdout.write('| request | answer | took | longest turn of the loop |\n| -- | --: | --: | --: |\n');
    const worker = new Worker(new URL(import.meta.url), { workerData: only });
    worker.on('message', (message: 'begin' | Report) => {
      if (message === 'begin') {
        turns.reset();
        return worker.postMessage('go');
      }
      turns.stop();
      const { name, ms, status, bytes } = message;
      const before = best.get(name) ?? { held: Infinity, ms: Infinity, rounds: 0 };
      const now = { held: Math.min(turns.longest, before.held), ms: Math.min(ms, before.ms), rounds: before.rounds + 1 };
      best.set(name, now);
      if (now.rounds === ROUNDS) process.stdout.write(`| ${name} | ${status}, ${(bytes / MB).toFixed(1)} MB | ${now.ms.toFixed(0)} ms | ${now.held.toFixed(1)} ms |\n`);
      worker.postMessage('go');
    });
    await new Promise((resolve, reject) => worker.once('error', reject).once('exit', resolve));
  } finally {
    await node.close();
    await rm(directory, { recursive: true, force: true });
  }
}

if (isMainThread) await measure(process.argv[2] ?? '');
else await drive(String(workerData));
