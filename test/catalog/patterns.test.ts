/** Listings and feeds of several prefixes and ids, on real storage. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Listing } from '../../src/catalog/index.ts';
import type { ListedRows } from '../../src/catalog/context-scan.ts';
import { metadataTerm, personTerm, storedId, tenantOf } from '../../src/contexts/index.ts';
import { LIST_ORDERS, type ListQuery } from '../../src/queries/index.ts';
import { PURGE } from '../contexts/models/restores.ts';
import { ALONE } from '../service/listing/listed-rows.ts';
import { TOMBSTONE } from '../support/contexts-fixture.ts';
import { until } from '../support/mesh.ts';
import { Streams } from './changes/readers.ts';
import { idsIn, labelled, said, Site, USED_GROUPS } from './changes/site.ts';

const site = await Site.open();
after(() => site.close());

const inAcme = (id: string): string => storedId('acme', id);
const spread = (prefix: string, counts: readonly number[]): string[] =>
  USED_GROUPS.flatMap((group) => idsIn(group, counts[group] ?? 0, { prefix, tenant: 'acme' }));
/** Group 0 has enough for a walk of its index, and for terms with a row for each context. */
const ADA = spread('ada/', [40, 3, 0]);
const TEAM = spread('team/', [2, 0, 5]);
const ROOMS = spread('room/', [2, 2, 2]);
const SHARED = ROOMS.filter((_, i) => i % 2 === 0);
const MISSING = spread('missing/', [1, 0, 0]);
/** Some of their ids begin with that of a shared room. */
const OTHERS = [
  ...spread('bob/', [40, 5, 5]),
  ...SHARED.flatMap((id) => idsIn(0, 1, { prefix: id })),
];
const OWN = new Set([...ADA, ...TEAM, ...SHARED]);
const PATTERNS = { prefixes: ['team/', 'none/', 'ada/'].map(inAcme), ids: [...MISSING, ...SHARED] };
const FOLLOWED = { prefix: inAcme(''), patterns: PATTERNS, terms: [], limit: 7 };

const term = (key: string): string => inAcme(metadataTerm(key, 'true') ?? '');
const FILTERS = [[], [term('even')], [term('even'), term('third')], [inAcme(personTerm('ada'))]];

const all = [...ADA, ...TEAM, ...ROOMS, ...OTHERS];
for (const [i, id] of all.entries())
  site.run(id, labelled({ even: i % 2 === 0, third: i % 3 === 0 }));
// Times follow neither the ids nor the creations.
for (let i = 0; i < all.length; i++)
  site.run(all[(i * 37) % all.length] ?? '', said(i % 4 ? 'ada' : 'bob'));
for (const id of [ADA[0], SHARED[0], OTHERS[0]]) site.run(id ?? '', TOMBSTONE);

/** Ids that range reads have returned. */
const scanned = new Set<string>();
const rows: ListedRows = {
  get: (group, ...row) => (group in USED_GROUPS ? site.storage.get(group, ...row) : undefined),
  async contexts(group, range) {
    const found = group in USED_GROUPS ? await site.storage.contexts(group, range) : [];
    for (const { context } of found) scanned.add(context);
    return found;
  },
  async contextsOfTerm(...read) {
    const found = await site.storage.contextsOfTerm(...read);
    for (const context of found) scanned.add(context);
    return found;
  },
};
const listing = new Listing({ ...ALONE, rows, indexes: site.indexes });

/** The stored ids of all pages, and the ids in their cursors. */
async function walk(query: Omit<ListQuery, 'cursor' | 'lastMessage'>) {
  const ids: string[] = [];
  const inCursors: string[] = [];
  for (let cursor: string | null = null; ;) {
    const body = await listing.page({ ...query, cursor, lastMessage: false }, 'stale');
    const page: { contexts: { id: string }[]; next_cursor: string | null } = JSON.parse(`${body}`);
    ids.push(...page.contexts.map(({ id }) => storedId(tenantOf(query.prefix), id)));
    cursor = page.next_cursor;
    if (cursor === null) return { ids, inCursors };
    inCursors.push(JSON.parse(Buffer.from(cursor, 'base64url').toString('utf8', 9)).id);
  }
}

const strangersIn = (ids: Iterable<string>): string[] => [...ids].filter((id) => !OWN.has(id));

for (const order of LIST_ORDERS) {
  test(`a listing of several patterns by ${order} is the tenant's without the others`, async () => {
    for (const [i, terms] of FILTERS.entries()) {
      for (const descending of [true, false]) {
        const status = ([null, 'active'] as const)[i % 2] ?? null;
        const query = { prefix: inAcme(''), order, descending, terms, status };
        const whole = await walk({ ...query, limit: 1000 });
        scanned.clear();
        const { ids, inCursors } = await walk({ ...query, patterns: PATTERNS, limit: 7 });
        const expected = whole.ids.filter((id) => OWN.has(id));
        assert.deepEqual(ids, expected, JSON.stringify(query));
        assert.deepEqual(strangersIn([...inCursors, ...scanned]), []);
      }
    }
  });
}

test('a listing of single ids has those that exist, in the status that is asked for', async () => {
  const patterns = { prefixes: [], ids: PATTERNS.ids };
  for (const order of LIST_ORDERS) {
    const query = { ...FOLLOWED, patterns, order, descending: false, limit: 1 };
    assert.deepEqual((await walk({ ...query, status: null })).ids.toSorted(), SHARED.toSorted());
    assert.deepEqual((await walk({ ...query, status: 'tombstoned' })).ids, [SHARED[0]]);
  }
});

const idsOf = ({ changes }: { changes: readonly { context: string }[] }): string[] =>
  changes.map(({ context }) => context).toSorted();

test('a feed of several patterns begins with their contexts, each once', async () => {
  for (const terms of FILTERS) {
    const whole = await site.pages('0', { prefix: inAcme(''), terms, limit: 1000 });
    const expected = idsOf(whole).filter((id) => OWN.has(id));
    assert.deepEqual(idsOf(await site.pages('0', { ...FOLLOWED, terms })), expected);
  }
});

test('a feed begins again when its patterns change, and goes on when only their order does', async () => {
  const one = { prefix: inAcme('ada/'), terms: [], limit: 7 };
  const fewer = { ...FOLLOWED, patterns: { ...PATTERNS, ids: SHARED.slice(1) } };
  for (const before of [one, fewer, FOLLOWED]) {
    const { cursor } = await site.page(null, before);
    for (const now of [one, fewer, FOLLOWED]) {
      assert.equal((await site.page(cursor, now)).isReset, before !== now);
    }
    await assert.rejects(site.page(cursor, { ...FOLLOWED, terms: [term('even')] }), {
      code: 'invalid_request',
    });
  }
  const { cursor } = await site.page(null, FOLLOWED);
  const patterns = { prefixes: PATTERNS.prefixes.toReversed(), ids: PATTERNS.ids.toReversed() };
  assert.equal((await site.page(cursor, { ...FOLLOWED, patterns })).isReset, false);
});

test('pages and streams of several patterns report no change or purge of another context', async (t) => {
  const streams = new Streams(site);
  t.after(() => streams.close());
  const { cursor } = await site.page(null, FOLLOWED);
  const stream = await streams.open(FOLLOWED, cursor);
  await until('the tail', () => streams.batches > 0);
  const [written, purged] = [
    [OTHERS[1], ROOMS[1], TEAM[0], SHARED[1]],
    [OTHERS.at(-1), SHARED[2]],
  ];
  for (const id of written) site.run(id ?? '', said());
  for (const id of purged) site.run(id ?? '', PURGE);
  const expected = [TEAM[0], SHARED[1], SHARED[2]].toSorted();
  await until('the changes', () => stream.copy.size >= expected.length);
  assert.deepEqual([...stream.copy.keys()].map(inAcme).toSorted(), expected);
  assert.deepEqual(idsOf(await site.pages(cursor, FOLLOWED)), expected);
  site.forgetRecent();
  assert.deepEqual(idsOf(await site.pages(cursor, FOLLOWED)), expected);
});
