/** `fastpaca restore` of conversations and of a person into a running node that has erased people. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, until } from '../../support/processes.ts';
import { startLocalNode } from '../local-node.ts';

const KEY = 'the-key-of-this-test-of-restores';
const AUTHORIZED = { authorization: `Bearer ${KEY}` };
const { url, client, cli, output } = await startLocalNode(KEY);
const send = (method: string, path: string, body?: object, headers = {}) =>
  call(`${url}/v1/contexts${path}`, method, body, { ...AUTHORIZED, ...headers });

/** A question of `user`, and an answer that names nobody. */
async function ask(id: string, user: string, words: string): Promise<void> {
  const question = { create: {}, message: { role: 'user', content: words } };
  await send('POST', `/${id}/messages`, question, { 'fastpaca-user': user });
  await client.context(id).append({ role: 'assistant', content: `Re ${words}` });
}

const erase = (filter: string) =>
  until(
    `the erasure of ${filter}`,
    async () => (await send('DELETE', `?purge=true&${filter}`)).status === 204,
  );

/** The planted words in all that the conversation has or had; null if it is not found. */
async function wordsIn(id: string): Promise<string[] | null> {
  const answer = await send('GET', `/${id}/messages?include=all`);
  return answer.status === 404 ? null : [...new Set(answer.text.match(/[A-Z]{3}-[A-Z0-9]+/g))];
}

/** The line that --json prints for each conversation, in the order of their ids. */
async function restored(line: string): Promise<unknown[]> {
  const out = await output('restore', 'saved', '--json', ...line.split(' '));
  return out
    .trim()
    .split('\n')
    .toSorted()
    .map((each) => JSON.parse(each));
}

await ask('plain', 'bob', 'BOB-1');
await ask('kept', 'bob', 'BOB-1');
await ask('a-own', 'ada', 'ADA-OWN');
await ask('a-room', 'bob', 'BOB-1');
await ask('a-room', 'ada', 'ADA-ROOM');
await ask('a-room', 'bob', 'BOB-2');
await output('backup', 'saved');

test('a purged conversation comes back as it was saved, and one in use stays as it is', async () => {
  const messages = await Array.fromAsync(client.context('plain').messages());
  for (const id of ['plain', 'kept']) await ask(id, 'bob', 'BOB-LATER');
  await erase('prefix=plain');
  const { code, out, err } = await cli('restore', 'saved', '--context', 'plain', 'kept');
  assert.match(out, /^plain is restored, with 2 messages\.\nRestored 1 conversation from/);
  assert.match(err, /"kept" exists, and stays as it is.*1 conversation could not be restored/s);
  assert.equal(code, 1);
  assert.deepEqual(await Array.fromAsync(client.context('plain').messages()), messages);
  assert.deepEqual(await wordsIn('kept'), ['BOB-1', 'BOB-LATER']);
});

test('an erased person is left out, until --user undoes her erasure for later restores too', async () => {
  await erase('prefix=a-');
  await erase('user=ada');
  const { out, err } = await cli('restore', 'saved', '--context', 'a-own', 'a-room');
  assert.match(err, /"a-own" belongs to a person who was erased .* --user/);
  assert.match(out, /^a-room is restored, with 4 messages\. Left out 2 messages of people/);
  assert.deepEqual([await wordsIn('a-own'), await wordsIn('a-room')], [null, ['BOB-1', 'BOB-2']]);

  assert.deepEqual(await restored('--user ada --yes'), [
    { id: 'a-own', status: 'restored', message_count: 2 },
    { id: 'a-room', status: 'exists', message_count: 6 },
  ]);
  assert.deepEqual(await wordsIn('a-own'), ['ADA-OWN']);
  await restored('--context a-room --as copy');
  assert.deepEqual(await wordsIn('copy'), ['BOB-1', 'ADA-ROOM', 'BOB-2']);
});
