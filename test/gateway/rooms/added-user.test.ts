/** A conversation that becomes shared loses the `user_id` that the gateway added, but not its guard. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call } from '../../support/processes.ts';
import { messageOf, startRooms } from './setup.ts';

const { url, openRoom } = await startRooms();
const as = (person: string) => ({ 'fastpaca-user': person });
type Room = Awaited<ReturnType<typeof openRoom>>;

async function begunByBob(metadata = {}): Promise<Room> {
  const room = await openRoom({ metadata: { title: 'Team', ...metadata } });
  await room.ask('bob', ['Q1']);
  return room;
}

async function isListed({ id }: Room, filter: string): Promise<boolean> {
  return (await call(`${url}/v1/contexts?limit=100&${filter}`)).text.includes(`"${id}"`);
}

const statusOf = async ({ ask }: Room, person: string) =>
  (await ask('', ['Q9'], { headers: as(person) })).status;
const vote = ({ send }: Room) =>
  send('PATCH', '/messages/2/metadata', { metadata: { vote: 1 } }, as('ada'));
const message = { ...messageOf('Q2'), id: 'm' };

const WRITES: Record<string, (room: Room) => Promise<unknown>> = {
  'a model call': ({ ask }) => ask('ada', ['Q2']),
  'an append': ({ post }) => post('ada', 'Q2'),
  'an append without a name': ({ post }) => post('', 'Q2'),
  'an upsert': ({ send }) => send('POST', '/messages', { message, upsert: true }, as('ada')),
  'a draft': ({ send }) => send('POST', '/drafts', {}, as('ada')),
  'a vote': vote,
};

for (const [name, write] of Object.entries(WRITES)) {
  test(`the added user_id goes with ${name}`, async () => {
    const room = await begunByBob();
    assert.equal(await isListed(room, 'metadata.user_id=bob'), true);
    await write(room);
    const { json } = await room.send('GET', '');
    assert.deepEqual([json['metadata'], json['shared']], [{ title: 'Team' }, true]);
    assert.equal(await isListed(room, 'metadata.user_id=bob'), false);
    assert.equal(await isListed(room, 'user=bob'), true);
    assert.equal(await statusOf(room, 'cy'), 404);
  });
}

test('a user who signs in during a chat keeps it until somebody else writes', async () => {
  for (const other of ['ada', '']) {
    const room = await openRoom();
    for (const person of ['', 'bob', 'bob']) await room.ask(person, ['Q1']);
    assert.equal(await isListed(room, 'metadata.user_id=bob'), true);
    await room.post(other, 'Q2');
    assert.equal(await isListed(room, 'metadata.user_id=bob'), false);
  }
});

test('a user_id that the program wrote stays', async () => {
  const room = await begunByBob({ user_id: 'bob' });
  await room.ask('ada', ['Q2']);
  assert.equal(await isListed(room, 'metadata.user_id=bob'), true);
});

test('Fastpaca-User admits those who have written, and a vote is no writing', async () => {
  const room = await begunByBob();
  await vote(room);
  assert.deepEqual([await statusOf(room, 'ada'), await statusOf(room, 'bob')], [404, 200]);
  await room.post('ada', 'Q2');
  assert.equal(await statusOf(room, 'ada'), 200);
  assert.deepEqual((await room.send('GET', '')).json['metadata'], { title: 'Team' });
});

test('a room that never had a user_id admits everybody', async () => {
  const room = await openRoom();
  for (const person of ['ada', 'bob']) await room.post(person, 'Q1');
  assert.equal(await statusOf(room, 'cy'), 200);
});

test('the fork of a room admits the person who made it', async () => {
  const room = await begunByBob();
  await room.post('ada', 'Q2');
  await room.send('POST', '/fork', { id: 'fork' }, as('cy'));
  const body = { model: 'gpt-4o', messages: [messageOf('Q3')] };
  const ask = (person: string) =>
    call(`${url}/v1/contexts/fork/chat/completions`, 'POST', body, as(person));
  assert.deepEqual([(await ask('dan')).status, (await ask('cy')).status], [404, 200]);
});

test("members share one conversation at an application's URL if they name it", async () => {
  const room = await openRoom();
  const ask = (user: string) => {
    const body = { model: 'gpt-4o', user, input: `Q of ${user}`, conversation: room.id };
    return call(`${url}/v1/apps/shop/responses`, 'POST', body);
  };
  assert.deepEqual([(await ask('bob')).status, (await ask('ada')).status], [200, 404]);
  await room.post('ada', 'Q2');
  assert.equal((await ask('ada')).status, 200);
  assert.equal((await room.log()).length, 5);
});
