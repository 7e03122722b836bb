/** The archive during a rolling upgrade, while nodes of the previous release write to it. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { PostgresServer } from '../support/postgres.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { PREVIOUS_RELEASE, releasedServer } from '../support/released.ts';
import { Agent, assertCallsAgree, startAgentModel, untilRows } from './traffic.ts';

const PREVIOUS = releasedServer(PREVIOUS_RELEASE);
// The views of the previous release take minutes to compile.
const postgres = await PostgresServer.start({ settings: ['jit=off'] });
const cluster = await ClusterProcesses.create(3, {
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_UPSTREAM_URL: await startAgentModel(),
});
after(() => cluster.stop().then(() => postgres.remove()));
const [a, b, c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
for (const node of cluster.nodes) node.start({}, PREVIOUS);
await cluster.ready();

/** One run of a tool in a new conversation. Returns its URL. */
async function chat(name: string): Promise<string> {
  const agent = new Agent(a.url, name);
  await agent.refund('{"error":"too late"}');
  await agent.mishaps();
  const { text } = await call(`${a.url}/v1/contexts?metadata.user_id=${name}`);
  return `${a.url}/v1/contexts/${JSON.parse(text).contexts[0].id}`;
}
const erase = (url: string) =>
  until('the erasure', async () => (await call(url, 'DELETE')).status === 204);

test('earlier calls get their price and status, and the released views answer throughout', async () => {
  const [kept, cleared, purged] = [await chat('kept'), await chat('cleared'), await chat('purged')];
  await call(`${kept}/fork`, 'POST', { id: 'fork' });
  await postgres.query('CREATE VIEW ours AS SELECT calls::int, errors::int FROM tool_call_stats');
  await postgres.query(
    `CREATE SCHEMA acme; COMMENT ON SCHEMA acme IS 'Fastpaca archive of the tenant acme'`,
  );
  await untilRows(postgres, 'TABLE ours', [[4, 0]]);

  await c.restart('SIGTERM');
  for (const name of ['x', 'y', 'z']) await chat(name);
  await assertCallsAgree(postgres, a.url);
  await untilRows(postgres, 'TABLE ours', [[7, 0]]);

  await c.restart('SIGTERM', {}, PREVIOUS);
  await chat('after-going-back');
  await erase(`${cleared}?purge=true&keep_id=true`);
  await erase(`${purged}?purge=true`);
  await untilRows(postgres, 'TABLE ours', [[6, 0]]);
  assert.deepEqual(
    await postgres.query(`SELECT FROM fastpaca_labels WHERE user_id = 'purged'`),
    [],
  );
  await postgres.query(`UPDATE fastpaca_unfilled SET due_at = due_at - interval '1 minute'`);
  await assert.rejects(postgres.query('TABLE calls'), /this view is incomplete/);

  for (const node of [a, b, c]) await node.restart('SIGTERM');
  await assertCallsAgree(postgres, a.url);
  await untilRows(postgres, 'TABLE ours', [[5, 5]]);
  await until('the advice', async () => (await a.log()).includes('"schemas":["acme"]'));
});
