/** A connection does not outlive its server's role or settings. */
import assert from 'node:assert/strict';
import { after, test, type TestContext } from 'node:test';
import { openPools, type Pool, type Pools } from '../../../archiver/connections/pool.ts';
import { StaleProof } from '../../../archiver/positions/ports.ts';
import { PostgresStore } from '../../../archiver/positions/store.ts';
import { renderMessage } from '../../../src/queries/index.ts';
import { say, TRIMMING } from '../../support/archive/archived-store.ts';
import { KeptLog } from '../../support/archive/memory-archive.ts';
import { PostgresServer } from '../../support/postgres/postgres.ts';
import { call, startCluster, until } from '../../support/processes.ts';
import { ArchiveRelay } from '../../support/relays.ts';
import { Standby } from '../../support/postgres/standby.ts';

/** No connection ends by its age. */
const AGELESS = { msMin: 0, readMsMax: 3_600_000, writeMsMax: 3_600_000 };

const server = await PostgresServer.start();
after(() => server.remove());
let roles = 0;

/** Pools of a new role, with a schema of its own and one connection for each purpose. */
async function open(t: TestContext, ages = AGELESS) {
  const role = `role_${++roles}`;
  await server.query(`CREATE ROLE ${role} LOGIN CONNECTION LIMIT 2`);
  await server.query(`CREATE SCHEMA AUTHORIZATION ${role}`);
  const postgresUrl = server.url.replace('postgres@', `${role}@`);
  const pools = openPools({ postgresUrl, poolSize: 2 }, ages);
  t.after(() => Promise.all([pools.writes.close(), pools.reads.close()]));
  const backends = () => Promise.all([backendOf(pools.writes), backendOf(pools.reads)]);
  return { role, pools, backends };
}

async function backendOf(pool: Pool): Promise<number> {
  const { rows } = await pool.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
  return rows[0]?.pid ?? assert.fail();
}

async function storeOn(pools: Pools): Promise<PostgresStore> {
  const config = { migrateOnBoot: true };
  const store = new PostgresStore({ config, pools, log: new KeptLog(), renderMessage });
  await store.claim('own');
  return store;
}

const raise = (state: string): string => `DO $$ BEGIN RAISE SQLSTATE '${state}'; END $$`;
const shared = (a: number[], b: number[]): number[] => a.filter((pid) => b.includes(pid));

test('an error that depends on the server or the session replaces the connections of both pools', async (t) => {
  const { role, pools, backends } = await open(t);
  // The backend of an abandoned connection ends a moment later.
  await server.query(`ALTER ROLE ${role} CONNECTION LIMIT -1`);
  for (const state of ['25006', '3F000', '42P01', '42501', '53100', '55P03', '57014', '57P01']) {
    const before = await backends();
    await assert.rejects(pools.writes.query(raise(state)), { code: state });
    assert.deepEqual(shared(before, await backends()), [], state);
  }
});

test('a value that Postgres refuses costs no connection', async (t) => {
  const { pools, backends } = await open(t);
  const before = await backends();
  for (const state of ['22P05', '54000']) {
    await assert.rejects(pools.writes.query(raise(state)), { code: state });
    assert.deepEqual(await backends(), before, state);
  }
});

test('a role that may write again does so after one more refusal', async (t) => {
  const { role, pools } = await open(t);
  await server.query(`ALTER ROLE ${role} SET default_transaction_read_only = on`);
  await backendOf(pools.writes);
  await server.query(`ALTER ROLE ${role} RESET default_transaction_read_only`);
  await assert.rejects(pools.writes.query('CREATE TABLE written ()'), { code: '25006' });
  await pools.writes.query('CREATE TABLE written ()');
});

test('a role that has become read-only stops writing once a new connection has read the positions', async (t) => {
  const { role, pools } = await open(t);
  const store = await storeOn(pools);
  await server.query(`ALTER ROLE ${role} SET default_transaction_read_only = on`);
  await store.checkWritable();
  await store.read('own');
  await assert.rejects(store.checkWritable(), { code: '25006' });
});

test('a write that finds another position than the reads replaces all connections', async (t) => {
  const { pools, backends } = await open(t);
  const store = await storeOn(pools);
  const first = await backends();
  const read = await store.read('own');
  assert.equal(await store.move(read, { run: 'run', step: 1 }), true);
  assert.deepEqual(await backends(), first);

  assert.equal(await store.move(read, { run: 'run', step: 2 }), false);
  const second = await backends();
  assert.deepEqual(shared(first, second), []);

  const proof = { owner: 'own', cluster: { runs: ['run'], step: 2 }, moves: [] };
  await assert.rejects(
    store.transact(proof, () => assert.fail()),
    StaleProof,
  );
  assert.deepEqual(shared(second, await backends()), []);
});

test('a renewal lets a transaction end', async (t) => {
  const { pools } = await open(t);
  const before = await backendOf(pools.writes);
  await pools.writes.use(async (client) => {
    await client.query('BEGIN; CREATE TABLE kept ()');
    pools.renew();
    await client.query('COMMIT');
  });
  assert.notEqual(await backendOf(pools.writes), before);
  await pools.reads.query('TABLE kept');
});

test('lasting errors do not cost a connection each', async (t) => {
  const { pools, backends } = await open(t, { ...AGELESS, msMin: AGELESS.readMsMax });
  const before = await backends();
  await assert.rejects(pools.writes.query(raise('25006')));
  assert.deepEqual(await backends(), before);
});

test('a connection that is never idle and gets no error ends by its age, within the limit of its role', async (t) => {
  const { pools } = await open(t, { msMin: 0, readMsMax: 20, writeMsMax: 20 });
  const seen = new Set<number>();
  const ask = async (pool: Pool): Promise<void> => {
    for (let asked = 0; seen.size < 20; asked++) {
      assert.ok(asked < 20_000, 'the connections stay');
      seen.add(await backendOf(pool));
    }
  };
  await Promise.all([pools.writes, pools.writes, pools.reads, pools.reads].map(ask));
});

test('a node follows an address that moves late, and a corrected search_path', async (t) => {
  const former = await PostgresServer.start();
  const standby = await Standby.of(former);
  t.after(() => Promise.all([former.remove(), standby.remove()]));
  const address = new ArchiveRelay();
  const DATABASE_URL = `postgres://postgres@${await address.connect(former.port)}/postgres`;
  const node = (await startCluster(1, { ...TRIMMING, DATABASE_URL, DB_POOL_SIZE: '3' })).node(0);
  await say(node, 'chat', 'before');

  const primary = await standby.switchOver();
  await until('a refused write', async () =>
    /25006/.test((await call(`${node.url}/v1/cluster/jobs`)).text),
  );
  address.moveTo(primary.port);
  await say(node, 'chat', 'after the switchover');
  await until('all connections to move', () => address.connectionsTo(former.port) === 0, 60_000);

  await primary.query('ALTER ROLE postgres SET search_path = elsewhere');
  await primary.query(
    `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'fastpaca-%'`,
  );
  const stateOf = async () => (await call(`${node.url}/v1/cluster/archive`)).json['state'];
  await until('the state empty', async () => (await stateOf()) === 'empty');
  await primary.query('ALTER ROLE postgres RESET search_path');
  await say(node, 'chat', 'after the correction');
  assert.equal((await primary.query('SELECT FROM messages')).length, 3);
});
