/** `fastpaca archive` against a real node whose archive is ahead, empty, or off. */
import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { test } from 'node:test';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { fill, logsOf, say, send, TRIMMING } from '../support/archive/archived-store.ts';
import { queryOnce } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';
import { outputOf, run } from './setup.ts';

const { cluster, postgres } = await startArchivedCluster(1, TRIMMING);
const node = cluster.node(0);
await fill(node);

const cli = (...args: string[]) => run(args, { FASTPACA_URL: node.url });
const messagesIn = (url = postgres.url) =>
  queryOnce(url, 'SELECT context_id, seq, body FROM messages ORDER BY 1, 2');
const errorOf = async (id: string) =>
  (await call(`${node.url}/v1/contexts/${id}/messages`)).json['error'];

async function status() {
  const stateOf = async () => (await call(`${node.url}/v1/cluster/archive`)).json['state'];
  await until('the start', async () => (await stateOf()) !== 'starting');
  const { code, out } = await cli('archive', 'status', '--json');
  const { state, lost } = JSON.parse(out);
  return { code, state, lost };
}

const lost = (id: string, messages: number, recoverable = false) => ({
  id,
  tenant: null,
  lost_messages: messages,
  recoverable,
});

test('a sound archive is ok, and cannot be detached', async () => {
  assert.match(
    outputOf(await cli('archive', 'status')),
    /^Archive: ok\..*\nNo conversation is lost/,
  );
  const { code, err } = await cli('archive', 'detach', '--yes');
  assert.deepEqual([code, /FASTPACA_ARCHIVER_ENABLED=false/.test(err)], [1, true]);
  assert.equal((await call(`${node.url}/v1/cluster/archive/detach`, 'POST')).status, 409);
  for (const cursor of ['x', '256.', '0.AA'])
    assert.equal(
      (await call(`${node.url}/v1/cluster/archive/losses?cursor=${cursor}`)).status,
      400,
    );
});

test('an old copy of the volume adopts the archive only with consent', async () => {
  const [logs, messages] = [await logsOf(node), await messagesIn()];
  await node.kill('SIGTERM');
  cpSync(node.dir, `${node.dir}.copy`, { recursive: true });
  await node.startReady();
  for (const id of ['hot', 'later']) await say(node, id, 'later');
  await send(node, 'PUT', 'trimmed/messages/1', { message: { role: 'user', content: 'edited' } });
  await send(node, 'DELETE', 'trimmed/messages/2?erase=true');
  await say(node, 'trimmed', 'later');
  await until('the erasure', async () => !(await send(node, 'GET', 'trimmed')).json['erasing']);
  await node.kill('SIGTERM');
  rmSync(node.dir, { recursive: true });
  cpSync(`${node.dir}.copy`, node.dir, { recursive: true });
  await node.startReady();
  assert.deepEqual(await status(), { code: 1, state: 'ahead', lost: [] });
  assert.equal((await cli('doctor')).code, 1);

  const ahead = await messagesIn();
  const { code, out } = await cli('archive', 'adopt');
  assert.deepEqual([code, await messagesIn()], [2, ahead]);
  assert.match(out, /deleted: 1 conversation and 3 messages\./);
  outputOf(await cli('archive', 'adopt', '--yes'));
  assert.deepEqual(await status(), { code: 0, state: 'ok', lost: [] });
  assert.equal((await messagesIn()).length, messages.length);
  assert.deepEqual(await logsOf(node, ['cold', 'hot']), logs.slice(0, 2));
  assert.match(
    (await logsOf(node, ['trimmed'])).join(),
    /edited(?!.*"two").*three.*six(?!.*later)/,
  );
  await say(node, 'trimmed', 'instead');
});

test('a cold conversation without its image is rebuilt', async () => {
  await postgres.query('DELETE FROM fastpaca_images');
  assert.deepEqual(await status(), { code: 1, state: 'ok', lost: [lost('cold', 0, true)] });
  outputOf(await cli('archive', 'adopt', '--yes'));
  assert.deepEqual(await status(), { code: 0, state: 'ok', lost: [] });
  assert.match((await logsOf(node, ['cold'])).join(), /one.*two/);
});

test('an empty database gets what the nodes have', async () => {
  const count = (await messagesIn()).length;
  await postgres.query('CREATE DATABASE empty');
  const DATABASE_URL = postgres.url.replace(/postgres$/, 'empty');
  await node.restart('SIGTERM', { DATABASE_URL });
  const before = await status();
  assert.deepEqual([before.code, before.state, before.lost.length], [1, 'empty', 1]);
  const adopted = JSON.parse(outputOf(await cli('archive', 'adopt', '--yes', '--json')));
  assert.deepEqual([adopted.state, adopted.lost], ['ok', before.lost]);
  assert.equal((await messagesIn(DATABASE_URL)).length, count - before.lost[0].lost_messages);
  assert.equal(await errorOf('trimmed'), 'context_lost');
  assert.deepEqual(await status(), { ...before, state: 'ok' });
});

test('erasures complete again once the archive is detached', async () => {
  await node.restart('SIGTERM', { FASTPACA_ARCHIVER_ENABLED: 'false' });
  const purge = async (id: string) => (await send(node, 'DELETE', `${id}?purge=true`)).status;
  assert.equal(await purge('hot'), 202);
  assert.equal((await cli('archive', 'adopt', '--yes')).code, 1);
  assert.equal((await cli('archive', 'detach')).code, 2);
  assert.deepEqual([(await status()).state, await purge('hot')], ['off', 202]);
  outputOf(await cli('archive', 'detach', '--yes'));
  for (const id of ['hot', 'trimmed']) await until(id, async () => (await purge(id)) === 204);
  assert.deepEqual(await status(), { code: 0, state: 'none', lost: [] });
});
