/**
 * Each recorded request equals what the upstream got, through all that can happen to its
 * conversation. TEST_ROUNDS and TEST_SEED play more and other programs.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { patientCall } from '../jobs/planted-word/site.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, startCluster, until, type NodeProcess } from '../support/processes.ts';
import { execute, ROOT } from '../support/programs.ts';
import { ROUNDS, SEED } from '../support/seed.ts';
import { SEED_DIGITS, startPrograms, type Asked } from './random-program.ts';

/** Each API in each way. */
const PROGRAMS = 9 * ROUNDS;
const EVENTS = ['cuts', 'summaries', 'recalls', 'edits', 'forks', 'retries', 'streams', 'files'];

const programs = await startPrograms();
const postgres = await PostgresServer.start();
const cluster = await startCluster(3, {
  FASTPACA_UPSTREAM_URL: programs.url,
  FASTPACA_ANTHROPIC_URL: programs.url,
  FASTPACA_SUMMARY_MODEL: 'gpt-4o',
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_ARCHIVE_GRACE_MS: '200',
  FASTPACA_TAIL_KEEP: '4',
});
after(async () => {
  await postgres.remove();
  programs.close();
});
const asked: Asked[] = [];

async function play(nodes: readonly NodeProcess[], first: number, count: number): Promise<void> {
  const urls = nodes.map(({ url }) => url);
  const seeds = Array.from({ length: count }, (_, i) => SEED + first + i);
  asked.push(...(await Promise.all(seeds.map((seed) => programs.play(urls, seed)))).flat());
}

async function assertRecorded({ url }: NodeProcess): Promise<void> {
  assert.ok(asked.length > 0);
  for (const { context, id, body } of asked) {
    const { json, text } = await patientCall(`${url}/v1/contexts/${context}/calls/${id}`);
    assert.deepEqual(json['request'] ?? json, JSON.parse(body));
    assert.ok(text.includes(SEED_DIGITS), `${context} ${id} has lost digits`);
  }
}

async function fastpaca({ url }: NodeProcess, ...args: string[]): Promise<void> {
  const options = { cwd: cluster.dir, env: { FASTPACA_URL: url, HOME: cluster.dir } };
  const { code, out, err } = await execute(join(ROOT, 'cli/fastpaca.js'), args, options);
  assert.equal(code, 0, `fastpaca ${args.join(' ')}: ${out}${err}`);
}

test('of random programs', async () => {
  await play(cluster.nodes, 0, PROGRAMS);
  for (const event of EVENTS) assert.ok(programs.tally[event], `the programs had no ${event}`);
  await assertRecorded(cluster.node(0));
});

test('after later edits, votes and removals', async () => {
  const base = `${cluster.node(1).url}/v1/contexts`;
  for (const [context, [first]] of Map.groupBy(asked, (each) => each.context)) {
    const message = { role: 'user', content: 'Other words, which no request has had.' };
    await patientCall(`${base}/${context}/messages/by-id/${first?.id}/metadata`, 'PATCH', {
      metadata: { vote: 'up' },
    });
    const { json } = await patientCall(`${base}/${context}/messages?limit=4`);
    const [one, , three, four] = json['messages'] as { seq: number }[];
    for (const { seq } of [one, three].filter((each) => each !== undefined))
      assert.equal(
        (await patientCall(`${base}/${context}/messages/${seq}`, 'PUT', { message })).status,
        200,
      );
    if (four) await patientCall(`${base}/${context}/messages/${four.seq}`, 'DELETE');
  }
  await assertRecorded(cluster.node(1));
});

test('after a failover', async () => {
  const [dead, ...others] = cluster.nodes;
  await dead?.kill('SIGKILL');
  await assertRecorded(cluster.node(2));
  await play(others, PROGRAMS, 3);
  await dead?.startReady();
  await assertRecorded(cluster.node(0));
});

test('in cold conversations', async () => {
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  await Promise.all(
    cluster.nodes.map((node) => node.startReady({ FASTPACA_COLD_AFTER_MS: '2000' })),
  );
  const isCold = async ({ url }: NodeProcess) =>
    /^fastpaca_contexts_hot 0$/m.test((await call(`${url}/metrics`)).text);
  const areCold = async () => (await Promise.all(cluster.nodes.map(isCold))).every(Boolean);
  await until('all conversations to be cold', areCold, 180_000);
  await assertRecorded(cluster.node(0));
});

test('after a backup and restore', async (t) => {
  await fastpaca(cluster.node(0), 'backup', 'saved');
  const other = (await startCluster(1, {}, t)).node(0);
  await fastpaca(other, 'restore', 'saved', '--prefix', 'seed-', '--yes');
  await assertRecorded(other);
});

test('after an export and import', async (t) => {
  await fastpaca(cluster.node(0), 'export', '--all', '--output', 'chats.jsonl');
  const other = (await startCluster(1, {}, t)).node(0);
  await fastpaca(other, 'import', 'chats.jsonl');
  await assertRecorded(other);
});
