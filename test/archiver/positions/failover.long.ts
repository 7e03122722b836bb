/** A real node behind PgBouncer, whose Postgres fails over to an asynchronous standby. No operator acts. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { PgBouncer } from '../../support/postgres/pgbouncer.ts';
import { PostgresServer } from '../../support/postgres/postgres.ts';
import { call, startCluster, until } from '../../support/processes.ts';
import { Standby } from '../../support/postgres/standby.ts';

const LONG_GRACE = { FASTPACA_ARCHIVE_GRACE_MS: '3600000' };
let postgres = await PostgresServer.start();
const pooler = await PgBouncer.start(postgres);
const cluster = await startCluster(1, {
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: pooler.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_ARCHIVE_GRACE_MS: '0',
  FASTPACA_TAIL_KEEP: '2',
});
const node = cluster.node(0);
const servers: { remove(): Promise<void> }[] = [pooler, postgres];
after(async () => {
  for (const server of servers) await server.remove();
});

const api = (path: string, method = 'GET', body?: object) =>
  call(`${node.url}/v1${path}`, method, body);
const field = async (id: string, name: string) => (await api(`/contexts/${id}`)).json[name];
const has = async (rows: string) => (await postgres.query(`SELECT FROM ${rows}`)).length > 0;
const metric = async (name: string): Promise<number> =>
  Number(new RegExp(`^${name} (.+)$`, 'm').exec((await call(`${node.url}/metrics`)).text)?.[1]);
const waitFor = (what: string, holds: () => Promise<boolean>) =>
  until(what, holds, 60_000, () => node.logTail());

/** Resolves once they are archived. */
async function say(id: string, ...texts: string[]): Promise<void> {
  const create = { policy: { strategy: 'last_n', config: { limit: 2 } } };
  const messages = texts.map((content) => ({ role: 'user', content }));
  assert.equal((await api(`/contexts/${id}/messages`, 'POST', { create, messages })).status, 201);
  const isArchived = async () =>
    (await field(id, 'archived_seq')) === (await field(id, 'last_seq'));
  await waitFor(`the flush of ${id}`, isArchived);
}

async function erase(id: string, seq: number): Promise<void> {
  await api(`/contexts/${id}/messages/${seq}?erase=true`, 'DELETE');
  await waitFor(`the erasure in ${id}`, async () => !(await field(id, 'erasing')));
}

/** Postgres loses all that happens in `lost`. The pooler keeps the node's connections. */
async function failOver(lost: () => Promise<void>): Promise<void> {
  const standby = await Standby.of(postgres);
  servers.push(standby);
  await standby.fallBehind();
  await lost();
  postgres = await standby.promote();
  await pooler.pointAt(postgres);
}

async function untilRepaired(messages: number): Promise<void> {
  await waitFor('the messages', () => has(`messages HAVING count(*) = ${messages}`));
  await waitFor('the erasures', async () => !(await has(`messages WHERE parts::text ~ 'secret'`)));
  await waitFor('the job', async () => !(await api('/cluster/jobs')).text.includes('"failing"'));
}

test('after a failover within the grace, the nodes repeat flushes, erasures and images', async () => {
  await say('long', 'secret', 'b', 'c', 'd', 'e');
  await waitFor('the trim', async () => Number(await field('long', 'trimmed_seq')) > 0);
  await say('purged', 'secret');
  await say('idle', 'kept');
  await node.restart('SIGTERM', LONG_GRACE);
  await failOver(async () => {
    await say('long', 'f', 'g', 'h');
    await erase('long', 1);
    const purge = async () => (await api('/contexts/purged?purge=true', 'DELETE')).status === 204;
    await waitFor('the purge', purge);
    await node.restart('SIGKILL', { ...LONG_GRACE, FASTPACA_COLD_AFTER_MS: '1000' });
    await waitFor('the image', () => has(`fastpaca_images WHERE context_id = 'idle'`));
  });
  assert.doesNotMatch((await api('/search?q=secret')).text, /"snippet"/);
  await untilRepaired(9);
  await waitFor('the image', () => has(`fastpaca_images WHERE context_id = 'idle'`));
  assert.equal(await metric('fastpaca_contexts_cold'), 0);
  assert.ok((await metric('fastpaca_archive_rollbacks_total')) > 0);
  assert.match(await node.log(), /archive_rolled_back/);
  assert.doesNotMatch(await node.log(), /archive_repaired/);
});

test('a longer failover is repaired too while the nodes have all that it lacks', async () => {
  await node.restart('SIGTERM');
  await say('other', 'secret', 'b', 'c', 'd', 'e');
  await waitFor('the trim', async () => Number(await field('other', 'trimmed_seq')) > 0);
  await node.restart('SIGTERM', { FASTPACA_TAIL_KEEP: '1000' });
  await failOver(async () => {
    await erase('other', 1);
    // A confirmation after the erasure lets the next flush drop it from the journal.
    const [{ step } = assert.fail()] = await postgres.query('SELECT step FROM fastpaca_archive');
    await waitFor('three ticks', () => has(`fastpaca_archive WHERE step > ${step} + 2`));
    await say('other', 'f');
  });
  await untilRepaired(15);
  await waitFor('the repair', async () => (await node.log()).includes('archive_repaired'));
});

test('a database that lacks a cold conversation is left alone, until the right one is back', async () => {
  const earlier = await postgres.copy();
  servers.push(earlier);
  await node.restart('SIGTERM', { FASTPACA_COLD_AFTER_MS: '1000' });
  await waitFor('cooling', async () => (await metric('fastpaca_contexts_cold')) === 3);
  const state = 'SELECT step, (SELECT sum(count) FROM fastpaca_positions) FROM fastpaca_archive';
  const before = await earlier.query(state);
  await pooler.pointAt(earlier);
  await api('/contexts/new/messages', 'POST', {
    create: true,
    message: { role: 'user', content: 'a' },
  });
  await waitFor('the alarm', async () =>
    (await api('/cluster/jobs')).text.includes('has gone back'),
  );
  const erasure = await api('/contexts?prefix=nobody&purge=true', 'DELETE');
  assert.deepEqual([erasure.status, erasure.json['error']], [503, 'archive_unavailable']);
  assert.deepEqual(await earlier.query(state), before);
  await pooler.pointAt(postgres);
  await untilRepaired(16);
  assert.match((await api('/contexts/idle/messages')).text, /kept/);
});

test('a node that has not seen its archive yet reports no erasure as complete', async () => {
  await postgres.stop('fast');
  await node.restart('SIGTERM');
  const erasure = async () => (await api('/contexts?prefix=nobody&purge=true', 'DELETE')).status;
  assert.equal(await erasure(), 202);
  await postgres.run();
  await waitFor('the erasure', async () => (await erasure()) === 204);
});

test('the erasure of a person in a shared room is repeated after a failover', async () => {
  await node.restart('SIGTERM', { ...LONG_GRACE, FASTPACA_UPSTREAM_URL: 'echo' });
  for (const user of ['ada~1', 'bob~2']) {
    const body = { model: 'echo', user, messages: [{ role: 'user', content: 'Hi' }] };
    const room = { 'fastpaca-context': 'room' };
    assert.equal((await call(`${node.url}/v1/chat/completions`, 'POST', body, room)).status, 200);
  }
  await say('room', 'Anybody there?');
  const isNamed = async () =>
    (await has(`contexts c WHERE c::text ~ 'ada~1'`)) ||
    (await has(`fastpaca_labels l WHERE l::text ~ 'ada~1'`)) ||
    (await has(`messages WHERE author = 'ada~1' OR position('ada~1' IN body || row_head) > 0`));
  assert.ok(await isNamed());
  const erasure = async () => (await api('/contexts?purge=true&user=ada~1', 'DELETE')).status;
  await failOver(() => waitFor('the erasure', async () => (await erasure()) === 204));
  await waitFor('its repetition', async () => !(await isNamed()));
  assert.ok(await has(`transcripts WHERE author = 'bob~2'`));
});
