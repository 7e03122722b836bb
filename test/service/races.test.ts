/** Simultaneous changes of one context's settings, through three nodes. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { settingsOf } from '../../src/ingest/index.ts';
import { Races } from '../../src/service/conflict-retries.ts';
import { Mesh } from '../support/mesh.ts';

const groups = [...new Set(['patched', 'mixed', 'created', 'left'].map(groupOf))];
const mesh = await Mesh.start(3, { groups, timeoutMs: 60_000 });
after(() => mesh.close());

const storeOf = (i: number) => mesh.node(`node-${1 + (i % 3)}`).store;
const numbers = (length: number) => Array.from({ length }, (_, i) => i);
const patchAll = (id: string, count: number) =>
  Promise.all(numbers(count).map((i) => storeOf(i).patchMetadata(id, { [i]: i })));

async function read(id: string) {
  const { body } = await storeOf(0).reads.read(id, { verb: 'get' }, 'linearizable');
  return JSON.parse(body.toString());
}

test('all patches succeed, none is lost, and each takes a few entries', async () => {
  await storeOf(0).put('patched', {});
  const applied = () => mesh.node('node-1').host.status(groupOf('patched'))?.applied ?? NaN;
  const before = applied();
  await patchAll('patched', 60);
  assert.deepEqual(Object.values((await read('patched')).metadata), numbers(60));
  assert.ok(applied() - before < 5 * 60, `${applied() - before} entries`);
});

test('changes of settings succeed beside patches', async () => {
  await storeOf(0).put('mixed', {});
  const puts = numbers(15).map((i) => storeOf(i).put('mixed', { tokenBudget: 1000 + i }));
  await Promise.all([...puts, patchAll('mixed', 15)]);
  const { metadata, config_revision } = await read('mixed');
  assert.deepEqual([Object.values(metadata), config_revision], [numbers(15), 30]);
});

test('the loser of a creation keeps the settings of the winner', async () => {
  const changes = [{ policy: { strategy: 'manual' } }, { trigger_ratio: 0.9 }];
  await Promise.all(changes.map((change) => storeOf(0).put('created', settingsOf(change))));
  const { policy, trigger_ratio } = await read('created');
  assert.deepEqual([policy.strategy, trigger_ratio], ['manual', 0.9]);
});

const REFUSED = { code: 'overloaded', fields: { outcome: 'not_applied' } };

test('a change is not repeated once its client has left', async () => {
  await storeOf(0).put('left', {});
  const from = { person: '', sentAt: performance.now(), hasLeft: () => true };
  await Promise.all([
    storeOf(0).patchMetadata('left', { title: 'new' }),
    assert.rejects(storeOf(0).patchMetadata('left', { title: 'old' }, from), REFUSED),
  ]);
  assert.deepEqual((await read('left')).metadata, { title: 'new' });
});

test('a change that loses for a minute is refused', async (t) => {
  const lose = t.mock.fn(async () => null);
  t.mock.method(performance, 'now', () => 1000 * lose.mock.callCount());
  await assert.rejects(new Races().run('c', lose), REFUSED);
  assert.equal(lose.mock.callCount(), 60);
});
