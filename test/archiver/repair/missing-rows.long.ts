/** A real node, whose Postgres loses or refuses rows while its positions hold. No operator acts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { call, until } from '../../support/processes.ts';

const { cluster, postgres } = await startArchivedCluster(1, {
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_ARCHIVE_GRACE_MS: '0',
  FASTPACA_TAIL_KEEP: '5',
});
const node = cluster.node(0);

const api = (path: string, method = 'GET', body?: object) =>
  call(`${node.url}/v1${path}`, method, body);
const field = async (id: string, name: string) => (await api(`/contexts/${id}`)).json[name];
const stateIs = (state: string) =>
  until(state, async () => (await api('/cluster/archive')).json['state'] === state);

async function say(id: string, count: number): Promise<void> {
  const create = { policy: { strategy: 'last_n', config: { limit: 2 } } };
  const messages = Array.from({ length: count }, () => ({ role: 'user', content: 'Hello' }));
  assert.equal((await api(`/contexts/${id}/messages`, 'POST', { create, messages })).status, 201);
}

const untilRows = (where: string) =>
  until(where, async () => (await postgres.query(`SELECT FROM messages ${where}`)).length > 0);

test('a deleted message and a lost edit are written again before the trim', async () => {
  for (const id of ['deleted', 'edited']) await say(id, 5);
  await untilRows('HAVING count(*) = 10');
  await postgres.query('CREATE TABLE earlier AS TABLE messages');
  const message = { role: 'user', content: 'Edited' };
  assert.equal((await api('/contexts/edited/messages/2', 'PUT', { message })).status, 200);
  await untilRows('WHERE edited_at_version IS NOT NULL');
  await postgres.query(`
    DELETE FROM messages WHERE seq = 2;
    INSERT INTO messages SELECT * FROM earlier WHERE seq = 2 AND context_id = 'edited'`);
  for (const id of ['deleted', 'edited']) {
    const log = () => api(`/contexts/${id}/messages?from_seq=1&to_seq=5`);
    const before = (await log()).json['messages'];
    await say(id, 5);
    await until('the trim', async () => (await field(id, 'trimmed_seq')) === 5);
    assert.deepEqual((await log()).json['messages'], before, id);
  }
  assert.match(await node.log(), /archive_rows_missing/);
});

test('trimmed messages do not count as lost because only the row of their context is gone', async () => {
  await postgres.query(`DELETE FROM contexts WHERE id = 'deleted'`);
  for (let query: string | null = ''; query !== null;) {
    const { json } = await api(`/cluster/archive/losses${query}`);
    assert.deepEqual(json['lost'], []);
    const next = json['next_cursor'] as string | null;
    query = next && `?cursor=${encodeURIComponent(next)}`;
  }
});

test('the state is not ok while Postgres refuses the flushes', async () => {
  await stateIs('ok');
  await postgres.query('ALTER TABLE messages ADD CONSTRAINT none CHECK (false) NOT VALID');
  await say('refused', 1);
  await stateIs('failing');
  await postgres.query('ALTER TABLE messages DROP CONSTRAINT none');
  await stateIs('ok');
  await untilRows(`WHERE context_id = 'refused'`);
});
