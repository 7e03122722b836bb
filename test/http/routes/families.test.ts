/** The erasure of a family, and `keep_id` with `if_version`, over a real store without its jobs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { groupOf } from '../../../src/base/context-id.ts';
import { COMMAND_FORMAT, encodeCommand, storedId } from '../../../src/contexts/index.ts';
import { sparedWarning } from '../../../src/http/routes/erasure-warning.ts';
import { bearer, jwt, SECRET } from '../../access/setup.ts';
import { HI, play, startApi, x } from '../tables.ts';

const { app, node } = await startApi({
  env: { FASTPACA_JWT_SECRET: SECRET, FASTPACA_JWT_AUDIENCE: '*' },
});
const FAMILY = '?purge=true&family=true';

/** Plays rows as a caller with these claims. */
async function as(claims: object, rows: string, id = ''): Promise<void> {
  const token = await jwt({ sub: 'me', scope: 'read write', contexts: '*', ...claims });
  await play(app, id, rows, bearer(token));
}

const member = (id: string, root: string): string =>
  `PUT /contexts/${id} {metadata: {root_context: "${root}"}} => 201`;
const erase = (id: string, answer: string): string =>
  `DELETE /contexts/${id}${FAMILY} => ${answer}`;
const reads = (status: number, ...ids: string[]): string =>
  ids.map((id) => `GET /contexts/${id} => ${status}`).join('\n');

/** As the job `erasure` does once no replica has the rows. */
async function complete(context: string): Promise<void> {
  const command = encodeCommand({ type: 'purge_done', context }, COMMAND_FORMAT);
  await node.router.propose(groupOf(context), command, 'essential');
}

test('any member erases its family, and answers 202 until the last one is gone', async () => {
  for (const [named, last] of ['00', '01', '10', '11', '12']) {
    const ids = [0, 1, 2].map((n) => `any${named}${last}-${n}`);
    const [root = '', first = '', second = ''] = ids;
    const [namedId = '', lastId = ''] = [named, last].map((n) => ids[Number(n)]);
    await as(
      {},
      `PUT /contexts/${root} {} => 201
      ${member(first, root)}
      ${member(second, root)}
      ${member(`${root}-other`, `${root}-another`)}
      DELETE /contexts/${second} => 204
      ${erase(namedId, '202 status: purging')}
      ${reads(404, ...ids)}
      ${reads(200, `${root}-other`)}`,
    );
    for (const id of ids) if (id !== lastId) await complete(id);
    await as({}, erase(namedId, '202'));
    await complete(lastId);
    await as({}, erase(namedId, '204'));
  }
});

test('the last call for a family sets its fence, which refuses a late member', async (t) => {
  const fence = t.mock.method(node.store.people, 'fence');
  await as({}, `PUT /contexts/fenced {} => 201\n${erase('fenced', '202')}`);
  assert.equal(fence.mock.callCount(), 0);
  await complete('fenced');
  await as(
    {},
    `${erase('fenced', '204')}
    PUT /contexts/fenced-1 {metadata: {root_context: fenced}} | fastpaca-retry-age: 5000 => 409`,
  );
});

test("the erasure of a tenant refuses its late contexts, and no other tenant's", async () => {
  const late = 'PUT /contexts/new {} | fastpaca-retry-age: 5000';
  await as({ tenant: 'gone', scope: 'admin' }, 'DELETE /tenants/gone => 204');
  await as({ tenant: 'gone' }, `${late} => 409`);
  for (const caller of [{}, { tenant: 'gone2' }]) await as(caller, `${late} => 201`);
});

test('a member that was purged alone still leads to its family, whose root may be gone', async () => {
  await as(
    {},
    `${member('alone', 'forgotten')}
    ${member('sibling', 'forgotten')}
    DELETE /contexts/alone?purge=true => 202
    ${reads(200, 'sibling')}
    ${erase('forgotten', '404')}
    ${erase('alone', '202')}
    ${reads(404, 'sibling')}`,
  );
});

test('a caller erases only its own members, and gets 403 while others are left', async () => {
  const own = { contexts: ['mine-*', 'single'] };
  await as(
    {},
    `PUT /contexts/mine-root {} => 201
    PUT /contexts/their-root {} => 201
    ${['mine-1', 'single', 'their-1'].map((id) => member(id, 'mine-root')).join('\n')}
    ${member('mine-2', 'their-root')}`,
  );
  await as(own, `${erase('mine-1', '403')}\n${erase('mine-2', '403')}`);
  const gone = ['mine-root', 'mine-1', 'single', 'mine-2'];
  await as({}, `${reads(404, ...gone)}\n${reads(200, 'their-root', 'their-1')}`);
  for (const id of gone) await complete(id);
  await as(own, `${erase('mine-1', '403')}\n${erase('mine-2', '403')}`);
  // The family of another root gets no fence.
  const late = '{metadata: {root_context: their-root}} | fastpaca-retry-age: 5000';
  await as({}, `PUT /contexts/their-late ${late} => 201`);
  await as({}, 'DELETE /contexts/their-1?purge=true => 202');
  await complete('their-1');
  await as(own, erase('mine-1', '204'));
});

test('a family ends at its tenant, whatever root_context says', async () => {
  const [acme, other] = [{ tenant: 'acme' }, { tenant: 'other' }];
  for (const caller of [{}, acme, other])
    await as(caller, `PUT /contexts/twin {} => 201\n${member('twin-1', 'twin')}`);
  const stored = JSON.stringify(storedId('other', 'twin')).slice(1, -1);
  await as({}, `${member('no-id', stored)}\n${erase('no-id', '202')}`);
  await as(acme, `${erase('twin-1', '202')}\n${reads(404, 'twin')}`);
  for (const caller of [{}, other]) await as(caller, reads(200, 'twin', 'twin-1'));
});

test('a family whose root is too long for the index is never reported as erased', async () => {
  const id = x(250);
  await as({}, `PUT /contexts/${id} {} => 201\n${erase(id, '400 path: family')}`);
  await as({}, reads(404, id));
});

test('keep_id with if_version can be repeated, and spares later messages', async () => {
  const clear = 'DELETE ~?purge=true&keep_id=true&if_version';
  await as(
    {},
    `POST ~/messages {create: {}, messages: [${HI}, ${HI}]} => 201 version: 2
    ${clear}=1 => 409 error: conflict, expected: 1, found: 2
    GET ~/messages => 200 messages.seq: [1, 2]
    ${clear}=2 => 202
    POST ~/messages {message: ${HI}} => 201 version: 4
    ${clear}=2 => 202
    ${clear}=0 => 409
    ${clear}=3 => 409
    GET ~/messages => 200 messages.seq: [3]`,
    'emptied',
  );
});

test('family and if_version are refused where they would be ignored', async () => {
  await as(
    {},
    `PUT ~ {} => 201
    DELETE ~?family=true => 400 path: family
    DELETE ~/messages/1?family=true => 400 path: family
    POST ~/rewind?family=true {to_seq: 0} => 400 path: family
    DELETE ~?purge=true&if_version=0 => 400 path: if_version
    DELETE ~?purge=true&keep_id=true&if_version=-1 => 400 path: if_version`,
    'refused',
  );
});

test('a limited caller cannot mark a context as a stray', async () => {
  await as(
    { contexts: ['stray-*'] },
    `PUT /contexts/stray-1 {metadata: {fastpaca_stray: true}} => 403
    PUT /contexts/stray-1 {metadata: {fastpaca_sought: [mark]}} => 403
    PUT /contexts/stray-1 {} => 201`,
  );
});

test('the warning of a purge names no member that its caller may not access', () => {
  const covers = (id: string) => id.startsWith('mine');
  const [mine, theirs] = [storedId('acme', 'mine,1'), storedId('acme', 'theirs')];
  assert.match(sparedWarning([mine, theirs], covers), /: mine%2C1 and more\. /);
  assert.match(sparedWarning([theirs], covers), /: 1 that you may not access\. /);
});
