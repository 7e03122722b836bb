/** How writes bring a context's settings up to its application's entry. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { defaultsIn, parseApps } from '../../src/config/apps-file.ts';
import { settersOf } from '../../src/contexts/index.ts';
import { Mesh } from '../support/mesh.ts';

const IDS = ['c', 'replaced', 'rewound', 'finished', 'cut'];
const apps = { defaults: defaultsIn(parseApps({}, assert.fail)), of: () => Object() };
const mesh = await Mesh.start(1, { groups: [...new Set(IDS.map(groupOf))], apps });
after(() => mesh.close());
const { store, machine } = mesh.node('node-1');

const message = { role: 'user', content: 'Hello' };
const json = (body: object) => Buffer.from(JSON.stringify(body));
const configOf = (id: string) => machine.rowsOf(id).config(id) ?? assert.fail();
const headerOf = (id: string) => machine.rowsOf(id).header(id) ?? assert.fail();

function setBudget(token_budget: number | null): void {
  apps.defaults = defaultsIn(parseApps({ '*': { scope: 'all', token_budget } }, assert.fail));
}

test('a refused or repeated write leaves the settings as they are', async () => {
  const first = json({ create: {}, message });
  setBudget(null);
  await store.append('c', first, 'key');
  const before = [configOf('c'), headerOf('c')];
  setBudget(500);
  const refusals = {
    conflict: () => store.append('c', json({ if_version: 99, message }), null),
    idempotency_conflict: () => store.append('c', json({ message }), 'key'),
    message_not_found: () => store.replaceMessage('c', { seq: 9, id: '' }, json({ message })),
  };
  for (const [code, write] of Object.entries(refusals)) await assert.rejects(write, { code });
  assert.equal((await store.append('c', first, 'key')).replayed, true);
  await store.replaceMessage('c', { seq: 1, id: '' }, json({ message }));
  assert.deepEqual([configOf('c'), headerOf('c')], before);
});

test('each accepted write of messages stores the settings', async () => {
  const other = { role: 'user', content: 'Bye' };
  const writes = {
    replaced: () => store.replaceMessage('replaced', { seq: 1, id: '' }, json({ message: other })),
    rewound: () =>
      store.rewind('rewound', json({ to_seq: 0 }), { idempotencyKey: null, erase: false }),
    finished: async () => {
      await store.openDraft('finished', { draft: 'd', ttlSeconds: 60, metadataText: json({}) });
      await store.append('finished', json({ message }), null, undefined, { draft: 'd' });
    },
  };
  for (const [id, write] of Object.entries(writes)) {
    setBudget(null);
    await store.append(id, json({ create: {}, message }), null);
    setBudget(500);
    await write();
    const config = configOf(id);
    assert.deepEqual(
      [config.tokenBudget, settersOf(config).tokenBudget, headerOf(id).configRevision],
      [500, 'app', 1],
    );
  }
});

test('an append is cut to the budget that it stores', async () => {
  const messages = Array.from({ length: 200 }, () => message);
  setBudget(null);
  await store.append('cut', json({ create: {}, messages }), null);
  assert.ok(headerOf('cut').window.tokens > 100);
  setBudget(100);
  await store.append('cut', json({ message }), null);
  assert.ok(headerOf('cut').window.tokens <= 100);
});
