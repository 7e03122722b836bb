/**
 * Reads one long context from the archive and hot storage, on three real nodes and a real Postgres:
 * `npm run bench -- archive [--messages 100000]`.
 */
import assert from 'node:assert/strict';
import { digest, linesOf, marksOf } from '../../test/support/archive/archive-watch.ts';
import { call, ClusterProcesses, until } from '../../test/support/processes.ts';
import { RetryingClient } from '../../test/support/retrying.ts';
import { PostgresServer } from '../../test/support/postgres/postgres.ts';
import { flag, whole } from '../flags.ts';
import { timed } from '../load/latencies.ts';
import { residentMegabytes } from '../measure/resident.ts';
import { startProgram } from '../program.ts';

const BATCH = 100;
const TAIL_KEEP = 100;
const WINDOW_LIMIT = 50;
const DRAINED_MS = 600_000;
/** A paragraph of a conversation; the whole message takes some 400 bytes. */
const TEXT = 'The brakes squeal after rain, although I cleaned the rims and sanded the pads as you said. Could the pads be too hard for these rims, and is there a day this week when somebody could have a look at the bike while I wait?';

async function withCluster(work: (cluster: ClusterProcesses) => Promise<void>): Promise<void> {
  const postgres = await PostgresServer.start();
  try {
    const archive = { FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL: postgres.url, FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '1000', FASTPACA_ARCHIVE_GRACE_MS: '0', FASTPACA_TAIL_KEEP: String(TAIL_KEEP), FASTPACA_LOG_LEVEL: 'warn' };
    const cluster = await ClusterProcesses.start(3, archive);
    try {
      await work(cluster);
    } finally {
      await cluster.stop();
    }
  } finally {
    await postgres.remove();
  }
}

/** Appends `count` messages in batches, reads each batch back at once, and keeps their digests. */
async function fill(client: RetryingClient, id: string, count: number): Promise<string[]> {
  const digests: string[] = [];
  for (let from = 1; from <= count; from += BATCH) {
    const many = Math.min(BATCH, count - from + 1);
    const messages = Array.from({ length: many }, (_, i) => `{"role":"${(from + i) % 2 === 0 ? 'assistant' : 'user'}","parts":[{"type":"text","text":"${id} ${from + i}. ${TEXT}"}],"metadata":{"n":${from + i}.0}}`);
    const answer = await client.send(`/v1/contexts/${id}/messages`, 'POST', `{"messages":[${messages.join(',')}]}`, { 'idempotency-key': `${id}-${from}` });
    assert.equal(answer.status, 201, answer.text);
    const lines = await client.send(`/v1/contexts/${id}/messages?from_seq=${from}&to_seq=${from + many - 1}`, 'GET', undefined, { accept: 'application/x-ndjson' });
    const back = lines.text.split('\n').slice(0, -1);
    assert.equal(back.length, many);
    digests.push(...back.map(digest));
  }
  return digests;
}

async function isSettled(cluster: ClusterProcesses, contexts: number): Promise<boolean> {
  for (const node of cluster.nodes) {
    const marks = await marksOf(node);
    if (marks?.length !== contexts) return false;
    if (!marks.every(({ last_seq: last, archived_seq: archived, trimmed_seq: trimmed }) => archived === last && trimmed === Math.max(0, last - TAIL_KEEP))) return false;
  }
  await new Promise((resolve) => setTimeout(resolve, 200));
  return true;
}

async function readPages(url: string, id: string, messages: number): Promise<void> {
  let seen = 0;
  for (let next: unknown = 1; next !== null; ) {
    const { json } = await call(`${url}/v1/contexts/${id}/messages?limit=1000&from_seq=${String(next)}`);
    const page = json['messages'] as { seq: number }[];
    for (const { seq } of page) assert.equal(seq, ++seen);
    next = json['next_seq'];
  }
  assert.equal(seen, messages);
}

async function read(messages: number): Promise<void> {
  await withCluster(async (cluster) => {
    const id = 'long';
    const client = new RetryingClient(cluster.nodes.map(({ url }) => url));
    assert.equal((await client.send(`/v1/contexts/${id}`, 'PUT', { policy: { strategy: 'last_n', config: { limit: WINDOW_LIMIT } } })).status, 201);
    const digests = await fill(client, id, messages);
    await until('all to be archived', () => isSettled(cluster, 1), DRAINED_MS);
    const { url, pid } = cluster.node(2);
    const coldPagedMs = Math.round(await timed(() => readPages(url, id, messages)));
    const pagedMs = await timed(() => readPages(url, id, messages));
    const before = residentMegabytes(pid);
    const started = performance.now();
    const lines = await linesOf(url, id);
    const exportMs = performance.now() - started;
    assert.deepEqual(lines.map(digest), digests);
    console.log(JSON.stringify({ messages, coldPagedMs, pagedMs: Math.round(pagedMs), exportMs: Math.round(exportMs), exportMegabytes: Math.round(lines.join('\n').length / 2 ** 20), residentBefore: before, residentAfter: residentMegabytes(pid) }));
  });
}

const options = startProgram('archive', {
  messages: flag(whole, '100000', 'archived messages'),
});
await read(options.messages);
