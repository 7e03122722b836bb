/** A feed with `user` reports what enters and leaves her listing, and nothing else. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { isVisible, personTerm, POSITION_FORMAT, shareOf } from '../../../src/contexts/index.ts';
import type { Command } from '../../../src/contexts/index.ts';
import { PURGE } from '../../contexts/models/restores.ts';
import { until } from '../../support/mesh.ts';
import { ROUNDS } from '../../support/seed.ts';
import { PageReader, Streams, type Reader } from './readers.ts';
import { EVERYTHING, idIn, idsIn, labelled, said, Site, USED_GROUPS } from './site.ts';

const IDS = USED_GROUPS.flatMap((group) => idsIn(group, 6));
const PEOPLE = ['ada', 'bob', 'cy'];

function commandOf(does: string, person: string): Command {
  const context = 'c';
  if (does === 'say') return said(person);
  if (does === 'name')
    return { ...labelled({ user_id: person }), origin: { person: '', beganAt: 0 } };
  if (does === 'purge') return PURGE;
  if (does === 'delete rows')
    return { type: 'purge_step', context, rows: [{ table: 'author', key: `"${person}"` }] };
  const step = { seqs: [], readVersion: Number.MAX_SAFE_INTEGER, isLast: true };
  return { type: 'erase_author', context, person, ...step };
}

function listingOf(site: Site, person: string): string[] {
  return IDS.filter((context) => {
    const rows = site.machine.rowsOf(context);
    if (!isVisible(rows.header(context))) return false;
    return shareOf(rows, { context, config: rows.config(context) ?? null }, person) !== 'none';
  }).toSorted();
}

function copyOf({ copy }: Reader): string[] {
  return [...copy].flatMap(([id, { left }]) => (left ? [] : id)).toSorted();
}

function queryOf(person: string) {
  return { ...EVERYTHING, terms: [personTerm(person)], limit: 2 };
}

test('the copy of a reader with a user ends equal to her listing', async () => {
  const event = fc.record({
    does: fc.constantFrom('say', 'say', 'say', 'name', 'erase', 'purge', 'delete rows', 'read'),
    id: fc.constantFrom(...IDS),
    person: fc.constantFrom(...PEOPLE),
    forgets: fc.boolean(),
  });
  const events = fc.array(event, { minLength: 100, maxLength: 100 });
  const property = fc.property(events, async (all) => {
    const site = await Site.open();
    const streams = new Streams(site);
    try {
      const followers = [];
      for (const person of PEOPLE) {
        const query = queryOf(person);
        for (const reader of [new PageReader(site, query, '0'), await streams.open(query, '0')])
          followers.push({ person, reader, had: new Set<string>() });
      }
      for (const { does, id, person, forgets } of all) {
        if (does !== 'read') site.run(id, commandOf(does, person));
        else if (forgets) site.forgetRecent();
        for (const each of followers) {
          for (const listed of listingOf(site, each.person)) each.had.add(listed);
          if (does === 'read' && each.person === person) await each.reader.advance();
        }
      }
      for (const { person, reader, had } of followers) {
        const listing = listingOf(site, person);
        const isEqual = () => reader.advance().then(() => `${copyOf(reader)}` === `${listing}`);
        await until(`the listing of ${person}`, isEqual, 20_000);
        assert.deepEqual(
          [...reader.copy.keys()].filter((id) => !had.has(id)),
          [],
        );
      }
    } finally {
      streams.close();
      await site.close();
    }
  });
  await fc.assert(property, { numRuns: 2 * ROUNDS, endOnFailure: true });
});

test('a purge during the upgrade reaches the feed of every user', async (t) => {
  const site = await Site.open();
  t.after(() => site.close());
  site.format = POSITION_FORMAT;
  site.run(idIn(0), said('ada'));
  const { cursor } = await site.page(null, queryOf('ada'));
  site.run(idIn(0), PURGE);
  const { changes } = await site.pages(cursor, queryOf('ada'));
  assert.deepEqual(
    changes.map(({ status, hasLeft }) => [status, hasLeft]),
    [['purged', true]],
  );
});
