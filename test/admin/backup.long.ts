/** A backup of four nodes under load, continued after a kill, becomes a new cluster with equal answers. Bad backups are refused. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdir, readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { backup } from '../../cli/src/backup/backup.ts';
import { restoreCommand } from '../../src/admin/index.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { answersAbout, assertReplayed, createKinds } from '../service/conversation-kinds.ts';
import { call, startCluster, type NodeProcess, until } from '../support/processes.ts';
import { commandOf, execute } from '../support/programs.ts';
import { createContexts, textsOf, Writers } from '../support/retrying.ts';

const [PROGRAM, ...ARGUMENTS] = commandOf('cli/fastpaca.js');
let startedAt = '';
let loadedAt = '';
/** Texts of the contexts under load, as acknowledged before the backup began. */
let acknowledged = new Map<string, string[]>();
const cluster = await startCluster(4, { FASTPACA_CLUSTER_SECRET: 'secret-of-the-backup-test' });
const restored = await cluster.add('restored');
const folder = join(cluster.dir, 'backup');
const ids = await createKinds(cluster.node(0).url);
const answers = await answersAbout(cluster.node(0).url, ids);

async function assertRefused(from: string, reason: RegExp): Promise<void> {
  const { code, out, err } = await restoreCommand(from, restored.env);
  assert.deepEqual([code, out], [1, '']);
  assert.match(err, reason);
  assert.match(err, /^fastpaca: [^\n]+\n$/);
}

/** A folder in which a backup has only its manifest left to write. */
async function nearlyComplete(name: string): Promise<string> {
  const path = join(cluster.dir, name);
  await cp(folder, path, { recursive: true, filter: (file) => !file.includes('manifest') });
  const { cluster_id } = JSON.parse(await readFile(join(folder, 'manifest.json'), 'utf8'));
  await writeFile(join(path, 'unfinished.json'), JSON.stringify({ cluster_id, started_at: startedAt, with_archive: false }));
  return path;
}

test('the copy of a group has the messages that were acknowledged right before', async () => {
  const group = groupOf('fresh');
  for (const node of cluster.nodes) {
    const text = `acknowledged before ${node.name} was asked`;
    await call(`${cluster.node(0).url}/v1/contexts/fresh/messages`, 'POST', { message: { role: 'user', content: text }, create: true });
    const copy = await fetch(`${node.url}/v1/cluster/groups/${group}/backup`);
    assert.ok(Buffer.from(await copy.arrayBuffer()).includes(text), text);
  }
});

test('a killed backup is incomplete, and goes on when it runs again', async (t) => {
  const { url } = cluster.node(1);
  loadedAt = new Date().toISOString();
  const writers = new Writers(cluster.nodes.map((node) => node.url), await createContexts(url, 'busy', 16), 200);
  t.after(() => writers.stop());
  await until('appends to flow', () => writers.count > 32);
  acknowledged = structuredClone(writers.acked);
  const child = spawn(PROGRAM, [...ARGUMENTS, 'backup', folder, '--url', url], { stdio: 'inherit' });
  const copied = async (): Promise<string[]> => (await readdir(folder).catch(() => [])).filter((name) => /^group.*zst$/.test(name));
  await until('some groups to be copied', async () => (await copied()).length > 5);
  child.kill('SIGKILL');
  await once(child, 'exit');
  const [first = ''] = await copied();
  const { mtimeMs } = await stat(join(folder, first));
  await assertRefused(folder, /is incomplete: run it again/);
  const begun = JSON.parse(await readFile(join(folder, 'unfinished.json'), 'utf8'));
  startedAt = begun.started_at;
  const { code, out, err } = await execute('cli/fastpaca.js', ['backup', folder, '--url', url], { cwd: cluster.dir, env: {} });
  assert.deepEqual([code, err], [0, `fastpaca: note: continuing the backup that began at ${startedAt}: it may lack later writes\n`]);
  assert.match(out, /^Saved the cluster to .* with every message acknowledged before /);
  assert.equal((await stat(join(folder, first))).mtimeMs, mtimeMs, 'a complete group was copied again');
  await assert.rejects(backup({ urls: [url], apiKey: '', folder }), /holds a complete backup: choose another folder/);
  assert.ok(out.includes(startedAt), 'the first groups are as old as the first run');
  assert.deepEqual([(await stat(folder)).mode & 0o777, (await stat(join(folder, first))).mode & 0o777], [0o700, 0o600]);
});

test('an answer that is cut off is asked for again, and a folder of other files is refused', async () => {
  const options = { urls: [cluster.node(0).url], apiKey: '', folder: join(cluster.dir, 'other') };
  await assert.rejects(backup({ ...options, folder: cluster.dir }), /is not empty and holds no backup/);
  await cp(folder, options.folder, { recursive: true, filter: (path) => !/manifest|group-007/.test(path) });
  const begin = (cluster_id: unknown) => writeFile(join(options.folder, 'unfinished.json'), JSON.stringify({ cluster_id }));
  await begin('another');
  await assert.rejects(backup(options), /unfinished backup of cluster another/);
  await begin((await call(`${cluster.node(0).url}/v1/cluster`)).json['cluster_id']);
  let asked = 0;
  await backup({ ...options, fetch: async (url, init) => (String(url).endsWith('/7/backup') && ++asked === 1 ? new Response('cut off') : fetch(url, init)) });
  assert.equal(asked, 2);
  asked = 0;
  const refusing: typeof fetch = async (url, init) => (String(url).endsWith('/7/backup') && ++asked > 0 ? Response.json({ message: 'The key is unknown.' }, { status: 401 }) : fetch(url, init));
  await assert.rejects(backup({ ...options, folder: join(cluster.dir, 'refused'), fetch: refusing }), /group 7 cannot be copied: The key is unknown\. The backup is incomplete/);
  assert.equal(asked, 1, 'a permanent error was retried');
});

test('a backup that is ended counts as failed, and begins again after an hour', async () => {
  const { url } = cluster.node(0);
  const stale = join(cluster.dir, 'stale');
  const child = spawn(PROGRAM, [...ARGUMENTS, 'backup', stale, '--url', url], { stdio: 'ignore' });
  await until('a group to be copied', async () => (await readdir(stale).catch((): string[] => [])).includes('group-000.zst'));
  child.kill('SIGTERM');
  assert.deepEqual(await once(child, 'exit'), [143, null]);
  assert.match((await call(`${url}/v1/cluster/jobs`)).text, /it was interrupted/);
  await writeFile(join(stale, 'group-000.zst'), 'old');
  const now = new Date();
  await utimes(stale, now, new Date(now.getTime() - 3_700_000));
  const { started_at, files } = await backup({ urls: [url], apiKey: '', folder: stale });
  assert.ok(started_at >= now.toISOString() && files[0]?.bytes !== 3);
});

test('a backup counts if the command of --then succeeds, and every node keeps the record', async () => {
  const run = (name: string, then: string) => execute('cli/fastpaca.js', ['backup', name, '--then', then, '--json', '--url', cluster.node(0).url], { cwd: cluster.dir, env: {} });
  const uploaded = await run('a "$(b)"; c', 'cd / && ls "$BACKUP_FOLDER" | grep manifest.json');
  assert.deepEqual([uploaded.code, uploaded.err, JSON.parse(uploaded.out).folder], [0, 'manifest.json\n', 'a "$(b)"; c']);
  const failed = await run('not-uploaded', 'PASSWORD=secret; exit 7');
  assert.deepEqual([failed.code, failed.err], [1, 'fastpaca: the backup failed: the command of --then exited with 7. The copy before it was complete.\n']);
  assert.equal((await run('never-begun', ' ')).code, 2);
  await cluster.node(0).restart('SIGKILL');
  const recorded = async ({ url }: NodeProcess) => (await (await fetch(`${url}/metrics`)).text()).match(/^fastpaca_backup_\w+ [1-9].*/gm) ?? [];
  await until('all nodes to agree', async () => {
    const all = await Promise.all([0, 1, 2, 3].map((i) => recorded(cluster.node(i))));
    return all.every((lines) => lines.length === 2 && lines.join() === all[0]?.join());
  });
  const { out } = await execute('cli/fastpaca.js', ['cluster', 'events', '--url', cluster.node(0).url], { cwd: cluster.dir, env: {} });
  assert.deepEqual(out.match(/A backup .*/g)?.slice(-2), ['A backup finished.', 'A backup failed: the command of --then exited with 7']);
});

test('a backup records its failure, however often it gets SIGTERM', async () => {
  const { url } = cluster.node(0);
  const last = async () => (await execute('cli/fastpaca.js', ['cluster', 'events', '--url', url], { cwd: cluster.dir, env: {} })).out.match(/A backup .*/g)?.at(-1);
  const then = `trap '' TERM; while kill $PPID; do sleep 0.01; done 2> /dev/null & exit 8`;
  await execute('cli/fastpaca.js', ['backup', await nearlyComplete('signalled-late'), '--then', then, '--url', url], { cwd: cluster.dir, env: {} });
  assert.equal(await last(), 'A backup failed: the command of --then exited with 8');
  const early = join(cluster.dir, 'signalled-early');
  const child = spawn(PROGRAM, [...ARGUMENTS, 'backup', early, '--url', url], { stdio: 'ignore' });
  await until('a group to be copied', async () => (await readdir(early).catch((): string[] => [])).includes('group-000.zst'));
  await until('the end', () => !child.kill('SIGTERM'));
  assert.equal(await last(), 'A backup failed: it was interrupted');
});

test('SIGTERM ends a backup whose record gets no answer', async (t) => {
  const { url, pid } = cluster.node(0);
  t.after(() => process.kill(pid, 'SIGCONT'));
  const then = `trap '' TERM; kill -STOP ${pid}; while kill $PPID; do sleep 0.1; done > /dev/null 2>&1 &`;
  const { code } = await execute('cli/fastpaca.js', ['backup', await nearlyComplete('unanswered'), '--then', then, '--url', url], { cwd: cluster.dir, env: {} });
  assert.equal(code, 143);
});

test('a damaged backup, or a data directory in use, is refused before anything is written', async () => {
  const damaged = join(cluster.dir, 'damaged');
  await cp(folder, damaged, { recursive: true });
  const path = join(damaged, 'group-100.zst');
  const bytes = await readFile(path);
  bytes[20] = (bytes[20] ?? 0) ^ 1;
  await writeFile(path, bytes);
  await assertRefused(damaged, /group-100\.zst is damaged, and nothing was restored/);
  const manifest = JSON.parse(await readFile(join(folder, 'manifest.json'), 'utf8'));
  for (const [change, reason] of [
    [{ format: 99 }, /has backup format 99/],
    [{ formats: { ...manifest.formats, command: 99 } }, /uses command format 99/],
    [{ files: manifest.files.slice(1) }, /lists 255 files/],
    [{ files: manifest.files.with(100, manifest.files[0]) }, /stays empty/],
  ] as const) {
    await writeFile(join(damaged, 'manifest.json'), JSON.stringify({ ...manifest, ...change }));
    await assertRefused(damaged, reason);
  }
  await mkdir(join(restored.dir, 'db'), { recursive: true });
  await assertRefused(folder, /restored is not empty: it holds db\. Set FASTPACA_RAFT_DATA_DIR to an empty one/);
  await rm(join(restored.dir, 'db'), { recursive: true });
  assert.deepEqual(await readdir(restored.dir), []);
});

test('the backup becomes a new cluster with equal answers', async () => {
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  await mkdir(join(restored.dir, 'lost+found'));
  const { code, out, err } = await execute('cli/fastpaca.js', ['restore', folder], { cwd: cluster.dir, env: restored.env });
  assert.deepEqual([code, err], [0, '']);
  assert.match(out, /node 'restored' is the only member of the new cluster .*\n.* has every message that was acknowledged before .*\n\ngroups +256 restored, 0 begun empty\ncontexts +25, /);
  assert.ok((/^newest +(.+)/m.exec(out)?.[1] ?? '') > loadedAt && out.includes(startedAt), out);
  assert.match(out, /To use an archive, give all nodes a new, empty database/);
  await restored.startReady();
  assert.deepEqual(await answersAbout(restored.url, ids), answers);
  await assertReplayed(restored.url);
  assert.ok((await call(`${restored.url}/v1/cluster/jobs`)).text.includes(`"last_success_at":"${startedAt}"`), 'the alert on the age of backups goes on');
  for (const [id, texts] of acknowledged) assert.deepEqual((await textsOf(restored.url, id)).slice(0, texts.length), texts);
  const [id = ''] = acknowledged.keys();
  const context = `${restored.url}/v1/contexts/${id}`;
  const version = Number((await call(context)).json['version']);
  const { json } = await call(`${context}/messages`, 'POST', { message: { role: 'user', content: 'again' }, if_version: version });
  assert.ok(Number(json['version']) > version + 1_000_002, 'no cursor of the lost cluster names the new message');
});
