/** A real node whose archive has gone back to before the purge and the restore of a conversation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { call, until } from '../../support/processes.ts';
import { execute } from '../../support/programs.ts';

const { cluster, postgres } = await startArchivedCluster(1, { FASTPACA_TAIL_KEEP: '2' });
const node = cluster.node(0);

const request = (method: string, path: string, body?: object) =>
  call(`${node.url}/v1/contexts/${path}`, method, body);
const said = (content: string) => ({ role: 'user', content });
const fastpaca = (...args: string[]) =>
  execute('cli/fastpaca.js', args, { cwd: cluster.dir, env: { FASTPACA_URL: node.url } });

async function say(id: string, content: string, count: number): Promise<void> {
  const messages = Array.from({ length: count }, () => said(content));
  const { status, text } = await request('POST', `${id}/messages`, { create: true, messages });
  assert.ok(status < 300, text);
}

/** Adds seven messages to the first one. Six of the eight then leave the node. */
async function sayAndTrim(id: string, content: string): Promise<void> {
  await say(id, content, 7);
  await request('POST', `${id}/compact`, { replacement: [said('summary')] });
  await until('the trim', async () => (await request('GET', id)).json['trimmed_seq'] === 6);
}

async function restore(id: string): Promise<void> {
  const isPurged = async () => (await request('DELETE', `${id}?purge=true`)).status === 204;
  await until('the purge', isPurged);
  const { code, err } = await fastpaca('restore', 'saved', '--context', id);
  assert.equal(code, 0, err);
}

for (const id of ['chat', 'restored-early']) await say(id, 'first', 1);
assert.equal((await fastpaca('backup', 'saved')).code, 0);
await restore('restored-early');
await Promise.all([sayAndTrim('chat', 'secret'), sayAndTrim('restored-early', 'kept')]);
await node.kill('SIGTERM');
await postgres.query('CREATE DATABASE earlier TEMPLATE postgres');
await node.startReady();
await restore('chat');
await sayAndTrim('chat', 'late');
await node.restart('SIGTERM', { DATABASE_URL: postgres.url.replace(/postgres$/, 'earlier') });
const stateOf = async () => (await call(`${node.url}/v1/cluster/archive`)).json['state'];
await until('the state behind', async () => (await stateOf()) === 'behind');

/** Two ways to read trimmed messages. */
async function readsOf(id: string) {
  const version = Number((await request('GET', id)).json['version']);
  const queries = ['from_seq=2', `after_version=${version - 6}`];
  return Promise.all(queries.map((query) => request('GET', `${id}/messages?${query}`)));
}

test('a read gets no message of the former life', async () => {
  for (const { status, text } of await readsOf('chat')) {
    assert.equal(status, 503, text);
    assert.match(text, /The archive lacks message/);
  }
});

test('a conversation that was restored before the copy stays readable', async () => {
  for (const { text } of await readsOf('restored-early')) assert.match(text, /kept/);
  const edit = await request('PUT', 'restored-early/messages/2', { message: said('edited') });
  assert.equal(edit.status, 200, edit.text);
});

test('a backup names the conversation as lost, and saves the other one', async () => {
  const { code, out, err } = await fastpaca('backup', 'behind');
  assert.notEqual(code, 0, out);
  assert.match(out + err, /\bchat\b/);
  assert.doesNotMatch(out + err, /restored-early/);
});

test('an edit brings no message of the former life back to the nodes', async () => {
  const { status, text } = await request('PUT', 'chat/messages/2', { message: said('edited') });
  assert.equal(status, 503, text);
});
