/** Four real nodes, so that each lacks some groups. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { groupOf } from '../../../src/base/context-id.ts';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { call, until } from '../../support/processes.ts';

const { cluster, postgres } = await startArchivedCluster(4, { FASTPACA_TAIL_KEEP: '1' });
const group = groupOf('chat');
const api = (path: string, method = 'GET', body?: object) =>
  call(`${cluster.node(0).url}/v1${path}`, method, body);
const searchAtAll = () =>
  Promise.all(cluster.nodes.map(({ url }) => call(`${url}/v1/search?q=secret`)));

test('no node finds erased text while the repair of a group waits', async () => {
  const message = { role: 'user', content: 'secret' };
  await api('/contexts/chat/messages', 'POST', { create: true, message });
  await until('all nodes to find the text', async () =>
    (await searchAtAll()).every(({ text }) => text.includes('"snippet"')),
  );
  await postgres.query(`
    CREATE TABLE old_messages AS TABLE messages;
    CREATE TABLE old_words AS TABLE message_words;
    CREATE TABLE old_positions AS TABLE fastpaca_positions`);
  await api('/contexts/chat/messages/1?erase=true', 'DELETE');
  await until('the erasure', async () => !(await api('/contexts/chat')).json['erasing']);

  await postgres.query(`
    DELETE FROM messages;
    INSERT INTO messages TABLE old_messages;
    INSERT INTO message_words TABLE old_words;
    UPDATE fastpaca_positions p SET term = o.term, count = o.count
      FROM old_positions o WHERE (p.raft_group, o.raft_group) = (${group}, ${group});
    ALTER TABLE fastpaca_positions ADD CONSTRAINT no_repair CHECK (raft_group <> ${group}) NOT VALID`);
  const statuses = (await searchAtAll()).map(({ status }) => status);
  assert.deepEqual(statuses, [503, 503, 503, 503]);

  await postgres.query('ALTER TABLE fastpaca_positions DROP CONSTRAINT no_repair');
  await until('all nodes to search again', async () => {
    const answers = await searchAtAll();
    for (const { text } of answers) assert.doesNotMatch(text, /"snippet"/);
    return answers.every(({ status }) => status === 200);
  });
});

test('every node edits a message that only the archive has', async () => {
  const create = { policy: { strategy: 'last_n', config: { limit: 1, pin: false } } };
  const messages = ['a', 'b', 'c', 'd', 'e', 'f'].map((content) => ({ role: 'user', content }));
  await api('/contexts/trimmed/messages', 'POST', { create, messages });
  await until('the trim', async () => (await api('/contexts/trimmed')).json['trimmed_seq'] === 5);
  for (const [i, { url }] of cluster.nodes.entries()) {
    const message = { role: 'user', content: 'edited' };
    const { status, text } = await call(`${url}/v1/contexts/trimmed/messages/${i + 1}`, 'PUT', {
      message,
    });
    assert.equal(status, 200, text);
  }
});
