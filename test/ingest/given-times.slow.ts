/** `inserted_at` that clients give: in an upgrade from the release, in the archive and in backups. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { checkOutRelease, skip } from '../support/released.ts';
import { PostgresServer } from '../support/postgres.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { assertNothingLost, createContexts, Writers } from '../support/retrying.ts';

const TIMES = [
  '9999-12-31T23:59:59.000Z',
  '0001-01-01T00:00:00.000Z',
  '1969-07-20T20:17:40.123Z',
  '2024-03-01T09:30:00.001Z',
];
const MESSAGES = TIMES.map((time) => ({ role: 'user', content: 'brakes', inserted_at: time }));

const append = ({ url }: NodeProcess, id: string, messages: readonly object[] = MESSAGES) =>
  call(`${url}/v1/contexts/${id}/messages`, 'POST', { create: true, messages });
const timesIn = (list: unknown): string[] =>
  (list as { inserted_at: string }[]).map((each) => each.inserted_at);
const times = async ({ url }: NodeProcess, id: string): Promise<string[]> =>
  timesIn((await call(`${url}/v1/contexts/${id}/messages`)).json['messages']);

async function restart(node: NodeProcess, main?: string): Promise<void> {
  await node.kill('SIGTERM');
  node.start({}, main);
  await node.ready();
}

test(
  'a mixed cluster serves and can go back; it stores times once all are upgraded',
  { skip },
  async (t) => {
    const released = join(
      checkOutRelease(['src', 'raft', 'archiver', 'console', 'sdk']),
      'src/main.ts',
    );
    const cluster = await ClusterProcesses.create(3);
    t.after(() => cluster.stop());
    for (const node of cluster.nodes) node.start({}, released);
    await cluster.ready();
    const [a, b, c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
    const writers = new Writers([a.url, b.url, c.url], await createContexts(a.url, 'load', 8));
    t.after(() => writers.stop());
    await restart(a);
    await restart(b);

    assert.equal((await append(a, 'ignored')).status, 201);
    assert.equal((await append(c, 'ignored')).status, 201);
    assert.equal((await append(a, 'ignored', [{ ...MESSAGES[0], seq: 1 }])).status, 201);
    const ignored = `${a.url}/v1/contexts/ignored`;
    assert.equal(
      (await call(`${ignored}/messages/1`, 'PUT', { message: { ...MESSAGES[0], content: 'new' } }))
        .status,
      200,
    );
    assert.equal((await call(`${ignored}/compact`, 'POST', { replacement: MESSAGES })).status, 200);
    const saving = { policy: { strategy: 'last_n', config: { cache: 'anthropic' } } };
    assert.equal((await call(ignored, 'PUT', saving)).status, 400);
    assert.equal(
      (
        await call(`${a.url}/v1/contexts/new/messages`, 'POST', {
          create: saving,
          messages: MESSAGES,
        })
      ).status,
      400,
    );
    await restart(a, released);
    assert.equal((await times(a, 'ignored')).filter((time) => !TIMES.includes(time)).length, 9);

    await restart(a);
    await restart(c);
    assert.equal((await append(c, 'chat')).status, 201);
    assert.equal((await call(`${c.url}/v1/contexts/ignored`, 'PUT', saving)).status, 200);
    await writers.stop();
    assert.deepEqual(writers.totals().failures, []);
    for (const node of cluster.nodes) {
      assert.deepEqual(await times(node, 'chat'), TIMES);
      await assertNothingLost(writers, node.url);
    }
    await c.kill('SIGTERM');
    c.start({}, released);
    assert.equal((await c.exited()).code, 2);
    await until('the reason', async () => (await c.logTail()).includes('uses command format 5'));
  },
);

test('the archive, its views, its search and cold reads have the given times', async (t) => {
  const postgres = await PostgresServer.start();
  t.after(() => postgres.remove());
  const cluster = await ClusterProcesses.start(1, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '50',
    FASTPACA_TAIL_KEEP: '1',
  });
  t.after(() => cluster.stop());
  const node = cluster.node(0);
  await call(`${node.url}/v1/contexts/chat`, 'PUT', {
    policy: { strategy: 'last_n', config: { limit: 1 } },
  });
  await append(node, 'chat');
  const search = async (query: string) =>
    (await call(`${node.url}/v1/search?q=brakes${query}`)).json;
  await until(
    'the index',
    async () => timesIn((await search(''))['results'] ?? []).length === TIMES.length,
  );
  let cursor = '';
  for (const time of TIMES.toSorted().toReversed()) {
    const page = await search(`&limit=1${cursor}`);
    assert.deepEqual(timesIn(page['results']), [time]);
    cursor = `&cursor=${String(page['next_cursor'])}`;
  }
  const rows = await postgres.query('SELECT inserted_at FROM current_messages ORDER BY seq');
  assert.deepEqual(
    rows,
    TIMES.map((time) => ({ inserted_at: new Date(time) })),
  );
  await restart(node);
  assert.deepEqual(await times(node, 'chat'), TIMES);
});

test('a restored backup has the given times', async (t) => {
  const cluster = await ClusterProcesses.start(1);
  t.after(() => cluster.stop());
  await append(cluster.node(0), 'chat');
  const restored = await cluster.add('restored');
  for (const args of [
    ['backup', 'saved', '--url', cluster.node(0).url],
    ['restore', 'saved'],
  ]) {
    const { code, err } = await execute('cli/fastpaca.js', args, {
      cwd: cluster.dir,
      env: restored.env,
    });
    assert.equal(code, 0, err);
  }
  restored.start();
  await restored.ready();
  assert.deepEqual(await times(restored, 'chat'), TIMES);
});
