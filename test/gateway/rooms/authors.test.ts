/** A message's `author` counts if its caller could have named her in `Fastpaca-User`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bearer, jwt, OPERATOR, SECRET } from '../../access/setup.ts';
import { call } from '../../support/processes.ts';
import { messageOf, startRooms } from './setup.ts';

const { url, openRoom } = await startRooms(
  {
    FASTPACA_API_KEY: OPERATOR,
    FASTPACA_JWT_SECRET: SECRET,
    FASTPACA_JWT_AUDIENCE: '*',
    FASTPACA_JWT_CONTEXTS: 'room-*',
    FASTPACA_JWT_RIGHTS: 'read,write',
  },
  bearer(OPERATOR),
);
const BOBS_JWT = bearer(await jwt({ sub: 'bob', email: 'bob' }));
const FOR_BOB = { 'fastpaca-user': 'bob' };
const by = (author: unknown, more = {}) => ({ ...messageOf('Q2'), author, ...more });

type Room = Awaited<ReturnType<typeof openRoom>>;
type Write = (room: Room, message: object, headers: object) => ReturnType<Room['send']>;

const WRITES: Record<string, Write> = {
  'an append': ({ send }, message, headers) => send('POST', '/messages', { message }, headers),
  'an upsert': ({ send }, message, headers) =>
    send('POST', '/messages', { messages: [message], upsert: true }, headers),
  'an import': ({ send }, message, headers) =>
    send('POST', '/messages', { message, imported: {} }, headers),
  'a rewind': ({ send }, message, headers) =>
    send('POST', '/rewind', { to_seq: 1, messages: [message] }, headers),
  'a draft': async ({ send }, message, headers) => {
    await send('POST', '/drafts', { id: 'd' }, headers);
    return send('POST', '/drafts/d/finish', { message }, headers);
  },
};

async function bobsChat(): Promise<Room> {
  const room = await openRoom();
  await room.post('bob', 'Q1');
  return room;
}

for (const [name, write] of Object.entries(WRITES)) {
  test(`a key names any author in ${name}, and so shares the chat`, async () => {
    for (const headers of [{}, FOR_BOB]) {
      const room = await bobsChat();
      await write(room, by('ada'), headers);
      assert.deepEqual(await room.log(), ['bob:Q1', 'ada:Q2']);
      assert.equal((await room.send('GET', '')).json['shared'], true);
    }
  });

  test(`a person's JWT names only her in ${name}`, async () => {
    const room = await bobsChat();
    const { status, json } = await write(room, by('ada'), BOBS_JWT);
    assert.deepEqual([status, json['error']], [403, 'forbidden']);
    await write(room, by('bob'), BOBS_JWT);
    assert.deepEqual(await room.log(), ['bob:Q1', 'bob:Q2']);
  });

  test(`a message that was read gets the request's user in ${name}`, async () => {
    const room = await bobsChat();
    await write(room, by('ada', { seq: 7 }), BOBS_JWT);
    assert.deepEqual(await room.log(), ['bob:Q1', 'bob:Q2']);
  });
}

test('without a user, only an import keeps the author of a message that was read', async () => {
  const { send, log } = await openRoom();
  await send('POST', '/messages', { message: by('ada', { seq: 7 }), imported: {} });
  await send('POST', '/messages', { message: by('ada', { seq: 7 }) });
  assert.deepEqual(await log(), ['ada:Q2', ':Q2']);
});

test('the only author of a chat owns it', async () => {
  const { id, post } = await openRoom();
  await post('', by('dora'));
  const { json } = await call(`${url}/v1/contexts?user=dora`, 'GET', undefined, bearer(OPERATOR));
  assert.partialDeepStrictEqual(json['contexts'], [{ id, share: 'whole' }]);
});

test('an author that no header could carry is refused, and an empty one is none', async () => {
  const { post, log } = await openRoom();
  for (const author of [5, { id: 'ada' }, 'a\nb', 'x'.repeat(250)]) {
    const { status, json } = await post('bob', by(author));
    assert.deepEqual([status, json['path']], [400, 'message.author']);
  }
  for (const author of ['', null]) await post('bob', by(author));
  assert.deepEqual(await log(), ['bob:Q2', 'bob:Q2']);
});

test('a compaction checks its authors, and an edit keeps the stored one', async () => {
  const { send, log } = await bobsChat();
  assert.equal(
    (await send('POST', '/compact', { replacement: [by('ada')] }, BOBS_JWT)).status,
    403,
  );
  await send('PUT', '/messages/1', { message: by('ada') }, BOBS_JWT);
  assert.deepEqual(await log(), ['bob:Q2']);
});
