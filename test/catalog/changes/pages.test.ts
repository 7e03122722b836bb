/** Cursors of the feed, and groups that are delayed or busy. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { DAY_MS } from '../../../src/base/time.ts';
import { metadataTerm, storedId } from '../../../src/contexts/index.ts';
import { VoidRowsError } from '../../../src/storage/index.ts';
import { EVERYTHING, idIn, idsIn, said, Site, USED_GROUPS } from './site.ts';

const INVALID = { code: 'invalid_request', message: /cursor of GET \/v1\/changes/ };
const IDS = USED_GROUPS.map((group) => idIn(group));

async function start(t: TestContext) {
  const site = await Site.open();
  t.after(() => site.close());
  const writeAll = (ids: readonly string[]): void => {
    for (const id of ids) site.run(id, said());
  };
  return { site, writeAll };
}

function idsOf({ changes }: { changes: readonly { context: string }[] }): string[] {
  return changes.map(({ context }) => context);
}

test('a cursor lasts two days from its last complete page, and then begins again', async (t) => {
  const { site, writeAll } = await start(t);
  writeAll(IDS);
  const first = await site.page(null);
  site.now += 2 * DAY_MS;
  const renewed = await site.page(first.cursor);
  assert.deepEqual([renewed.isReset, idsOf(renewed)], [false, []]);
  site.now += 1;
  const late = await site.page(first.cursor);
  assert.deepEqual([late.isReset, idsOf(late)], [true, IDS]);
  for (const cursor of [renewed.cursor, late.cursor, '0']) {
    assert.equal((await site.page(cursor)).isReset, false);
  }
});

test('a page that is delayed, or has more, does not renew its cursor', async (t) => {
  const { site, writeAll } = await start(t);
  const { cursor } = await site.page(null);
  writeAll(IDS);
  site.now += DAY_MS;
  const partial = await site.page(cursor, { ...EVERYTHING, limit: 1 });
  site.leaderless.add(1);
  const delayed = await site.page(cursor);
  site.now += DAY_MS;
  for (const page of [partial, delayed]) assert.ok((await site.page(page.cursor)).isReset);
});

test('a cursor of another cluster begins again', async (t) => {
  const { site, writeAll } = await start(t);
  writeAll(IDS);
  const { cursor } = await site.page(null);
  site.clusterId = 'restored';
  const page = await site.page(cursor);
  assert.deepEqual([page.isReset, idsOf(page)], [true, IDS]);
});

test('a cursor is refused with other filters, in another tenant, or damaged', async (t) => {
  const { site } = await start(t);
  const terms = ['a', 'b'].map((key) => metadataTerm(key, '1') ?? '');
  const query = { ...EVERYTHING, terms };
  const { cursor } = await site.page(null, query);
  await site.page(cursor, { ...query, terms: terms.toReversed(), limit: 1 });
  for (const other of [{ terms: [] }, { prefix: 'c' }, { prefix: storedId('acme', '') }]) {
    await assert.rejects(site.page(cursor, { ...query, ...other }), INVALID);
  }
  for (const garbage of ['', '1', '00', 'ä%', cursor.slice(0, -4), `${cursor}AAAA`]) {
    await assert.rejects(site.page(garbage, query), INVALID, garbage);
  }
});

test('a cursor fits a header, and shows neither an id nor whether others write', async (t) => {
  const { site, writeAll } = await start(t);
  const [node] = site.nodes;
  const places = Array.from({ length: GROUP_COUNT }, () => ({ index: 2 ** 27 }));
  const aged = node.cursorOf({ places, nextGroup: 0, completeAt: site.now }, EVERYTHING);
  assert.ok(aged.length <= 2048, `${aged.length}`);
  writeAll(USED_GROUPS.flatMap((group) => idsIn(group, 2, { prefix: 'secret'.repeat(40) })));
  const { cursor, bookmark } = await site.page('0', { ...EVERYTHING, limit: 1 });
  assert.match(cursor, /^[\w-]{1,2048}$/);
  const sealed = /"(.{99,})"/.exec(Buffer.from(cursor, 'base64url').toString())?.[1];
  assert.ok(!Buffer.from(sealed ?? assert.fail(), 'base64').includes('secret'));
  assert.notEqual(node.cursorOf(bookmark, EVERYTHING), cursor);
});

test('a group that cannot be read delays only its own changes', async (t) => {
  const { site, writeAll } = await start(t);
  const { cursor } = await site.page(null);
  writeAll(IDS);
  site.forgetRecent();
  site.indexes.of(1)?.rows.discard();
  const during = await site.page(cursor);
  assert.deepEqual(idsOf(during), [IDS[0], IDS[2]]);
  assert.deepEqual([during.isDelayed, during.hasMore], [true, false]);
  await site.indexes.build();
  const after = await site.page(during.cursor);
  assert.deepEqual([idsOf(after), after.isDelayed], [[IDS[1]], false]);
});

for (const error of [new VoidRowsError(), new RangeError('group 0 is not on this node')]) {
  test(`a replica that goes during a read delays only its own: ${error.constructor.name}`, async (t) => {
    const { site, writeAll } = await start(t);
    const { cursor, bookmark } = await site.page(null);
    writeAll(IDS);
    const get = site.storage.get.bind(site.storage);
    t.mock.method(site.storage, 'get', (...row: Parameters<typeof get>) => {
      if (row[0] !== 0) return get(...row);
      if (error instanceof RangeError) site.removed.add(0);
      throw error;
    });
    for (const node of [0, 1] as const) {
      site.removed.clear();
      const page = await site.page(cursor, EVERYTHING, node);
      assert.deepEqual([idsOf(page), page.isDelayed], [IDS.slice(1), true]);
      site.removed.clear();
      const groups: number[] = [];
      const wanted = bookmark.places.map((place, group) => ({ group, place }));
      await site.nodes[node].live(wanted, new Set(), (some) =>
        groups.push(...some.map(({ group }) => group)),
      );
      assert.deepEqual([groups.includes(0), groups.length], [false, GROUP_COUNT - 1]);
    }
  });
}

test('a group without a leader gives what it has, and without any leader there is no page', async (t) => {
  const { site, writeAll } = await start(t);
  writeAll(IDS);
  site.leaderless.add(1);
  const page = await site.page('0');
  assert.deepEqual([idsOf(page), page.isDelayed], [IDS, true]);
  for (let group = 0; group < GROUP_COUNT; group++) site.leaderless.add(group);
  await assert.rejects(site.page(page.cursor), { code: 'raft_unavailable' });
});

for (const from of [null, '0']) {
  test(`a busy group starves no other, from ${from ?? 'now'}`, async (t) => {
    const { site, writeAll } = await start(t);
    const query = { ...EVERYTHING, limit: 2 };
    const busy = idsIn(0, 4);
    let cursor = from ?? (await site.page(null, query)).cursor;
    writeAll(IDS);
    const seen = new Set<string>();
    for (let pages = 0; pages < 5; pages++) {
      writeAll(busy);
      const page = await site.page(cursor, query);
      for (const id of idsOf(page)) seen.add(id);
      ({ cursor } = page);
    }
    assert.deepEqual(
      IDS.filter((id) => !seen.has(id)),
      [],
    );
    const rest = idsOf(await site.pages(cursor, query));
    assert.deepEqual(new Set([...seen, ...rest]), new Set([...busy, ...IDS]));
  });
}
