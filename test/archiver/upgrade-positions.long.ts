/** An upgrade from 0.2.0, whose archive has cold conversations but no positions. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { COLD_KINDS, COOLING, Kinds, untilCold } from '../service/cold/kinds.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { releasedServer, RELEASES } from '../support/released.ts';

test('the archive stays untouched until all nodes are upgraded, and then loses nothing', async (t) => {
  const postgres = await PostgresServer.start();
  const cluster = await ClusterProcesses.create(3, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    ...COOLING,
  });
  t.after(() => cluster.stop().then(() => postgres.remove()));
  const { nodes } = cluster;
  const [a, b] = [cluster.node(0), cluster.node(1)];
  const released = releasedServer(RELEASES[8]);
  for (const node of nodes) node.start({}, released);
  await cluster.ready();
  const kinds = new Kinds('old');
  await kinds.create(a);
  await untilCold(nodes, 3 * COLD_KINDS);
  const expected = await kinds.answers(a);
  const schema = () => postgres.query('SELECT max(version) FROM fastpaca_migrations');
  const releasedSchema = await schema();

  await b.kill('SIGTERM');
  b.start();
  await until('the refusal', async () => (await b.readiness()).text.includes('stop all nodes'));
  for (const action of ['adopt', 'detach']) {
    const { status, text } = await call(`${b.url}/v1/cluster/archive/${action}`, 'POST');
    assert.equal(status, 503, text);
    assert.match(text, /stop all nodes/);
  }
  assert.deepEqual(await schema(), releasedSchema);

  await Promise.all(nodes.map((node) => node.kill('SIGTERM')));
  for (const node of nodes) node.start();
  await cluster.ready();
  assert.deepEqual(await kinds.answers(a), expected);
  await kinds.appendAndTrim(b);
  await untilCold(nodes, 3 * COLD_KINDS);
  for (const node of nodes) {
    assert.doesNotMatch(await node.log(), /"level":"error"|archive_rolled_back|state_mismatch/);
  }
});
