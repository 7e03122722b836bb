/** The upgrade of a cluster whose archive has no tables of calls, tools and labels yet. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { releasedServer, RELEASES } from '../support/released.ts';
import { Agent, assertCallsAgree, startAgentModel, untilRows } from './traffic.ts';

const RELEASED = releasedServer(RELEASES[7]);
// The released views take minutes to compile.
const postgres = await PostgresServer.start({ settings: ['jit=off'] });
const cluster = await ClusterProcesses.create(3, {
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_UPSTREAM_URL: await startAgentModel(),
});
after(() => cluster.stop().then(() => postgres.remove()));
const a = cluster.node(0);
for (const node of cluster.nodes) node.start({}, RELEASED);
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

test("earlier calls get their price and status, and an operator's view stays", async () => {
  const [kept, cleared, purged] = [await chat('kept'), await chat('cleared'), await chat('purged')];
  await call(`${kept}/fork`, 'POST', { id: 'fork' });
  await postgres.query('CREATE VIEW ours AS SELECT calls::int, errors::int FROM tool_call_stats');
  await postgres.query(
    `CREATE SCHEMA acme; COMMENT ON SCHEMA acme IS 'Fastpaca archive of the tenant acme'`,
  );
  await untilRows(postgres, 'TABLE ours', [[4, 0]]);

  await erase(`${cleared}?purge=true&keep_id=true`);
  await erase(`${purged}?purge=true`);
  await untilRows(postgres, 'TABLE ours', [[2, 0]]);

  await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
  for (const node of cluster.nodes) node.start();
  await cluster.ready();
  await chat('later');
  await assertCallsAgree(postgres, a.url);
  await untilRows(postgres, 'TABLE ours', [[2, 2]]);
  assert.deepEqual(
    await postgres.query(`SELECT FROM fastpaca_labels WHERE user_id = 'purged'`),
    [],
  );
  await until('the advice', async () => (await a.log()).includes('"schemas":["acme"]'));
});
