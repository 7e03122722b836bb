/** Backups of a cluster with an archive in a real Postgres, under writes, and every way to restore them. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdir, mkdtemp, readdir, readFile, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { text as textOf } from 'node:stream/consumers';
import { before, test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { backup } from '../../cli/src/backup/backup.ts';
import { BackupFolder } from '../../src/admin/backup-folder.ts';
import { restoreCommand } from '../../src/admin/index.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { RESTORED_MS } from '../../src/contexts/records/archive/archive-marks.ts';
import { answersAbout, createKinds } from '../service/conversation-kinds.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { queryOnce } from '../support/postgres/postgres.ts';
import { call, until, type NodeProcess } from '../support/processes.ts';
import { execute, ROOT, SERVER, SERVER_FLAGS } from '../support/programs.ts';
import { checkOutRelease, RELEASES } from '../support/released.ts';
import { textsOf, Writers } from '../support/retrying.ts';

const SHORT = { policy: { strategy: 'last_n', config: { limit: 4 } } };
const BUSY = ['busy-1', 'busy-2', 'busy-3'];
/** Each of these groups begins with more archived bytes than sockets hold, so its stream can be held up. */
const [EDITED, ERASED] = [11, 12];
const idIn = (group: number, name: string): string => {
  for (let i = 0; ; i++) if (groupOf(`${name}-${i}`) === group) return `${name}-${i}`;
};
const edited = idIn(EDITED, 'late-edit');
const erased = idIn(ERASED, 'late-erasure');
const purged = idIn(ERASED, 'late-purge');
/** Alone in its group and never edited: an edit brings messages back to the disk for a minute. */
const steady = idIn(13, 'steady');

/** Contexts that do not change after the backup. */
let quiet: string[] = [];
let expected: Record<string, string> = {};
let acknowledged = new Map<string, string[]>();

async function send(method: string, path: string, body?: unknown): Promise<void> {
  const { status, text } = await call(`${source.url}/v1/contexts/${path}`, method, body);
  assert.ok(status < 300, `${method} ${path}: ${text}`);
}

const said = (content: string) => ({ role: 'user', content, token_count: 5 });

async function talk(id: string, count: number, filler = ''): Promise<void> {
  await send('PUT', id, SHORT);
  const messages = Array.from({ length: count }, (_, i) => said(`${id} heron ${i + 1}${filler}`));
  for (const some of filler === '' ? [messages] : messages.map((message) => [message])) {
    await send('POST', `${id}/messages`, { messages: some });
  }
}

function trimmed({ url }: NodeProcess, id: string, seq: number): Promise<void> {
  const isTrimmed = async () =>
    Number((await call(`${url}/v1/contexts/${id}`)).json['trimmed_seq']) >= seq;
  return until(`${id} to be trimmed`, isTrimmed);
}

/** Without the marks of the archive, which a restore resets, and of an erasure, which goes on. */
async function answers(
  { url }: NodeProcess,
  ids: readonly string[],
): Promise<Record<string, string>> {
  const all = Object.entries(await answersAbout(url, ids));
  const marks = /"archived_seq":\d+,"trimmed_seq":\d+|,"erasing":true/g;
  return Object.fromEntries(all.map(([path, text]) => [path, text.replace(marks, '')]));
}

/** The rows of the quiet contexts. Erased parts are NULL after an erasure, and empty after a flush. */
function tables(url: string): Promise<unknown[]> {
  const queries = [
    `SELECT to_jsonb(m) - 'parts' - 'metadata' AS row, nullif(parts, '[]') FROM messages m WHERE context_id = ANY($1) ORDER BY context_id, seq`,
    `SELECT * FROM contexts WHERE id = ANY($1) AND status <> 'purged' ORDER BY id`,
    'SELECT * FROM compactions WHERE context_id = ANY($1) ORDER BY context_id, version',
    'SELECT * FROM model_calls WHERE context_id = ANY($1) ORDER BY context_id, version, ordinal',
    'SELECT * FROM fastpaca_calls WHERE context_id = ANY($1) ORDER BY context_id, version, ordinal',
    'SELECT * FROM context_labels WHERE context_id = ANY($1) ORDER BY context_id',
    'SELECT * FROM message_words WHERE context_id = ANY($1) ORDER BY context_id, seq',
  ];
  return Promise.all(queries.map((text) => queryOnce(url, text, [quiet])));
}

async function newDatabase(name: string): Promise<string> {
  await postgres.query(`CREATE DATABASE ${name}`);
  return postgres.url.replace(/postgres$/, name);
}

async function assertRestored(node: NodeProcess): Promise<void> {
  assert.deepEqual(await answers(node, [...quiet, edited]), expected);
  for (const [id, texts] of acknowledged) {
    assert.deepEqual((await textsOf(node.url, id)).slice(0, texts.length), texts);
  }
}

async function assertArchiveFilled(node: NodeProcess, url: string): Promise<void> {
  const hits = async (words: string) => (await call(`${node.url}/v1/search?q=${words}`)).text;
  await trimmed(node, 'long', 2400);
  await until('the index', async () => (await hits('late+edit+heron+2')).includes(edited));
  const former = await tables(postgres.url);
  assert.ok(former.every((rows) => Array.isArray(rows) && rows.length > 0));
  const isEqual = async () => isDeepStrictEqual(await tables(url).catch(() => null), former);
  await until('the archive to be filled', isEqual).catch(async () =>
    assert.deepEqual(await tables(url), former),
  );
  await assertRestored(node);
  assert.doesNotMatch(await hits('afterwards'), /late-edit/);
}

const fastpaca = (args: string[], env: Record<string, string> = {}, cwd = cluster.dir) =>
  execute('cli/fastpaca.js', args, { cwd, env });

const { cluster, postgres } = await startArchivedCluster(1, { FASTPACA_TAIL_KEEP: '2' });
const source = cluster.node(0);
const folder = join(cluster.dir, 'backup');
before(async () => {
  quiet = [...(await createKinds(source.url)), 'long', erased, purged];
  await send('PUT', 'long', SHORT);
  await send('POST', 'long/messages', {
    message: { role: 'system', content: 'Stays in the window.' },
  });
  for (let i = 0; i < 5; i++) await talk('long', 500);
  await send('PUT', 'long/messages/7', { message: said('edited before the backup') });
  await send('DELETE', 'long/messages/8');
  await send('DELETE', 'long/messages/9?erase=true');
  for (const group of [EDITED, ERASED])
    await talk(idIn(group, 'ballast'), 32, ' ballast'.repeat(31_250));
  const short = [edited, erased, purged, steady];
  for (const id of short) await talk(id, 30);
  for (const id of BUSY) await send('PUT', id, SHORT);
  await trimmed(source, 'long', 2400);
  for (const id of [...short, idIn(EDITED, 'ballast'), idIn(ERASED, 'ballast')]) {
    await trimmed(source, id, 26);
  }
});

test('a backup has each context as of one moment, while archived messages are edited, erased and purged', async (t) => {
  const writers = new Writers([source.url], BUSY, 20);
  t.after(() => writers.stop());
  for (const id of BUSY) await trimmed(source, id, 10);
  acknowledged = structuredClone(writers.acked);
  const beforeEdits = await answers(source, [edited]);
  const archived = (what: string, condition: string) =>
    until(what, async () => (await postgres.query(`SELECT WHERE ${condition}`)).length > 0);
  const meanwhile: Record<number, () => Promise<void>> = {
    [EDITED]: async () => {
      for (const text of ['once', 'afterwards'])
        await send('PUT', `${edited}/messages/2`, { message: said(text) });
      await send('POST', `${edited}/rewind`, { to_seq: 10 });
      await archived(
        'the edits',
        `EXISTS (SELECT FROM messages WHERE context_id = '${edited}' AND replaced_at_version > 0)`,
      );
    },
    [ERASED]: async () => {
      await send('DELETE', `${erased}/messages/3?erase=true`);
      await send('DELETE', `${purged}?purge=true`);
      await archived(
        'the erasure',
        `EXISTS (SELECT FROM messages WHERE context_id = '${erased}' AND role = '')`,
      );
      await archived(
        'the purge',
        `NOT EXISTS (SELECT FROM messages WHERE context_id = '${purged}')`,
      );
    },
  };
  const asked: number[] = [];
  const held: typeof fetch = async (url, init) => {
    const response = await fetch(url, init);
    const group = Number(/groups\/(\d+)/.exec(String(url))?.[1] ?? -1);
    if (group >= 0 && response.ok) asked.push(group);
    if (response.ok) await meanwhile[group]?.();
    return response;
  };
  const manifest = await backup({ urls: [source.url], apiKey: '', folder, fetch: held });
  assert.deepEqual([manifest.format, asked.length], [2, 256]);
  assert.equal((await readdir(folder)).length, 257 + (manifest.archived?.length ?? 0));
  expected = { ...beforeEdits, ...(await answers(source, quiet)) };

  const seqs: unknown[] = [];
  for await (const { table, context, key } of (await BackupFolder.open(folder)).rows(ERASED)) {
    if (table === 'message' && context === erased) seqs.push(key);
  }
  assert.equal(new Set(seqs).size, 30);
  assert.equal(seqs.length, 30);
});

test('the next backup repeats the bytes of unchanged messages', async () => {
  const name = `archived-${String(groupOf(steady)).padStart(3, '0')}.zst`;
  const { code, err } = await fastpaca(['backup', 'next', '--url', source.url]);
  assert.deepEqual([code, err], [0, '']);
  const first = await readFile(join(folder, name));
  assert.ok(first.equals(await readFile(join(cluster.dir, 'next', name))));
});

test('a trial reads every message back, whatever the settings name, and leaves nothing', async () => {
  const [cwd, TMPDIR] = [join(cluster.dir, 'trial'), join(cluster.dir, 'tmp')];
  for (const path of [cwd, TMPDIR]) await mkdir(path);
  const unused = await newDatabase('unused');
  await writeFile(join(cwd, '.env'), `FASTPACA_ARCHIVER_ENABLED=true\nDATABASE_URL=${unused}\n`);
  // Node would put its cache of compiled code into TMPDIR.
  const env = { ...source.env, DATABASE_URL: unused, TMPDIR, NODE_DISABLE_COMPILE_CACHE: '1' };
  const { code, out, err } = await fastpaca(['restore', folder, '--trial'], env, cwd);
  assert.deepEqual([code, err], [0, '']);
  const counts = /every message was read back.*contexts +17, with (\d+) .*archived +(\d+) /s;
  const [, appended, archived] = counts.exec(out) ?? assert.fail(out);
  // The context `long` has 2,400 trimmed messages. The writers add as many as their pace allows.
  assert.ok(Number(archived) > 2400 && Number(archived) < Number(appended), out);
  assert.deepEqual([await readdir(cwd), await readdir(TMPDIR)], [['.env'], []]);
  assert.deepEqual(
    await queryOnce(unused, `SELECT FROM pg_tables WHERE schemaname = 'public'`),
    [],
  );
});

/** Signals a trial from the moment its store exists. Returns its exit, its errors and what it left. */
async function interruptTrial(t: TestContext, signal: NodeJS.Signals, idleRemovals: number) {
  const TMPDIR = await mkdtemp(join(cluster.dir, 'interrupted-'));
  const preload = ['--import', join(import.meta.dirname, 'held-trial.ts')];
  const args = [...SERVER_FLAGS, ...preload, SERVER, '--restore', folder, '--trial'];
  const env = { TMPDIR, IDLE_REMOVALS: String(idleRemovals) };
  const child = spawn(process.execPath, args, { env });
  t.after(() => child.kill('SIGKILL'));
  const [exited, errors] = [once(child, 'exit'), textOf(child.stderr)];
  const names = () => readdir(TMPDIR, { recursive: true });
  await until('a store', async () => (await names()).some((name) => name.endsWith('CURRENT')));
  while (child.kill(signal)) await setImmediate();
  return { exit: await exited, err: await errors, left: await names() };
}

const CLEAN_END = { exit: [1, null], err: '', left: [] };

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  test(`a trial that is interrupted by ${signal} leaves no conversations behind`, async (t) => {
    assert.deepEqual(await interruptTrial(t, signal, 0), CLEAN_END);
  });
}

test('an interrupted trial deletes its folder again until it is gone', async (t) => {
  assert.deepEqual(await interruptTrial(t, 'SIGINT', 3), CLEAN_END);
});

test('an interrupted trial names a folder that it cannot delete', async (t) => {
  const { exit, err, left } = await interruptTrial(t, 'SIGINT', Infinity);
  assert.deepEqual(exit, [1, null]);
  assert.match(err, new RegExp(`^fastpaca: \\S+/${left[0]} .*cannot be deleted: .+\\n$`));
});

test('without an archive all messages are restored to the disk, and fill a later one', async () => {
  const node = await cluster.add('plain');
  const off = { FASTPACA_ARCHIVER_ENABLED: 'false', DATABASE_URL: '' };
  const { code, out, err } = await restoreCommand(folder, { ...node.env, ...off });
  assert.deepEqual([code, err], [0, '']);
  assert.match(out, /are on this disk/);
  await node.startReady(off);
  await assertRestored(node);
  await node.kill('SIGTERM');
  const DATABASE_URL = await newDatabase('later');
  await node.startReady({ DATABASE_URL });
  await assertArchiveFilled(node, DATABASE_URL);
  await node.kill('SIGKILL');
});

test('a restore refuses the old database, and fills an empty one, also after a failure', async () => {
  const node = await cluster.add('archived');
  const owner = await postgres.query('SELECT cluster_id FROM fastpaca_archive');
  const refused = await restoreCommand(folder, node.env);
  assert.equal(refused.code, 1);
  assert.match(
    refused.err,
    /nothing was restored.* holds the archive of cluster .* new, empty database or schema/,
  );
  assert.deepEqual(
    [await readdir(node.dir), await postgres.query('SELECT cluster_id FROM fastpaca_archive')],
    [[], owner],
  );

  const DATABASE_URL = await newDatabase('filled');
  const damaged = join(cluster.dir, 'damaged');
  await cp(folder, damaged, { recursive: true });
  const manifest = JSON.parse(await readFile(join(folder, 'manifest.json'), 'utf8'));
  const [first, ...rest] = manifest.archived;
  const restoreWith = async (archived: object[], env: Record<string, string>): Promise<string> => {
    await writeFile(join(damaged, 'manifest.json'), JSON.stringify({ ...manifest, archived }));
    return (await restoreCommand(damaged, { ...node.env, ...env })).err;
  };
  const huge = [{ ...first, bytes: 1e15 }, ...rest];
  assert.match(
    await restoreWith(huge, { FASTPACA_ARCHIVER_ENABLED: 'false' }),
    /needs more than \d+ MB.* go to Postgres/,
  );
  const swapped = [first, { ...first, group: rest[0].group }];
  assert.match(
    await restoreWith(swapped, { DATABASE_URL }),
    /stays empty: .* archived messages of .* are missing/,
  );

  const { code, out, err } = await restoreCommand(folder, { ...node.env, DATABASE_URL });
  assert.deepEqual([code, err], [0, '']);
  assert.match(out, /are in the new archive/);
  const withoutWords = async (url: string) => (await tables(url)).slice(0, -1);
  assert.deepEqual(await withoutWords(DATABASE_URL), await withoutWords(postgres.url));
  await node.startReady({ DATABASE_URL });
  await assertRestored(node);
  await assertArchiveFilled(node, DATABASE_URL);
  assert.doesNotMatch(await node.log(), /archive_(rejected|incomplete|unusable)/);
  await node.kill('SIGKILL');
});

test('a released program refuses a backup with archived messages; one without them needs the archive', async (t) => {
  const released = checkOutRelease(
    ['src', 'raft', 'archiver', 'console', 'cli', 'sdk'],
    RELEASES[4],
  );
  const node = await cluster.add('released');
  const { FASTPACA_ARCHIVE_GRACE_MS: _unknown, ...env } = node.env;
  const run = (file: string, args: string[]) =>
    execute(relative(ROOT, join(released, file)), args, { cwd: cluster.dir, env });
  assert.match((await run('src/main.ts', ['--restore', folder])).err, /has backup format 2/);
  await fastpaca(['backup', 'old', '--without-archive', '--url', source.url]);
  const trial = await fastpaca(['restore', 'old', '--trial']);
  assert.equal(trial.code, 1);
  assert.match(trial.out, /only together with a dump of Postgres.* are not in the backup/s);

  const { out } = await restoreCommand(join(cluster.dir, 'old'), node.env);
  assert.match(out, /fastpaca archive adopt/);
  const copy = await postgres.copy();
  t.after(() => copy.remove());
  // The statement that earlier releases print.
  const [, restoredId] = /new cluster (\S+)\./.exec(out) ?? [];
  await copy.query('UPDATE fastpaca_archive SET cluster_id = $1', [restoredId]);
  await node.startReady({ DATABASE_URL: copy.url });
  assert.deepEqual(await answers(node, quiet), await answers(source, quiet));
  await node.kill('SIGKILL');
});

test('a backup says that it waits for a stopped Postgres, and goes on when it is back', async () => {
  await postgres.stop('fast');
  const reasons: string[] = [];
  const options = { urls: [source.url], apiKey: '', folder: join(cluster.dir, 'waited') };
  const running = backup({ ...options, onNote: (reason) => reasons.push(reason) });
  await Promise.race([running, until('a note', () => reasons.length > 0)]);
  assert.match(reasons[0] ?? '', /The archive \(Postgres\) .* Attempt 4 of 10 follows/);
  await postgres.run();
  assert.equal((await running).format, 2);
});

test('a backup names a conversation of which the archive has lost an edit', async (t) => {
  const swap = () =>
    postgres.query(`UPDATE messages m SET row_head = o.row_head FROM messages o
      WHERE (m.context_id, o.context_id) = ('long', 'long') AND m.seq IN (6, 7) AND o.seq = 13 - m.seq`);
  await swap();
  t.after(swap);
  const options = { urls: [source.url], apiKey: '', folder: join(cluster.dir, 'rolled-back') };
  const group = `${source.url}/v1/cluster/groups/${groupOf('long')}/backup`;
  const isMissed = async () => (await (await fetch(group)).text()).includes('"lacks"');
  await until('the edit to be trimmed, and missed', isMissed, 2 * RESTORED_MS);
  assert.deepEqual((await backup(options)).lost, [{ tenant: '', id: 'long', lacks: 'messages' }]);
});

test('a backup exits with an error if the archive lacks a message, unless it leaves the archive out', async () => {
  await postgres.query(`DELETE FROM messages WHERE context_id = 'long' AND seq = 2100`);
  const failed = await fastpaca(['backup', 'lacking', '--url', source.url]);
  assert.equal(failed.code, 1);
  assert.match(failed.err, /"long"[^]*the backup lacks 1 lost conversation/);
  const { code, out } = await fastpaca([
    'backup',
    'bare-lacking',
    '--without-archive',
    '--url',
    source.url,
  ]);
  assert.equal(code, 0);
  assert.match(out, /except those that only an archive has/);
});

test('a URL is refused wherever a folder or file is expected', async () => {
  const cwd = join(cluster.dir, 'urls');
  await mkdir(cwd);
  const url = 'store://user:secret@bucket/night';
  for (const args of [
    ['backup', url, '--url', source.url],
    ['export', 'long', '--output', url, '--url', source.url],
    ['restore', url],
    ['restore', folder, '--data-dir', url],
    ['start', '--restore', url],
  ]) {
    const { code, err } = await fastpaca(args, {}, cwd);
    assert.notEqual(code, 0);
    assert.match(err, /^fastpaca: .*must be a local path, not a URL\. docs\/off-site\.md/);
    assert.doesNotMatch(err, /secret/);
  }
  assert.deepEqual(await readdir(cwd), []);
});
