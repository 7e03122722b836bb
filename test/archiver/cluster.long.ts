/** Archive of three nodes in a real Postgres: every message once, and reads that span hot storage and the archive. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { assertArchived, digest, linesOf, marksOf, MarksWatch } from '../support/archive/archive-watch.ts';
import { call, until } from '../support/processes.ts';
import { execute, ROOT } from '../support/programs.ts';
import { RetryingClient } from '../support/retrying.ts';
import { StreamClient, streamUrl } from '../support/stream-client.ts';

const TAIL_KEEP = 20;
const CONTEXTS = 12;
const BATCH = 10;
const ROUNDS = 16;
const MESSAGES = CONTEXTS * BATCH * ROUNDS;
/** Texts that come back only if nobody parses and prints them again; jsonb takes neither. */
const ODD = '"\\u0000 \\ud800 é", "n": 1.50e1, "z":0';

const ids = Array.from({ length: CONTEXTS }, (_, i) => `arch/ive-${i}`);
/** Lines as the API gave them right after the append, from hot storage; by context. */
const hot = new Map<string, string[]>(ids.map((id) => [id, []]));
/** Windows and their explanations as they were told while their messages were hot; by context. */
const told = new Map<string, { version: number; window: string; explained: string }>();

const path = (id: string, rest = ''): string => `/v1/contexts/${encodeURIComponent(id)}${rest}`;
const urls = (): string[] => cluster.nodes.map(({ url }) => url);
const written = (): number => [...hot.values()].reduce((sum, lines) => sum + lines.length, 0);

const { cluster, postgres } = await startArchivedCluster(3, {
  FASTPACA_ARCHIVER_BATCH_SIZE: '200',
  FASTPACA_TAIL_KEEP: String(TAIL_KEEP),
  FASTPACA_REQUEST_TIMEOUT_MS: '2000',
});

async function write(id: string, first: number): Promise<void> {
  const client = new RetryingClient(urls(), first);
  const settings = { token_budget: 2000, policy: { strategy: 'last_n', config: { limit: 10 } } };
  // 200 if a first attempt timed out but took effect.
  assert.ok([200, 201].includes((await client.send(path(id), 'PUT', settings)).status));
  for (let round = 0; round < ROUNDS; round++) {
    const from = round * BATCH + 1;
    const texts = Array.from({ length: BATCH }, (_, i) => `{"role":"user","parts":[{"type":"text","text":"${id} ${from + i}"${i === 3 ? `,"odd":${ODD}` : ''}}],"metadata":{"at": ${from + i}.0}}`);
    const answer = await client.send(path(id, '/messages'), 'POST', `{"messages":[${texts.join(',')}]}`, { 'idempotency-key': `${id}-${round}` });
    assert.equal(answer.status, 201, answer.text);
    const lines = await client.send(path(id, `/messages?from_seq=${from}&to_seq=${from + BATCH - 1}`), 'GET', undefined, { accept: 'application/x-ndjson' });
    assert.equal(lines.status, 200, lines.text);
    hot.get(id)?.push(...lines.text.split('\n').slice(0, -1));
    if (round === 2) {
      const version = Number((await client.send(path(id))).json['version']);
      const window = await client.send(path(id, `/context?at_version=${version}&full=true`));
      const explained = await client.send(path(id, `/context?at_version=${version}&explain=true&limit=30`));
      assert.deepEqual([window.status, explained.status], [200, 200], explained.text);
      told.set(id, { version, window: window.text, explained: explained.text });
    }
  }
}

async function settled(): Promise<void> {
  await until('every context to be archived and trimmed on every node', async () => {
    for (const node of cluster.nodes) {
      const marks = await marksOf(node);
      if (marks?.length !== CONTEXTS || !marks.every((mark) => mark.archived_seq === mark.last_seq && mark.trimmed_seq === mark.last_seq - TAIL_KEEP)) return false;
    }
    return true;
  });
}

/** The command ends without a note of a retry. */
async function assertGivesUp(url: string, args: string[], remedy: RegExp): Promise<void> {
  const { code, err } = await execute('cli/fastpaca.js', [...args, '--url', url], { cwd: cluster.dir, env: {} });
  assert.equal(code, 1, err);
  assert.match(err, /^fastpaca: archive_unavailable: .*A retry does not help.*\n$/);
  assert.match(err, remedy);
}

describe('the archive of three nodes', () => {
  test('crashes of nodes and Postgres under load lose and repeat nothing, and no watermark runs ahead', async () => {
    await until('the tables', () => postgres.query(`SELECT 1 FROM messages LIMIT 1`).then(() => true, () => false));
    const watch = new MarksWatch(cluster, { url: postgres.url, tailKeep: TAIL_KEEP, sample: 8, pauseMs: 50 });
    const writing = Promise.all(ids.map((id, i) => write(id, i)));
    const at = (share: number): Promise<void> => until(`${share} of the messages`, () => written() >= share * MESSAGES);
    await Promise.race([writing, at(0.15)]);
    await cluster.node(1).kill('SIGKILL');
    await Promise.race([writing, at(0.3)]);
    await postgres.stop('crash');
    await Promise.race([writing, at(0.5)]);
    cluster.node(1).start();
    await postgres.run();
    await cluster.node(1).ready();
    await Promise.race([writing, at(0.7)]);
    // A clean stop hands its leaderships over in the middle of its flushes.
    await cluster.node(0).restart('SIGTERM');
    await writing;
    await settled();
    await watch.stop();
    assert.equal(written(), MESSAGES);
    for (const id of ids) await assertArchived(postgres.url, id, (hot.get(id) ?? []).map(digest));
    const [{ refused } = { refused: -1 }] = await postgres.query<{ refused: number }>('SELECT count(*)::int AS refused FROM messages WHERE parts IS NULL');
    assert.equal(refused, 0, 'SQL has the parts of all messages');
  });

  test('pages, tails, exports and replays span archive and hot storage on every node, byte for byte', async () => {
    for (const [i, id] of ids.slice(0, 6).entries()) {
      const lines = hot.get(id) ?? [];
      const url = cluster.node(i % 3).url;
      assert.deepEqual(await linesOf(url, id), lines);
      assert.deepEqual(await linesOf(url, id, '?from_seq=131&to_seq=150'), lines.slice(130, 150));
      const paged: string[] = [];
      for (let next: unknown = 1; next !== null && paged.length < 100; ) {
        const { json, text } = await call(`${url}${path(id, `/messages?from_seq=${String(next)}&limit=17`)}`);
        paged.push(text);
        next = json['next_seq'];
      }
      assert.ok(paged.every((page, n) => page.startsWith(`{"messages":[${lines.slice(n * 17, n * 17 + 17).join(',')}],`)), id);
      assert.equal(paged.length, Math.ceil(lines.length / 17));
      const tail = await call(`${url}${path(id, '/tail?offset=11&limit=40')}`);
      assert.equal(tail.text, `{"messages":[${lines.slice(-51, -11).join(',')}]}\n`);
      for (const version of [0, 7, 137, 139, 140, 141, 159]) {
        const { text } = await call(`${url}${path(id, `/messages?after_version=${version}&limit=3`)}`);
        assert.ok(text.startsWith(`{"messages":[${lines.slice(version, version + 3).join(',')}],`), `${id} after ${version}`);
      }
      const client = await StreamClient.open(streamUrl(url, id, `?cursor=${i * 10}`));
      await client.count(lines.length - i * 10 + 1);
      client.close();
      assert.deepEqual(client.texts.slice(0, -1).map((text) => text.slice(text.indexOf(',"message":') + 11, -1)), lines.slice(i * 10));
    }
  });

  test('windows of old versions and their explanations are read from the archive', async () => {
    for (const [id, { version, window, explained }] of [...told].slice(0, 6)) {
      const url = cluster.node(version % 3).url;
      assert.equal((await call(`${url}${path(id, `/context?at_version=${version}&full=true`)}`)).text, window);
      assert.equal((await call(`${url}${path(id, `/context?at_version=${version}&explain=true&limit=30`)}`)).text, explained);
    }
  });

  test('without Postgres only archived pages answer 503, and a replay closes with 1013', async () => {
    const id = ids[0] ?? '';
    const { url } = cluster.node(2);
    await postgres.stop('fast');
    const exporting = spawn(process.execPath, [join(ROOT, 'cli/fastpaca.js'), 'export', ids[2] ?? '', '--url', url], { stdio: ['ignore', 'ignore', 'pipe'] });
    const [said, exported] = [once(exporting.stderr, 'data'), once(exporting, 'exit')];
    try {
      for (const cold of ['/messages', '/messages?after_version=3', '/tail?limit=40', '/context?at_version=5']) {
        const { status, json, headers } = await call(`${url}${path(id, cold)}`);
        assert.deepEqual([status, json['error']], [503, 'archive_unavailable'], cold);
        assert.ok(Number(headers.get('retry-after')) >= 1);
      }
      assert.equal((await call(`${url}${path(id, '/messages')}`, 'GET', undefined, { accept: 'application/x-ndjson' })).status, 503);
      for (const warm of ['', '/messages?from_seq=141', '/tail?limit=20', '/context', '/messages?after_version=140']) assert.equal((await call(`${url}${path(id, warm)}`)).status, 200, warm);
      const appended = await call(`${url}${path(id, '/messages')}`, 'POST', { message: { role: 'user', parts: [] } });
      assert.equal(appended.status, 201, appended.text);
      const client = await StreamClient.open(streamUrl(url, id, '?cursor=0'));
      assert.equal((await client.end()).code, 1013);
      assert.deepEqual(client.frames, []);
      assert.match(String(await said), /^fastpaca: note: waiting and trying again: archive_unavailable: The archive \(Postgres\)/);
    } finally {
      await postgres.run();
    }
    assert.deepEqual(await exported, [0, null]);
    await until('cold pages again', async () => (await call(`${url}${path(id, '/messages')}`)).status === 200);
    await settled();
  });

  test('an imported chat has its own times in rows, views and searches, and is trimmed', async () => {
    const { url } = cluster.node(0);
    const at = (minute: number): string => new Date(Date.UTC(2020, 0, 2, 0, minute)).toISOString();
    const messages = Array.from({ length: 50 }, (_, i) => ({ role: 'user', content: `curlew ${i}`, inserted_at: at(i) }));
    const client = new RetryingClient(urls(), 0);
    const rows = (): Promise<unknown[]> => postgres.query(`SELECT created_at, updated_at, last_message_at, (SELECT array_agg(day::text) FROM usage_daily WHERE context_id = id) AS days FROM conversations WHERE id = 'old'`);
    // The archive has the context before the import dates it back.
    await client.send(path('old'), 'PUT', { ttl_seconds: 3600, policy: { strategy: 'last_n', config: { limit: 10 } } });
    await until('the empty context', async () => (await postgres.query(`SELECT FROM contexts WHERE id = 'old'`)).length === 1);
    const stored = await client.send(path('old', '/messages'), 'POST', { messages, imported: { created_at: at(0), updated_at: at(49) } }, { 'idempotency-key': 'old' });
    assert.equal(stored.status, 201, stored.text);
    await until('the trim', async () => (await call(`${url}${path('old')}`)).json['trimmed_seq'] === 50 - TAIL_KEEP);
    assert.deepEqual(JSON.parse(JSON.stringify(await rows())), [{ created_at: at(0), updated_at: at(49), last_message_at: at(49), days: ['2020-01-02'] }]);
    assert.deepEqual((await linesOf(url, 'old')).map((line) => JSON.parse(line).inserted_at), messages.map(({ inserted_at }) => inserted_at));
    const found = async (range: string): Promise<number> => (await call(`${url}/v1/search?q=curlew&${range}`)).text.match(/"seq":/g)?.length ?? 0;
    await until('the index', async () => (await found(`since=${at(3)}&until=${at(5)}`)) === 2);
    assert.equal(await found(`since=${at(50)}`), 0);
    assert.equal((await call(`${url}${path('old')}`)).json['updated_at'], at(49));
  });

  test('with the archive off, trimmed messages answer 503 and are a gap in a replay', async () => {
    const id = ids[1] ?? '';
    const node = cluster.node(1);
    await node.restart('SIGTERM', { FASTPACA_ARCHIVER_ENABLED: 'false' });
    const cold = await call(`${node.url}${path(id, '/messages')}`);
    assert.deepEqual([cold.status, cold.json['error']], [503, 'archive_unavailable']);
    assert.ok(Number(cold.headers.get('retry-after')) > 60, 'clients of all releases give up');
    await assertGivesUp(node.url, ['export', id], /FASTPACA_ARCHIVER_ENABLED=true/);
    assert.deepEqual(await linesOf(node.url, id, '?from_seq=141'), hot.get(id)?.slice(140));
    const client = await StreamClient.open(streamUrl(node.url, id, '?cursor=0'));
    await client.count(TAIL_KEEP + 2);
    client.close();
    assert.deepEqual([client.frames[0]?.type, client.frames[0]?.expected, client.frames[0]?.actual], ['gap', 1, 141]);
  });

  test('commands stop at once if the archive lacks rows, or belongs to another cluster', async () => {
    const { url } = cluster.node(0);
    const [lost = '', purged = ''] = ids.slice(3);
    await postgres.query('DELETE FROM messages WHERE context_id IN ($1, $2)', [lost, purged]);
    await postgres.query(`UPDATE contexts SET status = 'purged' WHERE id = $1`, [purged]);
    await until('the reader to be back', async () => (await call(`${url}${path(ids[0] ?? '', '/messages')}`)).status === 200);
    await Promise.all([assertGivesUp(url, ['show', lost], /lacks message \d+ .* Restore Postgres/), assertGivesUp(url, ['export', purged], /purged in the archive/)]);
    await postgres.query(`UPDATE fastpaca_archive SET cluster_id = 'another'`);
    await until('the job to refuse the archive', async () => /"node":"node-1","state":"failing"[^}]*belongs to another cluster/.test((await call(`${url}/v1/cluster/jobs`)).text));
    const commands = [['export', lost], ['search', 'ive'], ['erase', '--prefix', ids[9] ?? '', '--yes']];
    await Promise.all(commands.map((args) => assertGivesUp(url, args, /belongs to another cluster/)));
  });
});
