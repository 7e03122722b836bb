/** Proofs, durability and the pools, against a real Postgres as hosts run it. */
import assert from 'node:assert/strict';
import { after, test, type TestContext } from 'node:test';
import pg from 'pg';
import { openPools } from '../../archiver/connections/pool.ts';
import { StaleProof, type GroupMove, type Proof } from '../../archiver/positions/ports.ts';
import { PostgresStore } from '../../archiver/positions/store.ts';
import { renderMessage } from '../../src/queries/index.ts';
import { KeptLog } from '../support/archive/memory-archive.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { until } from '../support/processes.ts';

const server = await PostgresServer.start({ settings: ['synchronous_commit=local'] });
after(() => server.remove());
let databases = 0;

/** An archive of the cluster `own` at the position (run, 5). */
async function openStore(t: TestContext, { poolSize = 4 } = {}) {
  const name = `archive_${++databases}`;
  await server.query(`CREATE DATABASE ${name}`);
  const url = server.url.replace(/postgres$/, name);
  const pools = openPools({ postgresUrl: url, poolSize });
  t.after(() => Promise.all([pools.writes.close(), pools.reads.close()]));
  const log = new KeptLog();
  const store = new PostgresStore({ config: { migrateOnBoot: true }, pools, log, renderMessage });
  await store.claim('own');
  assert.equal(await store.move(await store.read('own'), { run: 'run', step: 5 }), true);
  const count = async (where: string): Promise<number> => {
    const sessions = `SELECT FROM pg_stat_activity WHERE datname = '${name}' AND ${where}`;
    return (await server.query(sessions)).length;
  };
  return { store, pools, url, count };
}

const move = (from: number, to: number, term = 2): GroupMove => ({
  group: 7,
  from: { term: from === 0 ? 0 : term, count: from },
  to: { term, count: to },
  repair: { from: null, to: null },
});
const PROOF: Proof = { owner: 'own', cluster: { runs: ['former', 'run'], step: 5 }, moves: [] };

test('a transaction runs only at the expected positions', async (t) => {
  const { store } = await openStore(t);
  await store.transact({ ...PROOF, moves: [move(0, 3)] }, async () => undefined);
  const before = await store.read('own');
  assert.deepEqual(before.groups[7], { term: 2, count: 3, repair: null });
  const sound = { ...move(0, 1), group: 8 };
  const stale: Record<string, Partial<Proof>> = {
    'another cluster': { owner: "o'ther" },
    'another run': { cluster: { runs: ['former'], step: 5 } },
    'an earlier step': { cluster: { runs: ['run'], step: 6 } },
    'a node that knows no positions': { cluster: null },
    'a lost transaction': { moves: [sound, move(4, 5)] },
    'a late transaction': { moves: [sound, move(1, 3)] },
    'a former leader': { moves: [move(0, 9, 1)] },
    'a repair that is not due': {
      moves: [{ ...move(3, 4), repair: { from: 'rewrite', to: null } }],
    },
  };
  for (const [what, change] of Object.entries(stale)) {
    const written = store.transact({ ...PROOF, ...change }, () => assert.fail(what));
    await assert.rejects(written, StaleProof, what);
  }
  const failing = store.transact({ ...PROOF, moves: [move(3, 4)] }, (db) => db.query('SELECT 1/0'));
  await assert.rejects(failing, /division by zero/);
  assert.deepEqual(await store.read('own'), before);
});

test('the position moves only from the one that was read', async (t) => {
  const { store, pools } = await openStore(t);
  const read = await store.read('own');
  assert.equal(await store.move(read, { run: 'run', step: 6 }), true);
  assert.equal(await store.move(read, { run: 'other', step: 6 }), false);
  const beforeAcceptance = await store.read('own');
  await pools.writes.query('UPDATE fastpaca_archive SET loss_accepted_at = now()');
  assert.equal(await store.move(beforeAcceptance, { run: 'run', step: 7 }), false);
  assert.equal(await store.move(await store.read('own'), { run: 'run', step: 7 }), true);
  const { acceptance, groups } = await store.read('own');
  assert.deepEqual([acceptance, groups[0]], [null, { term: 0, count: 0, repair: 'acceptance' }]);
});

test('a move can make a rewrite due in all groups', async (t) => {
  const { store } = await openStore(t);
  assert.equal(await store.move(await store.read('own'), { run: 'run', step: 6 }, true), true);
  const { groups } = await store.read('own');
  assert.deepEqual(new Set(groups.map(({ repair }) => repair)), new Set(['rewrite']));
});

test('a commit waits for a synchronous standby, and is cancelled when it is abandoned', async (t) => {
  const { store, pools, count } = await openStore(t);
  const setStandbys = async (names: string): Promise<void> => {
    await server.query(`ALTER SYSTEM SET synchronous_standby_names = '${names}'`);
    await server.query('SELECT pg_reload_conf()');
  };
  await setStandbys('absent');
  t.after(() => setStandbys(''));
  const isWaiting = async () => (await count(`wait_event = 'SyncRep'`)) === 1;
  // Postgres takes the new setting a moment later.
  for (let position = 0, isHeld = false; !isHeld; position++) {
    let isDone = false;
    const moves = [move(position, position + 1)];
    const written = store.transact({ ...PROOF, moves }, async () => undefined);
    void Promise.allSettled([written]).then(() => (isDone = true));
    await until('the commit to end or wait', async () => isDone || (isHeld = await isWaiting()));
    assert.ok(position < 100, 'no commit waits for the standby');
  }
  assert.equal((await store.read('own')).owner, 'own');
  await pools.writes.close();
  await until('the session to end', async () => !(await isWaiting()));
});

test('writes that wait for a lock hold up no read, and no more connections are opened', async (t) => {
  const { store, pools, url, count } = await openStore(t, { poolSize: 2 });
  const analyst = new pg.Client(url);
  t.after(() => analyst.end());
  await analyst.connect();
  await analyst.query('BEGIN; LOCK messages IN SHARE MODE');
  const writes = [1, 2, 3].map(() =>
    store.transact(PROOF, (db) => db.query('DELETE FROM messages')),
  );
  await until('a write to wait', async () => (await count(`wait_event_type = 'Lock'`)) === 1);
  await Promise.all([1, 2, 3].map(() => pools.reads.query('SELECT FROM messages')));
  assert.equal(await count(`application_name LIKE 'fastpaca-%'`), 2);
  await analyst.query('COMMIT');
  await Promise.all(writes);
});

test('the warning about fsync spares Neon, whose storage makes commits durable', async (t) => {
  const { pools } = await openStore(t);
  await server.query('ALTER SYSTEM SET fsync = off');
  await server.query('SELECT pg_reload_conf()');
  const isOff = async () => (await pools.writes.query('SHOW fsync')).rows[0]?.['fsync'] === 'off';
  await until('the setting', isOff);
  const isWarned = async (): Promise<boolean> => {
    const log = new KeptLog();
    const config = { migrateOnBoot: true };
    await new PostgresStore({ config, pools, log, renderMessage }).claim('own');
    return log.has('archive_not_durable');
  };
  assert.equal(await isWarned(), true);
  await pools.writes.query(`SET neon.tenant_id = 'a1'`);
  assert.equal(await isWarned(), false);
});
