/**
 * Erases users with ten conversations each, on three real nodes with Postgres and default settings:
 * several in a row, one beside appends, and one right after the restore of a backup.
 */
import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { inTurns } from '../../src/base/in-turns.ts';
import { PostgresServer } from '../../test/support/postgres/postgres.ts';
import { call, ClusterProcesses, noise, until } from '../../test/support/processes.ts';
import { execute } from '../../test/support/programs.ts';
import { RetryingClient } from '../../test/support/retrying.ts';
import { flag, toggle, WARMUP, whole } from '../flags.ts';
import { Latencies, timed } from '../load/latencies.ts';
import { warmUp } from '../load/loops.ts';
import { textOf } from '../load/text.ts';
import { sampleProcesses } from '../measure/proc.ts';
import { refuse, startProgram } from '../program.ts';

const PER_USER = 10;
const MESSAGES = 36;
const MESSAGE_BYTES = 300;
const WRITERS = 16;
const POLL_MS = 250;
const APPEND_PAUSE_MS = 10;
const WAIT_MS = 900_000;

const { conversations, users, warmup, skipRestore } = startProgram('erasure', {
  conversations: flag(whole, '3000', 'stored conversations'),
  users: flag(whole, '3', 'users who are erased in a row'),
  warmup: WARMUP,
  skipRestore: toggle('leaves out the erasure after a restore'),
});
// Two more users are erased later, and the newer half of the conversations gets appends.
const least = 2 * (users + 2) * PER_USER;
if (conversations < least) refuse(`--conversations must be at least ${least} for these --users`);

function messageOf(which: number): object {
  const parts = [{ type: 'text', text: textOf(which, MESSAGE_BYTES) }];
  return { role: which % 2 === 0 ? 'user' : 'assistant', parts };
}

async function append(cluster: ClusterProcesses, id: string): Promise<void> {
  const url = `${cluster.node(0).url}/v1/contexts/${id}/messages`;
  const { status, text } = await call(url, 'POST', { message: messageOf(0), create: true });
  assert.equal(status, 201, text);
}

async function fill(cluster: ClusterProcesses, postgres: PostgresServer): Promise<void> {
  const client = new RetryingClient(cluster.nodes.map(({ url }) => url));
  await inTurns(Array.from({ length: conversations }), WRITERS, async (_, i) => {
    const path = `/v1/contexts/chat-${i}`;
    await client.send(path, 'PUT', { metadata: { user_id: `u-${Math.floor(i / PER_USER)}` } });
    const messages = Array.from({ length: MESSAGES }, (__, n) => messageOf(i * MESSAGES + n));
    const key = { 'idempotency-key': `fill-${i}` };
    const { status, text } = await client.send(`${path}/messages`, 'POST', { messages }, key);
    assert.ok(status < 300, text);
  });
  const isArchived = async (): Promise<boolean> => {
    await delay(2000);
    const [row] = await postgres.query<{ count: string }>(
      "SELECT count(*) FROM messages WHERE context_id LIKE 'chat-%'",
    );
    return Number(row?.count) === conversations * MESSAGES;
  };
  await until('the archive', isArchived, WAIT_MS);
}

/** Prints the time until 204, and what a node wrote meanwhile, on average. */
async function erase(cluster: ClusterProcesses, user: number, label: string): Promise<void> {
  const pids = cluster.nodes.map(({ pid }) => pid);
  const written = (): number => (sampleProcesses(pids)?.writtenBytes ?? NaN) / pids.length;
  const directory = join(cluster.node(0).dir, 'db');
  const size = readdirSync(directory)
    .map((name) => statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, bytes) => sum + bytes);
  const [start, before] = [performance.now(), written()];
  const url = `${cluster.node(0).url}/v1/contexts?purge=true&metadata.user_id=u-${user}`;
  for (;;) {
    const { status, text } = await call(url, 'DELETE');
    if (status === 204) break;
    assert.ok([202, 503, 504].includes(status) && performance.now() < start + WAIT_MS, text);
    await delay(POLL_MS);
  }
  const seconds = ((performance.now() - start) / 1000).toFixed(1);
  const [wrote, has] = [written() - before, size].map((bytes) => Math.round(bytes / 1e6));
  const load = loadavg()[0]?.toFixed(1);
  console.log(`${label}: ${seconds} s, a node wrote ${wrote} MB and has ${has} MB (load ${load})`);
  for (let i = user * PER_USER; i < (user + 1) * PER_USER; i++) {
    const { status } = await call(`${cluster.node(1).url}/v1/contexts/chat-${i}`);
    assert.equal(status, 404, `chat-${i} answers ${status} after its erasure`);
  }
}

/** Appends to the newer half of the conversations until `work` ends, and prints the latencies. */
async function appendDuring(cluster: ClusterProcesses, work: Promise<void>): Promise<void> {
  const times = new Latencies();
  const ended = work.then(() => true);
  while (!(await Promise.race([ended, delay(APPEND_PAUSE_MS, false)]))) {
    const id = `chat-${conversations - 1 - Math.floor((Math.random() * conversations) / 2)}`;
    times.add(await timed(() => append(cluster, id)));
  }
  const { p50, p99 } = times.percentiles() ?? {};
  console.log(`  ${times.count} appends: p50 ${p50?.toFixed(0)} ms, p99 ${p99?.toFixed(0)} ms`);
}

/** Runs `work` on three nodes that are not started yet, with an empty archive. */
async function withCluster(work: typeof fill): Promise<void> {
  const postgres = await PostgresServer.start();
  const cluster = await ClusterProcesses.create(3, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    // Empty nodes need it to join a restored one.
    FASTPACA_CLUSTER_SECRET: noise(32),
  });
  try {
    await work(cluster, postgres);
  } finally {
    await cluster.stop();
    await postgres.remove();
  }
}

async function startAll(cluster: ClusterProcesses): Promise<void> {
  for (const node of cluster.nodes) node.start();
  for (const node of cluster.nodes) await node.ready(WAIT_MS);
}

async function fastpaca(args: string[], cwd: string, env = {}): Promise<void> {
  const { code, err } = await execute('cli/fastpaca.js', args, { cwd, env });
  assert.equal(code, 0, err);
}

await withCluster(async (cluster, postgres) => {
  await startAll(cluster);
  await warmUp(warmup, (worker) => append(cluster, `warm-up-${worker}`));
  await fill(cluster, postgres);
  console.log(`${conversations} conversations of ${MESSAGES} messages`);
  for (let user = 0; user < users; user++) await erase(cluster, user, `user ${user + 1}`);
  console.log('without an erasure');
  await appendDuring(cluster, delay(5000));
  await appendDuring(cluster, erase(cluster, users, 'beside appends'));
  if (skipRestore) return;
  await fastpaca(['backup', 'backup', '--url', cluster.node(0).url], cluster.dir);
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  await withCluster(async (restored) => {
    await fastpaca(['restore', 'backup'], cluster.dir, restored.node(0).env);
    await startAll(restored);
    await erase(restored, users + 1, 'after a restore');
  });
});
