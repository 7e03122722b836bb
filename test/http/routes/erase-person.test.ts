/** The end of a person's erasure: its fence, its last census and its warning. The store runs no jobs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { play, startApi } from '../tables.ts';

const { app, node } = await startApi();
const { store } = node;

async function erase(query: string): Promise<{ status: number; isWarned: boolean }> {
  const answer = await app.inject({ method: 'DELETE', url: `/v1/contexts?purge=true&${query}` });
  return { status: answer.statusCode, isWarned: 'fastpaca-warning' in answer.headers };
}

test('a write that lands just before the fence keeps the erasure from completing', async (t) => {
  const fence = store.people.fence.bind(store.people);
  const late = t.mock.method(store.people, 'fence', async (tenant: string, person: string) => {
    await play(app, '', 'PUT /contexts/late {metadata: {user_id: "ada"}} => 201');
    await fence(tenant, person);
  });
  assert.equal((await erase('user=ada')).status, 202);
  late.mock.restore();
  await erase('user=ada');
  await play(app, '', 'GET /contexts/late => 404');
});

test('an erasure warns only if it covers a context that is older than authors', async () => {
  await play(app, '', 'PUT /contexts/new-1 {} => 201');
  // As in earlier releases, this write has no origin.
  await store.put('old-1', {});
  assert.deepEqual(await erase('user=bob&prefix=new-'), { status: 204, isWarned: false });
  assert.deepEqual(await erase('user=bob'), { status: 204, isWarned: true });
});

test('an erasure by user_id alone warns, also if the upgrade ends meanwhile', async (t) => {
  t.mock.method(store, 'keepsPeople').mock.mockImplementationOnce(async () => false);
  assert.deepEqual(await erase('user=cy&prefix=new-'), { status: 204, isWarned: true });
});
