/** Readers of the feed end with a copy that equals the store, whatever happens in between. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import * as fc from 'fast-check';
import type { ChangesQuery } from '../../../src/catalog/index.ts';
import { isVisible, metadataTerm, personTerm } from '../../../src/contexts/index.ts';
import { plainId, storedId, tenantOf, type Command } from '../../../src/contexts/index.ts';
import { DONE, PURGE, stepOf } from '../../contexts/models/restores.ts';
import { created, TOMBSTONE, user } from '../../support/contexts-fixture.ts';
import { DAY_MS } from '../../../src/base/time.ts';
import { until } from '../../support/mesh.ts';
import { ROUNDS } from '../../support/seed.ts';
import { PageReader, StreamReader, withStreams, type Reader, type Streams } from './readers.ts';
import { EVERYTHING, idsIn, labelled, said, type Site, USED_GROUPS } from './site.ts';

const TENANTS = ['', 'acme'];
const IDS = TENANTS.flatMap((tenant) =>
  USED_GROUPS.flatMap((group) =>
    ['a', 'b'].flatMap((letter) => idsIn(group, 2, { tenant, prefix: `${letter}-${tenant}` })),
  ),
);
/** More than a group keeps in memory. */
const CROWD = idsIn(1, 130, { prefix: 'crowd' });
const SAVED = created({}, [user()]);
const PEOPLE = ['ada', 'bob', 'cy'];
const PURGE_STEP: Command = {
  type: 'purge_step',
  context: 'c',
  rows: PEOPLE.map((person) => ({ table: 'author', key: JSON.stringify(person) })),
};

const oneOf = fc.constantFrom;
const write = fc.oneof(
  { weight: 8, arbitrary: fc.record({ does: oneOf('say'), person: oneOf(...PEOPLE) }) },
  {
    weight: 4,
    arbitrary: fc.record({ does: oneOf('label'), team: oneOf<string>('red', 'blue') }),
  },
  { weight: 3, arbitrary: fc.record({ does: oneOf('delete', 'undelete', 'purge', 'restore') }) },
);
const filter = fc.record({
  tenant: oneOf(...TENANTS),
  prefix: oneOf('', '', 'a'),
  person: oneOf(null, null, ...PEOPLE),
  team: oneOf(null, null, 'red'),
  limit: oneOf(1, 5, 40, 100, 1000),
});
const opening = fc.record({ filter, from: oneOf(null, '0'), isStream: fc.boolean() });
const MISHAPS = ['forget', 'void', 'build', 'update'] as const;
const event = fc.oneof(
  { weight: 60, arbitrary: fc.record({ is: oneOf('write'), id: oneOf(...IDS), write }) },
  { weight: 10, arbitrary: fc.record({ is: oneOf('open'), opening }) },
  { weight: 30, arbitrary: fc.record({ is: oneOf('read', 'read', 'stall'), reader: fc.nat() }) },
  { weight: 10, arbitrary: fc.record({ is: oneOf(...MISHAPS), group: oneOf(...USED_GROUPS) }) },
  { weight: 2, arbitrary: fc.record({ is: oneOf('crowd', 'batch') }) },
);

type ValueOf<T> = T extends fc.Arbitrary<infer Value> ? Value : never;
type Filter = ValueOf<typeof filter>;

/** What the filters ask of a context, kept apart from the store's index. */
interface Facts {
  people: string[];
  team: string | null;
}

interface Follower {
  readonly reader: Reader;
  readonly filter: Filter;
  /** It must have these contexts, if they match at the end. */
  readonly due: Set<string>;
  /** It may have these. */
  readonly allowed: Set<string>;
  readonly isFromNow: boolean;
  reading: Promise<void>;
}

function queryOf({ tenant, prefix, person, team, limit }: Filter): ChangesQuery {
  const terms = [person && personTerm(person), team && metadataTerm('team', team)];
  return {
    prefix: storedId(tenant, prefix),
    terms: terms.flatMap((term) => (term === null ? [] : storedId(tenant, term))),
    limit,
  };
}

function commandsOf(given: ValueOf<typeof write>, run: number): Command[] {
  switch (given.does) {
    case 'say':
      return [said(given.person)];
    case 'label':
      return [labelled({ team: given.team })];
    case 'delete':
      return [TOMBSTONE];
    case 'undelete':
      return [{ type: 'undelete', context: 'c' }];
    case 'purge':
      return [PURGE];
    case 'restore':
      return [PURGE, PURGE_STEP, DONE, stepOf(SAVED, { run })];
  }
}

class Story {
  readonly #site: Site;
  readonly #streams: Streams;
  readonly #facts = new Map<string, Facts>();
  /** Each is a person and an id, of any of its lives. */
  readonly #speakers = new Set<string>();
  readonly #followers: Follower[] = [];

  constructor(site: Site, streams: Streams) {
    this.#site = site;
    this.#streams = streams;
  }

  async play(given: ValueOf<typeof event>): Promise<void> {
    const { recent, indexes } = this.#site;
    switch (given.is) {
      case 'write':
        return this.#write(given.id, given.write);
      case 'crowd':
        for (const id of CROWD) this.#write(id, { does: 'label', team: `${this.#site.now}` });
        return;
      case 'open':
        return this.#open(given.opening);
      case 'read':
      case 'stall':
        return this.#use(given.reader, given.is);
      case 'batch':
        return this.#nextBatch();
      case 'forget':
        return recent.forget(given.group);
      case 'void':
        return indexes.of(given.group)?.rows.discard();
      case 'build':
        return indexes.build();
      case 'update':
        await indexes.update([given.group]);
    }
  }

  async assertCopies(): Promise<void> {
    await this.#site.indexes.build();
    for (const follower of this.#followers) {
      await follower.reading;
      const isEqual = async (): Promise<boolean> => {
        await follower.reader.advance();
        return this.#differences(follower).length === 0;
      };
      await until('an equal copy', isEqual, 20_000).catch((error: unknown) => {
        assert.deepEqual(this.#differences(follower), [], JSON.stringify(follower.filter));
        throw error;
      });
      const allowed = new Set([...follower.allowed].map(plainId));
      const strangers = [...follower.reader.copy.keys()].filter((id) => !allowed.has(id));
      assert.deepEqual(strangers, [], JSON.stringify(follower.filter));
    }
    assert.deepEqual(this.#streams.failures, []);
  }

  #write(id: string, given: ValueOf<typeof write>): void {
    for (const command of commandsOf(given, this.#site.now)) {
      const before = JSON.stringify([this.#reportOf(id), this.#facts.get(id)]);
      if (this.#site.run(id, command) !== 'ok') continue;
      const facts = (command.type !== 'purge' && this.#facts.get(id)) || { people: [], team: null };
      if (given.does === 'say') facts.people.push(given.person);
      if (given.does === 'say') this.#speakers.add(`${given.person} ${id}`);
      if (given.does === 'label') facts.team = given.team;
      this.#facts.set(id, facts);
      const isChanged = before !== JSON.stringify([this.#reportOf(id), facts]);
      for (const follower of this.#followers) {
        if (isChanged) follower.due.add(id);
        if (this.#mayShow(id, follower.filter)) follower.allowed.add(id);
      }
    }
  }

  async #open({ filter: wanted, from, isStream }: ValueOf<typeof opening>): Promise<void> {
    const query = queryOf(wanted);
    const existing = from === null ? [] : [...this.#facts.keys()];
    const reader = isStream
      ? await this.#streams.open(query, from)
      : new PageReader(this.#site, query, from);
    await reader.advance();
    this.#followers.push({
      reader,
      filter: wanted,
      due: new Set(existing),
      allowed: new Set(existing.filter((id) => this.#mayShow(id, wanted))),
      isFromNow: from === null,
      reading: Promise.resolve(),
    });
  }

  /** The page is read while later events happen. */
  async #use(number: number, action: 'read' | 'stall'): Promise<void> {
    const follower = this.#followers[number % this.#followers.length];
    if (follower === undefined) return;
    const { reader } = follower;
    if (action === 'stall' && reader instanceof StreamReader) return reader.stall();
    follower.reading = follower.reading.then(() => reader.advance());
    await turn();
  }

  async #nextBatch(): Promise<void> {
    if (!this.#followers.some(({ reader }) => reader instanceof StreamReader)) return;
    const { batches } = this.#streams;
    await until('a batch', () => this.#streams.batches > batches);
  }

  #reportOf(id: string): string {
    const header = this.#site.header(id);
    return isVisible(header) ? `${header.status} ${header.version}` : 'purged';
  }

  /** A feed with a person reports all that she has lost lately, whatever its metadata was. */
  #mayShow(id: string, wanted: Filter): boolean {
    const hasHad = this.#speakers.has(`${wanted.person} ${id}`);
    return hasHad
      ? this.#passes(id, { ...wanted, person: null, team: null })
      : this.#passes(id, wanted);
  }

  #passes(id: string, { tenant, prefix, person, team }: Filter): boolean {
    if (tenantOf(id) !== tenant || !plainId(id).startsWith(prefix)) return false;
    // users.test.ts has the purges in a feed with a person.
    if (this.#reportOf(id) === 'purged') return person === null;
    const facts = this.#facts.get(id) ?? assert.fail();
    return (
      (person === null || facts.people.includes(person)) && (team ?? facts.team) === facts.team
    );
  }

  #differences({ reader, filter: wanted, due, isFromNow }: Follower): string[] {
    return [...due].flatMap((id) => {
      if (!this.#passes(id, wanted)) return [];
      const report = reader.copy.get(plainId(id));
      // A reader from the beginning is not told of a context that was purged before its listing.
      const absent = isFromNow ? 'absent' : 'purged';
      const known = report?.status === 'purged' ? 'purged' : `${report?.status} ${report?.version}`;
      const [copy, store] = [report === undefined ? absent : known, this.#reportOf(id)];
      return copy === store ? [] : `${plainId(id)}: ${copy} instead of ${store}`;
    });
  }
}

test('the copy of every reader ends equal to the store', async () => {
  const events = fc.array(event, { minLength: 150, maxLength: 150 });
  const property = fc.property(events, (all) =>
    withStreams(async (site, streams) => {
      const story = new Story(site, streams);
      for (const each of all) await story.play(each);
      await story.assertCopies();
    }),
  );
  await fc.assert(property, { numRuns: ROUNDS, endOnFailure: true });
});

test('a reader misses none of more changes than a group keeps in memory', () =>
  withStreams(async (site, streams) => {
    const { cursor } = await site.page(null);
    const reader = await streams.open(EVERYTHING, null);
    await until('a batch', () => streams.batches > 0);
    for (const id of CROWD) site.run(id, said());
    assert.equal((await site.pages(cursor)).changes.length, CROWD.length);
    await until('all changes', () => reader.copy.size === CROWD.length);
  }));

test('a slow stream gets nothing until it reads again, and then loses nothing', () =>
  withStreams(async (site, streams) => {
    const [slow, fast] = [
      await streams.open(EVERYTHING, null),
      await streams.open(EVERYTHING, null),
    ];
    const ids = CROWD.slice(0, 3);
    slow.stall();
    for (const id of ids) site.run(id, said());
    await until('the other stream', () => fast.copy.size === ids.length);
    assert.equal(slow.copy.size, 0);
    assert.equal((await site.pages(slow.cursor)).changes.length, ids.length);
    await slow.advance();
    await until('the slow stream', () => slow.copy.size === ids.length);
    assert.deepEqual((await site.pages(slow.cursor)).changes, []);
  }));

test('a stream catches up although changes come during each of its pages', () =>
  withStreams(async (site, streams) => {
    const [first = '', second = '', later = ''] = CROWD;
    for (const id of [first, second]) site.run(id, said());
    streams.duringPage = async () => {
      site.run(first, said());
      const due = streams.batches + 2;
      await until('a batch with that change', () => streams.batches >= due);
    };
    const reader = await streams.open({ ...EVERYTHING, limit: 2 }, '0');
    await until('the end of the pages', () => !reader.hasMore);
    const { pages } = streams;
    site.run(later, said());
    await until('a later change', () => reader.copy.has(later));
    assert.equal(reader.copy.get(first)?.version, site.header(first)?.version);
    assert.equal(streams.pages, pages);
  }));

test('a stream has more for as long as a group is delayed', () =>
  withStreams(async (site, streams) => {
    site.leaderless.add(1);
    const reader = await streams.open(EVERYTHING, '0');
    await until('some batches', () => streams.batches > 1);
    assert.equal(reader.hasMore, true);
    site.leaderless.clear();
    await until('its end', () => !reader.hasMore);
  }));

test('a stream that has been behind for two days ends, and its cursor begins again', () =>
  withStreams(async (site, streams) => {
    const reader = await streams.open(EVERYTHING, null);
    await until('a batch', () => streams.batches > 0);
    reader.stall();
    for (const id of CROWD) site.run(id, said());
    const due = streams.batches + 2;
    await until('a batch that lacks some changes', () => streams.batches >= due);
    site.now += 3 * DAY_MS;
    await reader.advance();
    await until('the end of the stream', () => reader.isClosed);
    assert.equal((await site.page(reader.cursor)).isReset, true);
  }));
