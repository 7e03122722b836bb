/** The clock of one of three nodes jumps by days, without an effect on expiry, claims and timestamps. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { type Answer, call, ClusterProcesses, until } from '../support/processes.ts';
import { buildWrongClock, type WrongClock } from '../support/machine/wrong-clock.ts';

const TWO_DAYS = 2 * 24 * 3600;
/** Enough that every node leads some of them. */
const CONTEXTS = 24;

/** Ids whose groups are in the lower half, or the upper one. A leader looks through its groups in order. */
function ids(name: string, half: 'lower' | 'upper'): string[] {
  const found: string[] = [];
  for (let i = 0; found.length < CONTEXTS; i++) if (groupOf(`${name}-${i}`) < 128 === (half === 'lower')) found.push(`${name}-${i}`);
  return found;
}

describe('a clock that jumps', () => {
  let cluster: ClusterProcesses;
  let clock: WrongClock;
  const contexts = ids('lives', 'lower');
  const claims = new Map<string, unknown>();

  before(async () => {
    cluster = await ClusterProcesses.create(3);
    clock = await buildWrongClock(cluster.dir);
    for (const node of cluster.nodes) node.start(clock.env(node));
    await cluster.ready();
    await each(contexts, async (id) => {
      assert.equal((await ask(id, 'PUT', '', { ttl_seconds: 3600 })).status, 201);
      assert.equal((await append(id)).status, 201);
      const { status, json } = await ask(id, 'POST', '/compact/claim', { ttl_seconds: 600 });
      assert.equal(status, 200);
      claims.set(id, json['claim']);
    });
  });
  after(() => cluster.stop());

  const ask = (id: string, method: string, path = '', body?: object, headers = {}): Promise<Answer> => call(`${cluster.node(0).url}/v1/contexts/${id}${path}`, method, body, headers);
  const append = (id: string): Promise<Answer> => ask(id, 'POST', '/messages', { message: { role: 'user', parts: [{ type: 'text', text: 'hi' }] } }, { 'idempotency-key': 'first' });
  const each = async (list: readonly string[], work: (id: string) => Promise<void>): Promise<void> => void (await Promise.all(list.map(work)));

  test('ahead expires no context, idempotency key or claim, and changes no timestamp', async () => {
    await clock.jump(cluster.node(1), TWO_DAYS);
    await each(contexts, async (id) => {
      assert.equal((await append(id)).headers.get('idempotent-replayed'), 'true');
      assert.equal((await ask(id, 'POST', '/compact/claim', { ttl_seconds: 600 })).json['error'], 'claim_held');
    });
    // Once these are gone, every leader has looked at those above too.
    const brief = ids('brief', 'upper');
    await each(brief, async (id) => assert.equal((await ask(id, 'PUT', '', { ttl_seconds: 1 })).status, 201));
    for (const id of brief) await until(`${id} to end`, async () => (await ask(id, 'GET')).status === 404);
    await each(contexts, async (id) => {
      assert.equal((await ask(id, 'PUT', '', { metadata: { seen: true } })).status, 200);
      const { status, json } = await ask(id, 'GET');
      assert.equal(status, 200);
      assert.ok(Math.abs(Date.parse(String(json['updated_at'])) - Date.now()) < 3_600_000, `${id} was updated at ${String(json['updated_at'])}`);
    });
  });

  test('back does not extend a claim', async () => {
    await clock.jump(cluster.node(1), -TWO_DAYS);
    await each(contexts, async (id) => assert.equal((await ask(id, 'POST', '/compact/claim', { ttl_seconds: 1, claim: claims.get(id) })).status, 200));
    for (const id of contexts) await until(`another worker to get the claim of ${id}`, async () => (await ask(id, 'POST', '/compact/claim', { ttl_seconds: 600 })).status === 200, 20_000);
  });
});
