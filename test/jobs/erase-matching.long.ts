/** Erasure by metadata and prefix: what is purged, and when the erasure is complete. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { COMMAND_FORMAT, formatOf, metadataTerm, storedId } from '../../src/contexts/index.ts';
import { Expiry } from '../../src/jobs/expiry.ts';
import { BulkEraser, Census } from '../../src/catalog/index.ts';
import { ALONE, OneGroup } from '../service/listing/listed-rows.ts';

for (const tenant of ['', 'acme']) {
  const own = (id: string): string => storedId(tenant, id);
  const where = tenant === '' ? 'without a tenant' : 'in a tenant';

  const setUp = () => {
    const rows = new OneGroup();
    const purged: string[] = [];
    const eraser = new BulkEraser({
      census: new Census({ ...ALONE, rows }),
      timeoutMs: ALONE.timeoutMs,
      people: { erase: (id) => assert.fail(id), fence: async () => undefined },
      erasedPeople: { note: () => assert.fail() },
      purgeIdle: async (context, updatedBefore) => {
        if (context === own('busy')) rows.create(context, { user: 'u', isBack: true });
        const { reply } = rows.run({ type: 'purge_idle', context, updatedBefore });
        return reply.ok && reply.type === 'expire' && reply.purged;
      },
      purge: async (context) => {
        rows.run({ type: 'purge', context });
        purged.push(context);
      },
    });
    const erase = async (metadata: Record<string, string>, prefix = '', age = {}) => {
      const terms = Object.entries(metadata).map((pair) => own(metadataTerm(...pair) ?? ''));
      const progress = await eraser.erase(tenant, { prefix: own(prefix), terms, ...age });
      return { complete: progress.complete, contexts: progress.contexts, purged: progress.purged };
    };
    const finish = (...ids: string[]): void => {
      for (const context of ids) rows.run({ type: 'purge_done', context });
    };
    return { rows, purged, erase, finish };
  };

  test(`all filters must hold, for any number of contexts, ${where}`, async () => {
    const { rows, purged, erase, finish } = setUp();
    const wanted = [];
    for (let i = 0; i < 1200; i++) {
      const id = `${i % 5 === 0 ? 'b' : 'a'}/${i}`;
      const metadata = { user: i % 2, app: i % 3 === 0 ? 'x' : 'y' };
      for (const stored of [own(id), storedId('other', id)]) rows.create(stored, metadata);
      if (i % 7 === 0) rows.run({ type: 'tombstone', context: own(id) });
      if (i % 5 !== 0 && i % 6 === 0) wanted.push(own(id));
    }
    const call = () => erase({ user: '0', app: 'x' }, 'a/');
    assert.deepEqual(await call(), { complete: false, contexts: 0, purged: wanted.length });
    assert.deepEqual(purged.toSorted(), wanted.toSorted());
    finish(...wanted);
    assert.deepEqual(await call(), { complete: true, contexts: 0, purged: 0 });
    assert.equal((await erase({}, 'a/')).purged, 960 - wanted.length);
    assert.ok(purged.every((id) => id.startsWith(own('a/'))));
  });

  test(`it waits for the last replica, also if the id is the prefix, ${where}`, async () => {
    for (const [metadata, prefix] of [
      [{ user: 'u' }, ''],
      [{}, ' '],
    ] as const) {
      const { rows, erase, finish } = setUp();
      rows.create(own(' '), { user: 'u' });
      assert.equal((await erase(metadata, prefix)).purged, 1);
      assert.equal((await erase(metadata, prefix)).complete, false);
      finish(own(' '));
      assert.equal((await erase(metadata, prefix)).complete, true);
    }
  });

  test(`it waits for earlier purges and expiries that match, only, ${where}`, async () => {
    const { rows, erase, finish } = setUp();
    for (let i = 0; i < 600; i++) {
      rows.create(own(`a/${i}`), { user: 'another' });
      rows.run({ type: 'purge', context: own(`a/${i}`) });
    }
    for (const id of [own('m'), own('n'), storedId('other', 'm')]) {
      rows.create(id, { user: 'u' }, 1);
    }
    for (const context of [own('m'), storedId('other', 'm')]) rows.run({ type: 'purge', context });
    rows.state.run({ type: 'expire', context: own('n') }, 1_800_000_000_000);
    assert.equal((await erase({}, 'x')).complete, true);
    for (const id of ['m', 'n']) {
      assert.deepEqual(await erase({ user: 'u' }), { complete: false, contexts: 0, purged: 0 });
      finish(own(id));
    }
    assert.equal((await erase({ user: 'u' })).complete, true);
  });

  test(`by age, it spares later writes, and waits for no younger context, ${where}`, async () => {
    for (const metadata of [{}, { user: 'u' }]) {
      const { rows, erase, finish } = setUp();
      rows.create(storedId('other', 'old'), { user: 'u' });
      for (const id of ['old', 'busy', 'young', 'purged', 'expired'])
        rows.create(own(id), { user: 'u' }, 1);
      rows.run({ type: 'purge', context: own('purged') });
      rows.state.run({ type: 'expire', context: own('expired') }, 1_800_000_000_000);
      const age = { updatedBefore: rows.state.header(own('young'))?.updatedAt };
      assert.deepEqual(await erase(metadata, '', age), { complete: false, contexts: 0, purged: 1 });
      finish(own('old'));
      assert.equal((await erase(metadata, '', age)).complete, true);
    }
  });

  test(`it waits for any purge of an earlier format, ${where}`, async () => {
    const { rows, erase, finish } = setUp();
    rows.state.format = 4;
    rows.create(own('old'), { user: 'another' });
    rows.run({ type: 'purge', context: own('old') });
    assert.deepEqual(rows.get(0, 'purging', own('old'), ''), Uint8Array.of(1));
    assert.equal((await erase({ user: 'u' })).complete, false);
    finish(own('old'));
    assert.equal((await erase({ user: 'u' })).complete, true);
  });
}

test('an expiry is proposed in the format that leaves fingerprints', async () => {
  const rows = new OneGroup();
  rows.create('old', {}, 1);
  const { promise: proposed, resolve } = Promise.withResolvers<Uint8Array>();
  const expiry = new Expiry({
    host: { groups: () => [0], isLeader: () => true, status: () => ({ applied: 1 }) },
    storage: rows,
    router: { hasFormat: () => true, propose: async (_group, bytes) => resolve(bytes) },
    logger: { warn: () => undefined },
    now: () => 1_800_000_000_000,
  });
  expiry.open();
  const command = await proposed;
  await expiry.job.close();
  assert.equal(formatOf(command), COMMAND_FORMAT);
});

test('an index entry that an earlier release left behind matches nothing', async () => {
  const rows = new OneGroup();
  rows.create('reused', { user: 'ann' });
  for (const table of ['header', 'config']) rows.state.stored.delete(`${table}|reused|`);
  const eraser = new BulkEraser({
    census: new Census({ ...ALONE, rows }),
    timeoutMs: ALONE.timeoutMs,
    people: { erase: (id) => assert.fail(id), fence: async () => undefined },
    erasedPeople: { note: () => assert.fail() },
    purgeIdle: (id) => assert.fail(id),
    purge: (id) => assert.fail(id),
  });
  const erase = () => eraser.erase('', { prefix: '', terms: [metadataTerm('user', 'ann') ?? ''] });
  assert.equal((await erase()).complete, true);
  rows.create('reused', { user: 'bob' });
  assert.equal((await erase()).complete, true);
});
