/** A change of a large room reaches the streams of its authors, without a read of all authors. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { personTerm } from '../../../src/contexts/index.ts';
import { PURGE } from '../../contexts/models/restores.ts';
import { until } from '../../support/mesh.ts';
import { withStreams } from './readers.ts';
import { EVERYTHING, idIn, said, type Site } from './site.ts';

const feedOf = (person: string) => ({ ...EVERYTHING, terms: [personTerm(person)] });

/** The streams are on the node that hosts the even groups. */
function roomOf(site: Site, authors: number, group: number): string {
  const room = idIn(group, `room-${authors}-`);
  for (let i = 0; i < authors; i++) site.run(room, said(`u${i}`));
  return room;
}

for (const [group, host] of ['this node', 'another node'].entries()) {
  test(`a message reads as many rows in a room of 500 authors as of 100, on ${host}`, () =>
    withStreams(async (site, streams) => {
      const rooms = [roomOf(site, 100, group), roomOf(site, 500, group)];
      const author = await streams.open(feedOf('u99'), null);
      const stranger = await streams.open(feedOf('stranger'), null);
      await until('a read for both', () => streams.batches >= 2);
      const rows = [];
      for (const room of rooms) {
        site.counts.rows = 0;
        site.run(room, said('u0'));
        await until('the change', () => author.copy.has(room));
        rows.push(site.counts.rows);
      }
      assert.equal(rows[1], rows[0]);
      assert.deepEqual([stranger.reported, streams.pages], [[], 0]);
    }));

  test(`the purge of a large room reaches its authors alone, on ${host}`, () =>
    withStreams(async (site, streams) => {
      const room = roomOf(site, 100, group);
      const stranger = await streams.open(feedOf('stranger'), null);
      const author = await streams.open(feedOf('u99'), null);
      await until('a read for both', () => streams.batches >= 2);
      site.run(room, PURGE);
      await until('the purge', () => author.copy.get(room)?.left === true);
      assert.deepEqual(stranger.reported, []);
    }));
}

test('an author gets the change of a large room that was read before her stream opened', () =>
  withStreams(async (site, streams) => {
    const room = roomOf(site, 100, 0);
    const first = await streams.open(feedOf('u0'), null);
    const page = await site.page(null, feedOf('u99'));
    site.run(room, said('u0'));
    await until('the tail has the change', () => first.copy.has(room));
    const late = streams.openWith(feedOf('u99'), page);
    await until('her change', () => late.copy.has(room));
  }));

test('an author gets the change of a large room that is being read while her stream opens', () =>
  withStreams(async (site, streams) => {
    const room = roomOf(site, 100, 1);
    await streams.open(feedOf('u0'), null);
    const page = await site.page(null, feedOf('u99'));
    const [sent, arrival] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    site.beforeReply = async (answer) => {
      // The reply that names the room's authors among those who have streams.
      if (!Buffer.from(answer).includes('u0')) return;
      sent.resolve();
      await arrival.promise;
    };
    site.run(room, said('u0'));
    await sent.promise;
    const late = streams.openWith(feedOf('u99'), page);
    await until('her stream sleeps', () => late.looks > 0);
    arrival.resolve();
    await until('her change', () => late.copy.has(room));
  }));
