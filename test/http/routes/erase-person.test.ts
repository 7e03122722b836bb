/** The end of an erasure: its fence, its last census and a person's warning. The store runs no jobs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeMessageRow, messageOf } from '../../../src/contexts/records/message.ts';
import { HI, play, startApi, talk } from '../tables.ts';

const { app, node } = await startApi();
const { store } = node;

async function erase(query: string): Promise<{ status: number; isWarned: boolean }> {
  const answer = await app.inject({ method: 'DELETE', url: `/v1/contexts?purge=true&${query}` });
  return { status: answer.statusCode, isWarned: 'fastpaca-warning' in answer.headers };
}

for (const [query, id, metadata] of [
  ['user=ada', 'late', '{user_id: ada}'],
  ['metadata.team=red', 'red', '{team: red}'],
  ['prefix=p-', 'p-1', '{}'],
] as const) {
  test(`a write that lands just before the fence keeps an erasure by ${query} from completing`, async (t) => {
    const fence = store.people.fence.bind(store.people);
    const late = t.mock.method(store.people, 'fence', async (hashes: readonly number[]) => {
      await play(app, id, `PUT ~ {metadata: ${metadata}} => 201`);
      await fence(hashes);
    });
    assert.equal((await erase(query)).status, 202);
    late.mock.restore();
    await erase(query);
    await play(app, id, 'GET ~ => 404');
  });
}

test('a write that began before an erasure by a filter creates no context that matches', async () => {
  const late = '| fastpaca-retry-age: 5000';
  await play(
    app,
    '',
    `PUT /contexts/source {metadata: {team: blue, year: 1}} => 201
    PUT /contexts/a-old {} => 201
    DELETE /contexts?purge=true&prefix=a-&metadata.team=blue&metadata.year=1 => 204
    wait 1000
    PUT /contexts/a-1 {metadata: {team: blue, year: 1}} ${late} => 409 reason: erased
    POST /contexts/a-1/messages {message: ${HI}, create: {metadata: {team: blue, year: 1}}} ${late} => 409
    POST /contexts/source/fork {id: a-1} ${late} => 409
    GET /contexts/a-1 => 404
    PUT /contexts/b-1 {metadata: {team: blue, year: 1}} ${late} => 201
    PUT /contexts/a-2 {metadata: {team: blue, year: 2}} ${late} => 201
    POST /contexts/a-old/messages {message: ${HI}, create: {metadata: {team: blue, year: 1}}} ${late} => 2xx
    PUT /contexts/a-1 {metadata: {team: blue, year: 1}} => 201`,
  );
});

test('an erasure sets no fence by age', async (t) => {
  const propose = t.mock.method(node.router, 'propose');
  assert.equal((await erase('prefix=none-&updated_before=2020-01-05')).status, 204);
  assert.equal(propose.mock.callCount(), 0);
});

test('an erasure by age does not wait for a context with an open draft', async () => {
  const erasure = 'DELETE /contexts?purge=true&prefix=idle-&updated_before=2026-01-06';
  await play(
    app,
    'idle-1',
    `PUT ~ {} => 201
    ${erasure} => 202
    POST ~/drafts {id: d} => 201
    ${erasure} => 204`,
  );
});

test('an erasure warns only if it covers a context that is older than authors', async () => {
  await play(app, '', 'PUT /contexts/new-1 {} => 201');
  // As in earlier releases, this write has no origin.
  await store.put('old-1', {});
  assert.deepEqual(await erase('user=bob&prefix=new-'), { status: 204, isWarned: false });
  assert.deepEqual(await erase('user=bob'), { status: 204, isWarned: true });
});

const MANY = Array.from({ length: 70 }, (_, i) => `f${i}: ${i}`).join(', ');
const LONG = 'x'.repeat(300);

for (const [id, metadata, query] of [
  ['70th', `${MANY}, shop: north`, 'shop=north'],
  ['long', `note: ${LONG}`, `note=${LONG}`],
  ['long-user', `user_id: ${LONG}`, `user_id=${LONG}`],
] as const) {
  test(`an erasure finds, awaits and fences a field that the index lacks: ${id}`, async () => {
    const late = '| fastpaca-retry-age: 5000';
    const erasure = `DELETE /contexts?purge=true&metadata.${query}`;
    await play(
      app,
      id,
      `${erasure} => 204
      wait 1000
      PUT ~ {metadata: {${metadata}}} ${late} => 409 reason: erased
      PUT ~ {metadata: {${metadata}}} => 201
      PUT ~-other {metadata: {${MANY}, shop: south, note: y${LONG}}} => 201
      ${erasure} => 202 purged: 1
      ${erasure} => 202 purged: 0
      GET ~ => 404
      GET ~-other => 200`,
    );
  });
}

test('the register of erased people refuses a malformed digest, and names it', async () => {
  const payload = { digests: ['a'.repeat(22), `${'a'.repeat(21)}/`] };
  const answer = await app.inject({ method: 'POST', url: '/v1/cluster/restore/erasures', payload });
  assert.deepEqual([answer.statusCode, answer.json().path], [400, 'digests[1]']);
});

test('an answer stays that of its asker in every step of a long fork that lacks her question', async () => {
  const asked = (person: string) =>
    `POST ~/messages {message: ${HI}} | fastpaca-user: ${person} => 201
    POST ~/messages {message: {role: assistant, content: "for ${person}"}} => 201`;
  await play(
    app,
    'long-room',
    `PUT ~ {} => 201
    POST ~/messages {${talk(1000)}} => 201
    ${asked('dan')}
    ${asked('eve')}
    DELETE ~/messages/1003 => 2xx
    POST ~/fork {id: long-fork} => 201`,
  );
  const row = node.machine.rowsOf('long-fork').get('message', 'long-fork', 1003);
  const message = messageOf(decodeMessageRow(row) ?? assert.fail());
  assert.deepEqual(message.carried?.askers, ['eve']);
});
