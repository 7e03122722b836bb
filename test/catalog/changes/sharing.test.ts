/** Readers of the feed share their work: a further one adds no barrier, and visits no idle group. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import * as fc from 'fast-check';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import type { ChangesQuery } from '../../../src/catalog/index.ts';
import { metadataTerm, personTerm, storedId } from '../../../src/contexts/index.ts';
import type { Command } from '../../../src/contexts/index.ts';
import { PURGE } from '../../contexts/models/restores.ts';
import { until } from '../../support/mesh.ts';
import { ROUNDS } from '../../support/seed.ts';
import { withStreams, type Streams } from './readers.ts';
import { EVERYTHING, idIn, idsIn, labelled, said, type Site, USED_GROUPS } from './site.ts';

const READERS = 100;
const APP = metadataTerm('app', 'chat') ?? assert.fail();
const OTHERS = USED_GROUPS.flatMap((group) => idsIn(group, 20, { prefix: 'other' }));

/** The feed of one person. Her contexts have her name as their prefix. */
const FEEDS: Record<string, (person: string) => ChangesQuery> = {
  user: (person) => ({ ...EVERYTHING, terms: [personTerm(person)] }),
  prefix: (person) => ({ ...EVERYTHING, prefix: `${person}/` }),
  patterns: (person) => ({ ...EVERYTHING, patterns: { prefixes: [`${person}/`], ids: ['hall'] } }),
  'a common term and a rare one': (person) => ({ ...EVERYTHING, terms: [APP, personTerm(person)] }),
  tenant: () => ({ ...EVERYTHING, prefix: storedId('acme', '') }),
};

function queriesOf(feedOf: (person: string) => ChangesQuery): ChangesQuery[] {
  return Array.from({ length: READERS }, (_, i) => feedOf(`u${i}`));
}

function write(site: Site, context: string, person: string): void {
  site.run(context, labelled({ app: 'chat' }));
  site.run(context, said(person));
}

async function counted(site: Site, work: () => Promise<unknown>) {
  Object.assign(site.counts, { barriers: 0, visits: 0 });
  await work();
  return { ...site.counts };
}

async function afterBatches(streams: Streams, count: number): Promise<void> {
  const due = streams.batches + count;
  await until('further batches', () => streams.batches >= due);
}

for (const [name, feedOf] of Object.entries(FEEDS)) {
  for (const source of ['memory', 'the indexes', 'another node']) {
    test(`feeds that open together share barriers and visits: by ${name}, from ${source}`, () =>
      withStreams(async (site) => {
        site.soleHost = source === 'another node' ? 1 : 0;
        // No more pages of one client are in flight at another node.
        const queries = queriesOf(feedOf).slice(0, source === 'another node' ? 16 : READERS);
        const firsts = await Promise.all(queries.map((query) => site.page(null, query)));
        for (const id of OTHERS) write(site, id, 'somebody');
        if (source === 'the indexes') site.forgetRecent();
        const { barriers, visits } = await counted(site, async () => {
          const again = queries.map((query, i) => site.page(firsts[i]?.cursor ?? '', query));
          for (const page of await Promise.all(again))
            assert.deepEqual([page.changes, page.hasMore, page.isDelayed], [[], false, false]);
        });
        assert.equal(barriers, GROUP_COUNT);
        assert.ok(visits <= 2 * GROUP_COUNT + 10 * OTHERS.length, `${visits} visits`);
      }));
  }

  test(`idle feeds cost nothing, and a change costs its readers alone: by ${name}`, () =>
    withStreams(async (site, streams) => {
      const readers = await Promise.all(queriesOf(feedOf).map((one) => streams.open(one, null)));
      const own = await streams.open(FEEDS['user']?.('ada') ?? assert.fail(), null);
      await afterBatches(streams, 2);
      for (const reader of readers) reader.looks = 0;
      const { batches } = streams;
      const idle = await counted(site, () => afterBatches(streams, 2));
      assert.equal(idle.barriers, 0);
      assert.ok(idle.visits <= (streams.batches - batches + 1) * GROUP_COUNT, `${idle.visits}`);
      write(site, idIn(0, 'ada/'), 'ada');
      await until('her change', () => own.copy.size === 1);
      await afterBatches(streams, 1);
      // The first reader of a common term may be found by that term.
      assert.ok(readers.filter(({ looks }) => looks > 0).length <= 1);
    }));
}

test('a page in a crowd is the page that its reader gets alone', async () => {
  const people = ['ada', 'bob', 'cy'];
  const ids = people.flatMap((person) => USED_GROUPS.map((group) => idIn(group, `${person}/`)));
  const queries = [EVERYTHING, { ...EVERYTHING, terms: [APP] }, { ...EVERYTHING, limit: 1 }].concat(
    people.flatMap((person) => Object.values(FEEDS).map((feedOf) => feedOf(person))),
  );
  const step = { seqs: [], readVersion: Number.MAX_SAFE_INTEGER, isLast: true };
  const commands = people.flatMap((person): Command[] => [
    said(person),
    labelled({ app: 'chat', user_id: person }),
    { type: 'erase_author', context: 'c', person, ...step },
  ]);
  const change = fc.tuple(fc.constantFrom(...ids), fc.constantFrom(...commands, PURGE));
  const round = fc.record({ changes: fc.array(change), forgets: fc.boolean(), reads: fc.nat() });
  const property = fc.property(fc.array(round, { minLength: 6, maxLength: 6 }), (rounds) =>
    withStreams(async (site) => {
      const together = (cursors: readonly (string | null)[]) =>
        Promise.all(queries.map((query, i) => site.page(cursors[i] ?? null, query)));
      const cursors = (await together([])).map(({ cursor }) => cursor);
      for (const { changes, forgets, reads } of rounds) {
        for (const [id, command] of changes) site.run(id, command);
        if (forgets) site.forgetRecent();
        for (const [i, shared] of (await together(cursors)).entries()) {
          const alone = await site.page(cursors[i] ?? '', queries[i]);
          assert.deepEqual(shared.changes, alone.changes, JSON.stringify(queries[i]));
          if (!alone.hasMore) assert.deepEqual(shared.bookmark, alone.bookmark);
          // The others stay behind, so that the places in a crowd differ.
          if ((reads >> i) % 2 === 0) cursors[i] = shared.cursor;
        }
      }
    }),
  );
  await fc.assert(property, { numRuns: ROUNDS, endOnFailure: true });
});

test('a scan that ends early, at a full page, loses no change of the other pages', () =>
  withStreams(async (site) => {
    site.soleHost = 0;
    // The smallest crowd: one full page ends its scan.
    const people = ['ada', 'bob', 'cy', 'di'];
    const queries = people.map((person) => ({ ...EVERYTHING, prefix: `${person}/`, limit: 1 }));
    const firsts = await Promise.all(queries.map((query) => site.page(null, query)));
    for (const person of people) site.run(idIn(0, `${person}/`), said(person));
    const pages = await Promise.all(
      queries.map((query, i) => site.page(firsts[i]?.cursor ?? '', query)),
    );
    assert.deepEqual(
      pages.map(({ changes }) => changes.map(({ context }) => context)),
      people.map((person) => [idIn(0, `${person}/`)]),
    );
  }));

test('a reader who is too far behind for the scan of a crowd gets its older changes', () =>
  withStreams(async (site) => {
    site.soleHost = 0;
    const queryOf = (person: string) => ({ ...EVERYTHING, prefix: `${person}/` });
    const behind = await site.page(null, queryOf('ada'));
    site.run(idIn(0, 'ada/'), said('ada'));
    // The scan goes back only 16 entries if most readers are up to date.
    for (let i = 0; i < 40; i++) site.run(idIn(0, 'eve/'), said('eve'));
    const queries = ['bob', 'cy', 'di', 'flo'].map(queryOf);
    const firsts = await Promise.all(queries.map((query) => site.page(null, query)));
    const [page] = await Promise.all([
      site.page(behind.cursor, queryOf('ada')),
      ...queries.map((query, i) => site.page(firsts[i]?.cursor ?? '', query)),
    ]);
    assert.deepEqual(
      page.changes.map(({ context }) => context),
      [idIn(0, 'ada/')],
    );
  }));

test('a change in a large room reaches each author, and they are not read for each of them', () =>
  withStreams(async (site, streams) => {
    const room = idIn(0, 'room');
    const people = Array.from({ length: 300 }, (_, i) => `u${i}`);
    for (const person of people) site.run(room, said(person));
    const queries = people.map((person) => FEEDS['user']?.(person) ?? assert.fail());
    const readers = await Promise.all(queries.map((query) => streams.open(query, null)));
    const cursors = readers.map(({ cursor }) => cursor);
    await afterBatches(streams, 2);
    const { batches } = streams;
    const { visits } = await counted(site, async () => {
      site.run(room, said('u0'));
      await until('all authors', () => readers.every(({ copy }) => copy.has(room)));
    });
    assert.ok(visits <= (streams.batches - batches + 1) * GROUP_COUNT + 10, `${visits} visits`);
    const pages = await Promise.all(queries.map((query, i) => site.page(cursors[i] ?? '', query)));
    assert.ok(pages.every(({ changes }) => changes[0]?.context === room));
  }));

test('a barrier serves no page that was asked for after it began', () =>
  withStreams(async (site) => {
    site.soleHost = 0;
    const { cursor } = await site.page(null);
    const held = Promise.withResolvers<void>();
    site.duringBarrier = () => held.promise;
    site.counts.barriers = 0;
    const early = site.page(cursor);
    await until('the barriers', () => site.counts.barriers === GROUP_COUNT);
    // The replica applies an acknowledged write only within a later barrier.
    site.duringBarrier = async (group) => void (group === 0 && site.run(idIn(0), said()));
    const late = site.page(cursor);
    held.resolve();
    await early;
    assert.deepEqual(
      (await late).changes.map(({ context }) => context),
      [idIn(0)],
    );
  }));

test('a page is not read for a reader who has left', () =>
  withStreams(async (site) => {
    for (const id of OTHERS) write(site, id, 'somebody');
    const hasLeft = new Error('the client has disconnected');
    let client = (): string => 'client';
    site.duringBarrier = async () => {
      client = () => assert.fail(hasLeft);
    };
    const { visits } = await counted(site, () =>
      assert.rejects(
        site.page('0', EVERYTHING, 0, () => client()),
        hasLeft,
      ),
    );
    assert.equal(visits, 0);
  }));

test('a stream gets each change once, also one that comes while it opens', () =>
  withStreams(async (site, streams) => {
    const [before = '', during = '', after = ''] = idsIn(0, 3);
    const first = await streams.open(EVERYTHING, null);
    site.run(before, said());
    const page = await site.page(first.cursor);
    site.run(during, said());
    await until('the tail has passed the page', () => first.copy.has(during));
    const second = streams.openWith(EVERYTHING, page);
    site.run(after, said());
    await until('the last change', () => second.copy.has(after));
    assert.deepEqual([second.reported, streams.pages], [[before, during, after], 0]);
  }));

test('a node that hangs delays only the changes of its own groups', () =>
  withStreams(async (site, streams) => {
    const reader = await streams.open(EVERYTHING, null);
    await afterBatches(streams, 1);
    site.hanging.add('1');
    const [here = '', later = ''] = idsIn(0, 2);
    site.run(idIn(1), said());
    for (const id of [here, later]) {
      site.run(id, said());
      await until('a change on this node', () => reader.copy.has(id));
    }
    assert.deepEqual(reader.reported, [here, later]);
  }));

test('a page does not wait for a host that hangs, if another replica answers', () =>
  withStreams(async (site) => {
    const { cursor } = await site.page(null);
    const ids = [idIn(0), idIn(1)];
    for (const id of ids) site.run(id, said());
    site.firstHosts.push('2');
    site.hanging.add('2');
    site.leaderless.add(0);
    const { changes, isDelayed } = await site.page(cursor);
    assert.deepEqual([changes.map(({ context }) => context), isDelayed], [ids, true]);
  }));

test('few pages that list contexts run at once, and those that wait too long are refused', (t) =>
  withStreams(async (site) => {
    site.soleHost = 1;
    site.hanging.add('1');
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const refusals: unknown[] = [];
    for (let i = 0; i < READERS; i++) site.page('0').catch(({ code }) => refusals.push(code));
    while (site.unanswered === 0) await setImmediate();
    t.mock.timers.tick(30_000);
    await setImmediate();
    t.mock.timers.reset();
    assert.equal(site.unanswered, 4);
    assert.deepEqual(refusals, Array(READERS - 4).fill('overloaded'));
  }));

test('a stream that is woken examines only the changes that have woken it', () =>
  withStreams(async (site, streams) => {
    const people = Array.from({ length: READERS }, (_, i) => `u${i}`);
    let examined = 0;
    // Whether a change is in a reader's scope is asked first.
    const watched = (query: ChangesQuery): ChangesQuery =>
      Object.defineProperty(query, 'patterns', { get: () => void examined++ });
    const queries = people.map((person) => watched(FEEDS['user']?.(person) ?? assert.fail()));
    const readers = await Promise.all(queries.map((query) => streams.open(query, null)));
    await afterBatches(streams, 2);
    examined = 0;
    for (const [i, person] of people.entries()) site.run(idIn(i % 3, `${person}/`), said(person));
    await until('all changes', () => readers.every(({ copy }) => copy.size === 1));
    assert.ok(examined >= READERS && examined <= 5 * READERS, `${examined} changes`);
  }));

test('a stream that fails ends alone', () =>
  withStreams(async (site, streams) => {
    const [broken, sound] = [
      await streams.open(EVERYTHING, null),
      await streams.open(EVERYTHING, null),
    ];
    const fault = new Error('the connection cannot be written');
    broken.write = () => assert.fail(fault);
    site.run(idIn(0), said());
    await until('the other stream', () => sound.copy.size === 1);
    assert.deepEqual([broken.isClosed, streams.failures], [true, [fault]]);
  }));

test('a slow stream reads a page for the changes that the tail no longer keeps', (t) =>
  withStreams(async (site, streams) => {
    const slow = await streams.open(EVERYTHING, null);
    const fast = await streams.open(EVERYTHING, null);
    await afterBatches(streams, 1);
    slow.stall();
    site.run(idIn(0), said());
    await until('the other stream', () => fast.copy.size === 1);
    const now = performance.now.bind(performance);
    t.mock.method(performance, 'now', () => now() + 10_000);
    await afterBatches(streams, 2);
    await slow.advance();
    await until('the slow stream', () => slow.copy.size === 1, 5000);
    assert.equal(streams.pages, 1);
  }));
