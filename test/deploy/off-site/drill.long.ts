/**
 * The drill: three nodes with an archive are backed up to S3 under writes. A purged conversation
 * comes back alone, then everything after the loss of all disks. The idle conversations are cold.
 * The commands are those of the docs.
 */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { parseEnv } from 'node:util';
import { PostgresServer } from '../../support/postgres/postgres.ts';
import { call, ClusterProcesses, until } from '../../support/processes.ts';
import { createContexts, RetryingClient, textsOf, Writers } from '../../support/retrying.ts';
import { settingOf } from '../systemd.ts';
import { Bucket } from './bucket.ts';
import { quickKey } from './quick-key.ts';
import { documented, Terminal, type Variables } from './terminal.ts';

const NIGHT = '/backup/2026-12-23';
const PAGE = 'docs/off-site.md';
const LOST = 'support-17';
const MESSAGES = 60;
const FILE = Buffer.concat(
  Array.from({ length: 2000 }, (_, i) => hash('sha256', `${i}`, 'buffer')),
);
/** The tenant's conversation has the id of another one. */
const CONVERSATIONS = [
  { id: LOST, word: 'walrus', tenant: null },
  { id: 'neighbour', word: 'narwhal', tenant: null },
  { id: LOST, word: 'pelican', tenant: 'acme' },
] as const;

interface Conversation {
  readonly id: string;
  readonly tenant: string | null;
  readonly word: string;
}

const bucket = new Bucket();
let postgres: PostgresServer;
let cluster: ClusterProcesses;
let terminal: Terminal;
let writers: Writers;
/** Texts of the writers, as acknowledged before the last backup began. */
let acknowledged = new Map<string, string[]>();
let original: unknown[] = [];

const urls = (): string[] => cluster.nodes.map(({ url }) => url);
const text = (content: string) => ({ role: 'user', content });

async function send(of: Conversation, request: string, body?: unknown, nodes = urls()) {
  const [method, path = ''] = request.split(' ');
  const headers = of.tenant === null ? {} : { 'fastpaca-tenant': of.tenant };
  const url = `/v1${path.replace('~', `/contexts/${of.id}`)}`;
  const once = method === 'POST' ? { 'idempotency-key': hash('sha1', JSON.stringify(body)) } : {};
  const answer = await new RetryingClient(nodes).send(url, method, body, { ...headers, ...once });
  assert.ok(answer.status < 300, `${request}: ${answer.text}`);
  return answer.json;
}

/** A file, an edit and a summary, all among the messages that the nodes trim. */
async function write(of: Conversation): Promise<void> {
  const image = {
    type: 'image_url',
    image_url: { url: `data:image/png;base64,${FILE.toString('base64')}` },
  };
  const messages = Array.from({ length: MESSAGES - 1 }, (_, i) => text(`${of.word} ${i + 2}`));
  await send(of, 'PUT ~', { token_budget: 100_000, metadata: { animal: of.word } });
  await send(of, 'POST ~/messages', {
    messages: [{ role: 'user', content: [image] }, ...messages],
  });
  await send(of, 'PUT ~/messages/2', { message: text(`${of.word} corrected`) });
  const summary = { replacement: [text(`So far: ${of.word}`)], keep_from_seq: MESSAGES - 1 };
  await send(of, 'POST ~/compact', summary);
}

/** All that a client sees of a conversation's content. */
async function read(of: Conversation, nodes = urls()) {
  const get = (path: string) => send(of, `GET ${path}`, undefined, nodes);
  return {
    metadata: (await get('~'))['metadata'],
    messages: (await get('~/messages?include=all'))['messages'],
    window: (await get('~/context'))['messages'],
  };
}

const readAll = (nodes = urls()) => Promise.all(CONVERSATIONS.map((of) => read(of, nodes)));

/** Waits until search finds exactly so many messages with the word. */
async function searchFinds(of: Conversation, word: string, count: number): Promise<void> {
  let found = -1;
  const agrees = async (): Promise<boolean> => {
    const { results } = await send(of, `GET /search?q=${word}&limit=1000`);
    found = Array.isArray(results) ? results.length : -1;
    return found === count;
  };
  await until(`search to find ${count} × ${word}`, agrees, 30_000, async () => `found ${found}`);
}

/** Runs a code block, with its folders inside that of the test. */
function type(block: string, env: Variables = {}, code = 0): Promise<string> {
  return terminal.run(block.replace(/(?<=[ =])\/(?=backup\/|(var\/)?tmp\b)/g, ''), env, code);
}

function backUp(env: Variables = {}, code = 0): Promise<string> {
  const [command = ''] = settingOf('fastpaca-backup.service', 'ExecStart');
  return type(command.replace('/usr/local/bin/', ''), { ...settings(), ...env }, code);
}

/** backup.env, with this bucket in place of the example. */
function settings(): Variables {
  const example = parseEnv(documented(PAGE, 'RESTIC_PASSWORD='));
  const own = { ...bucket.variables(), RESTIC_PASSWORD: 'the-password-of-the-drill' };
  assert.deepEqual(Object.keys(example).toSorted(), Object.keys(own).toSorted());
  return own;
}

/** Gets a backup back, with nothing but backup.env. */
async function getBack(which: 'first' | 'last'): Promise<void> {
  rmSync(join(terminal.dir, 'backup'), { recursive: true, force: true });
  const list = documented(PAGE, '. ./backup.env');
  const ids = (await type(list)).match(/^[0-9a-f]{8}(?= )/gm) ?? [];
  const restore = documented(PAGE, 'restic restore');
  await type(list + restore.replace('SNAPSHOT', ids.at(which === 'first' ? 0 : -1) ?? ''));
}

/** One line of a code block. */
function line(page: string, part: string): string {
  const lines = documented(page, part).split('\n');
  return lines.find((each) => each.includes(part))?.replace(/^\$ /, '') ?? '';
}

const records = async () => (await type('fastpaca cluster events')).match(/(?<=A backup )\w+/g);

before(async () => {
  postgres = await PostgresServer.start();
  cluster = await ClusterProcesses.start(3, {
    FASTPACA_CLUSTER_SECRET: 'the-secret-of-the-drill',
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    FASTPACA_TAIL_KEEP: '5',
    FASTPACA_COLD_AFTER_MS: '2000',
  });
  await bucket.start(join(cluster.dir, 's3'));
  terminal = new Terminal(join(cluster.dir, 'operator'), { FASTPACA_URL: urls().join() });
  mkdirSync(join(terminal.dir, 'var/tmp'), { recursive: true });
  const lines = Object.entries(settings()).map((pair) => `${pair.join('=')}\n`);
  writeFileSync(join(terminal.dir, 'backup.env'), lines.join(''));
  await Promise.all(CONVERSATIONS.map(write));
  original = await readAll();
  for (const part of [FILE.toString('base64'), 'walrus 2"', 'walrus corrected', 'So far: walrus']) {
    assert.ok(JSON.stringify(original[0]).includes(part), part.slice(0, 20));
  }
  for (const of of CONVERSATIONS) await searchFinds(of, of.word, MESSAGES - 1);
  await until('the nodes to trim', async () => {
    const infos = await Promise.all(CONVERSATIONS.map((of) => send(of, 'GET ~')));
    return infos.every((info) => Number(info['trimmed_seq']) > MESSAGES / 2);
  });
  await until('the conversations to cool', async () => {
    const metrics = await call(`${cluster.node(0).url}/metrics`);
    return metrics.text.includes(`fastpaca_contexts_cold ${CONVERSATIONS.length}\n`);
  });
});
after(async () => {
  await writers?.stop();
  await bucket.stop();
  await cluster?.stop();
  await postgres?.remove();
});

test('a backup under writes reaches the bucket, where nothing can be read', async () => {
  writers = new Writers(urls(), await createContexts(cluster.node(0).url, 'busy', 4), 500);
  await until('appends to flow', () => writers.count > 24);
  await backUp();
  assert.deepEqual(await records(), ['finished']);
  assert.deepEqual(readdirSync(join(terminal.dir, 'var/tmp')), []);
  const objects = Buffer.concat(await bucket.objects());
  assert.ok(objects.length > FILE.length, `${objects.length} bytes`);
  await bucket.replaceKeys(await quickKey(terminal, settings()));
  // The files of a backup are compressed, so their own bytes must be absent too.
  await type('restic restore latest --target plain', settings());
  const plain = readdirSync(join(terminal.dir, 'plain')).map((name) =>
    readFileSync(join(terminal.dir, 'plain', name)),
  );
  const samples = plain.map((bytes) => bytes.subarray(-24));
  for (const sample of ['walrus', LOST, 'cluster_id', 'manifest.json', ...samples]) {
    assert.ok(!objects.includes(sample), String(sample));
  }
});

test('a failed upload is not recorded as a backup', async () => {
  assert.match(await backUp(bucket.variables('reader'), 1), /Access Denied/);
  assert.deepEqual(await records(), ['finished', 'failed']);
  assert.deepEqual(readdirSync(join(terminal.dir, 'var/tmp')), []);
});

test('a purged conversation comes back alone, from the backup before the mistake', async () => {
  const [lost, neighbour] = CONVERSATIONS;
  await type(`fastpaca rm --purge --yes ${LOST}`);
  const purge = `${cluster.node(0).url}/v1/contexts/${LOST}?purge=true`;
  await until('the erasure', async () => (await call(purge, 'DELETE')).status === 204);
  await searchFinds(lost, lost.word, 0);
  await send(neighbour, 'POST ~/messages', { message: text('written after the first backup') });
  original[1] = await read(neighbour);

  await getBack('first');
  const restore = line('docs/undo.md', `--context ${LOST}`);
  await type(restore.replace(/(?<=restore )\S+/, NIGHT).replace(/http:\S+/, cluster.node(2).url));
  assert.deepEqual(await readAll(), original);
  await searchFinds(lost, lost.word, MESSAGES - 1);
});

test('a cold tenant is copied by its export, and comes back from the backup', async () => {
  const of = CONVERSATIONS[2];
  await type(line('docs/backup.md', 'export --all --tenant'));
  await type(line('docs/backup.md', 'import acme.jsonl').replace(/acme$/, 'copy'));
  const partsIn = async (tenant: string) => {
    const { messages } = await send({ ...of, tenant }, 'GET ~/messages');
    assert.ok(Array.isArray(messages) && messages.length === MESSAGES);
    return messages.map(({ parts }) => parts);
  };
  assert.deepEqual(await partsIn('copy'), await partsIn('acme'));

  await send(of, 'DELETE ~?purge=true');
  await searchFinds(of, of.word, 0);
  await type(`fastpaca restore ${NIGHT} --tenant acme`);
  assert.deepEqual(await readAll(), original);
});

test('a trial reads an earlier backup beside the running cluster, and changes nothing', async () => {
  acknowledged = structuredClone(writers.acked);
  await backUp();
  await send(CONVERSATIONS[1], 'POST ~/messages', { message: text('unsaved') });
  await searchFinds(CONVERSATIONS[1], 'unsaved', 1);
  await writers.stop();
  assert.deepEqual(writers.totals().failures, []);
  await getBack('first');
  // The running cluster advances `step` all the time.
  const claim = `SELECT to_jsonb(a) - 'step' AS claim FROM fastpaca_archive a`;
  const state = async () => [await readAll(), await postgres.query(claim)];
  const untouched = await state();
  const report = await type(documented(PAGE, '--trial'), cluster.node(0).env);
  assert.match(report, /every message was read back.*archived +[1-9]/s);
  assert.match(report, /\ncold +[1-9]/);
  assert.deepEqual(await state(), untouched);
});

test('everything comes back after the loss of all disks and the database', async () => {
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  for (const node of cluster.nodes) rmSync(node.dir, { recursive: true });
  rmSync(join(terminal.dir, '.cache'), { recursive: true });
  await postgres.remove();

  postgres = await PostgresServer.start();
  for (const node of cluster.nodes) node.env['DATABASE_URL'] = postgres.url;
  await getBack('last');
  // The pod that restores in Kubernetes has the variables of backup.env too.
  const env = { ...settings(), BACKUP_KEEP: 'all', ...cluster.node(0).env };
  await type(line('docs/backup.md', `restore ${NIGHT}  `), env);
  for (const node of cluster.nodes) node.start();
  await cluster.ready();

  for (const { url } of cluster.nodes) assert.deepEqual(await readAll([url]), original);
  for (const of of CONVERSATIONS) await searchFinds(of, of.word, MESSAGES - 1);
  await searchFinds(CONVERSATIONS[1], 'corrected', 2);
  await searchFinds(CONVERSATIONS[1], 'unsaved', 0);
  for (const [id, texts] of acknowledged) {
    const restored = await textsOf(cluster.node(1).url, id);
    assert.deepEqual(restored.slice(0, texts.length), texts);
    await searchFinds(CONVERSATIONS[1], `busy&prefix=${id}`, restored.length);
  }
  // It takes the place of the message that the backup lacks.
  await send(CONVERSATIONS[1], 'POST ~/messages', { message: text('afterwards') });
  await searchFinds(CONVERSATIONS[1], 'afterwards', 1);
  await backUp();
  assert.equal((await records())?.at(-1), 'finished');
});
