/** Erasure leaves nothing of a purged context in the files of any node, despite crashes. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { groupOf } from '../../src/base/context-id.ts';
import { openDatabase, type TestDatabase } from '../support/postgres/postgres.ts';
import { ClusterProcesses, call, until } from '../support/processes.ts';
import type { NodeProcess } from '../support/processes.ts';

const SECRET = 'bittern-behind-the-mill';
const USER = 'warbler';

describe('erasure', () => {
  let cluster: ClusterProcesses;
  let postgres: TestDatabase;
  before(async () => {
    postgres = await openDatabase();
    cluster = await ClusterProcesses.start(3, { FASTPACA_CLUSTER_SECRET: 'a-secret-of-sufficient-length-for-a-cluster', FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL: postgres.url, FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200' });
  });
  after(async () => {
    await cluster?.stop();
    await postgres?.close();
  });

  const url = (id: string, node: NodeProcess = cluster.node(0)): string => `${node.url}/v1/contexts/${id}`;
  const say = (text: string): object => ({ message: { role: 'user', parts: [{ type: 'text', text }] } });

  /** A part with a file that holds the words. Random bytes around them keep them from being compressed. */
  const fileWith = (words: string): object => ({ type: 'file', mediaType: 'image/png', url: `data:image/png;base64,${Buffer.concat([randomBytes(60_000), Buffer.from(words), randomBytes(1000)]).toString('base64')}` });

  async function converse(id: string, messages: number, settings: object = {}): Promise<void> {
    assert.equal((await call(url(id), 'PUT', { metadata: { about: SECRET, user_id: `${USER}-${id}` }, ...settings })).status, 201);
    // So few at a time that they are in the log as they are, and not compressed.
    for (let from = 0; from < messages; from += 50) {
      const list = Array.from({ length: Math.min(50, messages - from) }, (_, i) => say(`${SECRET} ${id} ${from + i}`)).map((one) => ('message' in one ? one.message : null));
      assert.equal((await call(`${url(id)}/messages`, 'POST', { messages: list })).status, 201);
    }
    assert.equal((await call(`${url(id)}/messages/1`, 'PUT', { message: { role: 'user', parts: [{ type: 'text', text: `${SECRET} ${id} 0` }, fileWith(`${SECRET} ${id} file`)] } })).status, 200);
    assert.equal((await call(`${url(id)}/compact`, 'POST', { replacement: [{ role: 'user', parts: [{ type: 'text', text: SECRET }] }] })).status, 200);
  }

  /** Files of all nodes that hold the words, LevelDB's own accounts among them. */
  async function filesWith(text: string): Promise<string[]> {
    const found: string[] = [];
    for (const node of cluster.nodes) {
      for (const file of await readdir(node.dir, { recursive: true, withFileTypes: true })) {
        if (!file.isFile()) continue;
        const path = join(file.parentPath, file.name);
        const bytes = await readFile(path).catch(() => Buffer.alloc(0));
        if (bytes.includes(text)) found.push(path);
      }
    }
    return found;
  }

  /** The index of metadata has values in its keys. LevelDB's accounts name some keys until the node restarts. */
  async function indexesWith(user: string): Promise<string[]> {
    return (await filesWith(user)).filter((path) => !/LOG|MANIFEST/.test(path));
  }

  const purge = async (id: string, node?: NodeProcess): Promise<number> => (await call(`${url(id, node)}?purge=true`, 'DELETE').catch(() => ({ status: 0 }))).status;

  test('removes the text from every file of every node, though the leader is killed midway', async () => {
    await converse('gone', 1500);
    await converse('stays', 10);
    assert.ok((await filesWith(`${SECRET} gone`)).length >= 3);
    assert.equal(await purge('gone'), 202);
    const leader = await cluster.leaderOf('gone');
    await leader.kill('SIGKILL');
    const other = cluster.nodes.find(({ running }) => running) ?? assert.fail();
    await until('a new leader to know of it', async () => (await call(url('gone', other))).status === 404);
    assert.equal((await call(url('gone', other), 'PUT', {})).json['error'], 'context_purged');
    assert.equal((await call(`${url('gone', other)}/messages`, 'POST', say('no'))).json['error'], 'context_purged');
    const { json } = await call(`${other.url}/v1/contexts`);
    assert.deepEqual((json['contexts'] as { id: string }[]).map(({ id }) => id), ['stays']);
    await delay(500);
    assert.equal(await purge('gone', other), 202, 'a disk that is away may hold it still');
    leader.start();
    await until('the purge to be complete', async () => (await purge('gone', other)) === 204);
    assert.deepEqual(await filesWith(`${SECRET} gone`), []);
    assert.deepEqual(await indexesWith(`${USER}-gone`), []);
    assert.ok((await indexesWith(`${USER}-stays`)).length >= 3);
    const listed = async (user: string): Promise<unknown> => (await call(`${leader.url}/v1/contexts?metadata.user_id=${USER}-${user}&order=updated_at`)).json['contexts'];
    assert.deepEqual(await listed('gone'), []);
    assert.equal((await listed('stays') as unknown[]).length, 1);
    assert.equal((await call(`${url('stays', leader)}/tail?limit=100`)).json['messages'] instanceof Array, true);
    assert.ok((await filesWith(`${SECRET} stays`)).length >= 3);
    assert.equal((await call(url('gone', other), 'DELETE')).json['error'], 'context_purged');
  });

  /** Archived messages that hold the words in any column. */
  async function archivedWith(text: string): Promise<number> {
    const [row] = await postgres.query<{ count: number }>(`SELECT count(*)::int AS count FROM messages m WHERE strpos(m::text, $1) > 0 OR position(convert_to($1, 'UTF8') IN body) > 0 OR position(convert_to($1, 'UTF8') IN row_head) > 0`, [text]);
    return row?.count ?? 0;
  }

  test('of single messages takes their former contents too, and leaves the others', async () => {
    await cluster.ready();
    await call(url('partly'), 'PUT', {});
    const words = (n: number | string): string => `${SECRET} partly <${n}>`;
    await call(`${url('partly')}/messages`, 'POST', { messages: [1, 2, 3, 4, 5, 6].map((n) => ({ id: words(n), role: 'user', parts: [{ type: 'text', text: words(n) }, ...(n === 2 || n === 3 ? [fileWith(words(`file of ${n}`))] : [])] })) });
    await until('the archive to have them', async () => (await archivedWith(words(6))) === 1);
    const message = `${url('partly')}/messages/2`;
    assert.equal((await call(message, 'PUT', { message: { role: 'user', parts: [{ type: 'text', text: words('2, edited') }] } })).status, 200);
    assert.equal((await call(`${message}?erase=true`, 'DELETE')).status, 200);
    assert.equal((await call(`${url('partly')}/rewind?erase=true`, 'POST', { to_seq: 4, messages: [{ role: 'user', parts: [{ type: 'text', text: words(7) }] }] })).status, 200);
    await until('the erasure', async () => (await call(url('partly'))).json['erasing'] === undefined);
    for (const gone of [2, '2, edited', 5, 6, 'file of 2']) assert.deepEqual([await filesWith(words(gone)), await archivedWith(words(gone))], [[], 0], words(gone));
    for (const kept of [1, 3, 4, 7, 'file of 3']) assert.ok((await filesWith(words(kept))).length >= 3, words(kept));
    const seqs = async (rest: string): Promise<unknown> => ((await call(`${url('partly')}/${rest}`)).json['messages'] as { seq: number }[]).map(({ seq }) => seq);
    assert.deepEqual([await seqs('messages'), await seqs('context')], [[1, 3, 4, 7], [1, 3, 4, 7]]);
    const past = await call(`${url('partly')}/context?at_version=6`);
    assert.deepEqual([past.status, past.json['path']], [400, 'at_version']);
  });

  test('of all messages leaves the context in use, with its settings', async () => {
    await cluster.ready();
    await converse('reused', 60, { token_budget: 4321 });
    await until('the archive to have them', async () => (await archivedWith(`${SECRET} reused`)) === 60);
    assert.equal((await call(`${url('reused')}?purge=true&keep_id=true`, 'DELETE')).status, 202);
    assert.equal((await call(`${url('reused')}/messages`, 'POST', say('a fresh start'))).status, 201);
    await until('the erasure', async () => (await call(url('reused'))).json['erasing'] === undefined);
    assert.deepEqual([await filesWith(`${SECRET} reused`), await archivedWith(`${SECRET} reused`)], [[], 0]);
    const { json } = await call(`${url('reused')}/context`);
    assert.deepEqual([json['token_budget'], (json['messages'] as { parts: unknown }[]).map(({ parts }) => parts)], [4321, [[{ type: 'text', text: 'a fresh start' }]]]);
  });

  test('happens after ttl_seconds, and closes streams', async () => {
    await cluster.ready();
    await converse('brief', 5);
    const stream = await fetch(`${url('brief')}/stream?cursor=0`, { headers: { accept: 'text/event-stream' } });
    assert.equal(stream.headers.get('connection'), 'close', 'or a later call may be sent on the closing socket');
    const frames = stream.text();
    assert.equal((await call(url('brief'), 'PUT', { ttl_seconds: 1 })).json['ttl_seconds'], 1);
    await until('its end', async () => (await call(url('brief'))).status === 404);
    assert.match(await frames, /"type":"purged","version":\d+\}\n\n$/);
    assert.equal((await call(`${url('brief')}/stream`, 'GET', undefined, { accept: 'text/event-stream' })).status, 404);
    await until('the purge to be complete', async () => (await purge('brief')) === 204);
    assert.deepEqual(await filesWith(`${SECRET} brief`), []);
    assert.deepEqual(await indexesWith(`${USER}-brief`), []);
  });

  test('removes the text from a node that once had a replica, and waits for it while it is down', async () => {
    const ids = Array.from({ length: 12 }, (_, i) => `moved-${i}`);
    for (const id of ids) await converse(id, 2);
    const added = await cluster.add('node-4');
    await added.startReady();
    const groups = async (): Promise<{ id: number; replicas: string[] }[]> => (await call(`${added.url}/v1/cluster`)).json['groups'] as never;
    let moved: { id: string; former: NodeProcess } | undefined;
    await until('a replica to have moved', async () => {
      const all = await groups();
      [moved] = ids.flatMap((id) => cluster.nodes.slice(0, 3).filter(({ name }) => all[groupOf(id)]?.replicas.includes(name) === false).map((former) => ({ id, former })));
      return moved !== undefined;
    });
    const { id, former } = moved ?? assert.fail();
    // The added node may come to lead the group.
    const nodes = [...cluster.nodes, added];
    const logs = () => Promise.all(nodes.map((node) => node.log()));
    const logged = (await logs()).map(({ length }) => length);
    await former.kill('SIGKILL');
    assert.ok((await filesWith(`${SECRET} ${id} `)).some((path) => path.startsWith(former.dir)));
    await until('the purge to begin', async () => (await purge(id, added)) === 202);
    const waits = new RegExp(`"erasure_waits".*"${former.name}"`);
    const isWaiting = async () => (await logs()).some((log, i) => waits.test(log.slice(logged[i])));
    const tails = async () => (await Promise.all(nodes.map((node) => node.logTail()))).join('\n');
    await until('the erasure to end or to wait', async () => (await purge(id, added)) === 204 || isWaiting(), 60_000, tails);
    assert.equal(await purge(id, added), 202, 'a disk that is away may hold it still');
    former.start();
    await until('the purge to be complete', async () => (await purge(id, added)) === 204, 120_000);
    assert.deepEqual(await filesWith(`${SECRET} ${id} `), []);
  });
});
