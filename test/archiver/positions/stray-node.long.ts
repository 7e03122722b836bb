/** Three real nodes, one of which has no archive, or a copy of it. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { call, until } from '../../support/processes.ts';

const { cluster, postgres } = await startArchivedCluster(3, {
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '500',
  FASTPACA_COLD_AFTER_MS: '1000',
});
const [first, stray] = [cluster.node(0), cluster.node(2)];

const api = (path: string, method = 'GET', body?: object) =>
  call(`${first.url}/v1${path}`, method, body);
const say = (id: string) =>
  api(`/contexts/${id}/messages`, 'POST', { create: true, message: { role: 'user', content: id } });
const has = async (rows: string) => (await postgres.query(`SELECT FROM ${rows}`)).length > 0;

/** An id whose group the stray node leads, or does not. */
async function idLedBy(isStray: boolean, prefix: string): Promise<string> {
  let id = '';
  let tries = 0;
  await until(`an id of ${prefix}`, async () => {
    id = `${prefix}-${++tries}`;
    return ((await cluster.leaderOf(id)) === stray) === isStray;
  });
  return id;
}

const jobSays = (reason: RegExp) =>
  until(`the job to say ${reason}`, async () => reason.test((await api('/cluster/jobs')).text));

await say('earlier');
const isArchived = async () => (await api('/contexts/earlier')).json['archived_seq'] === 1;
await until('the flush', isArchived);

test('a node without the archive completes no erasure', async () => {
  const id = await idLedBy(true, 'erased');
  await say(id);
  await until('the flush', () => has(`messages WHERE context_id = '${id}'`));
  await stray.restart('SIGTERM', { FASTPACA_ARCHIVER_ENABLED: 'false' });
  await jobSays(/it is off on this node/);
  await until('its groups', async () => (await cluster.leaderOf(id)) === stray);
  const purge = async () => (await api(`/contexts/${id}?purge=true`, 'DELETE')).status;
  await until('the erasure to wait', async () => {
    assert.equal(await purge(), 202);
    return (await stray.log()).includes('erasure_waits');
  });
  await stray.restart('SIGTERM');
  await until('the erasure', async () => (await purge()) === 204);
  assert.equal(await has(`messages WHERE context_id = '${id}'`), false);
});

test('a node on a copy of Postgres writes nothing, and the others go on', async () => {
  const copy = await postgres.copy();
  after(() => copy.remove());
  await stray.restart('SIGTERM', { DATABASE_URL: copy.url });
  await jobSays(/most nodes do not see the database of this node/);
  const [held, other] = [await idLedBy(true, 'held'), await idLedBy(false, 'other')];
  for (const id of [held, other]) await say(id);
  await until('an image', () => has(`fastpaca_images WHERE context_id = '${other}'`));
  assert.deepEqual(
    await copy.query(`SELECT FROM contexts WHERE id IN ($1, $2)`, [held, other]),
    [],
  );
  await stray.kill('SIGTERM');
  await until('the flush', () => has(`messages WHERE context_id = '${held}'`));
});
