/**
 * Several people write by all routes, on three nodes with Postgres, and then one is erased while
 * writes of hers are under way. erase-person/rules.ts says which words must go, and which must stay.
 * TEST_SEED sets the first seed, and TEST_ROUNDS multiplies their number.
 */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { OPERATOR, SECRET } from '../access/setup.ts';
import { startArchivedCluster } from '../support/archived-cluster.ts';
import { until } from '../support/processes.ts';
import { ROUNDS, SEED } from '../support/seed.ts';
import { beginLateWrites, openRoom, retriedAppend } from './erase-person/late-writes.ts';
import { erasedEverywhere, type Conversation } from './erase-person/rules.ts';
import { markersIn, Site, startModel, SUMMARY_MODEL } from './erase-person/site.ts';
import {
  filesOf,
  logOf,
  readsOf,
  searchesOf,
  tablesOf,
  type Traces,
} from './erase-person/traces.ts';
import * as writes from './erase-person/writes.ts';

const SEEDS = 2 * ROUNDS;
/** Each poll of an erasure reads all groups. */
const POLL_MS = 1000;
const WAIT_MS = 600_000;

const model = await startModel();
const { cluster, postgres } = await startArchivedCluster(3, {
  FASTPACA_API_KEY: OPERATOR,
  FASTPACA_JWT_SECRET: SECRET,
  FASTPACA_JWT_CONTEXTS: '*',
  FASTPACA_JWT_RIGHTS: 'read,write,generate',
  FASTPACA_CLUSTER_SECRET: 'a-secret-of-sufficient-length-for-a-cluster',
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_SUMMARY_MODEL: SUMMARY_MODEL,
  FASTPACA_COLD_AFTER_MS: '1000',
  FASTPACA_TAIL_KEEP: '2',
  // A write that is repeated after a timeout could be applied twice.
  FASTPACA_REQUEST_TIMEOUT_MS: '20000',
});
const urls = cluster.nodes.map(({ url }) => url);

/** One conversation or more for each way to be hers. Returns the rooms, in which everybody writes. */
async function begin(site: Site): Promise<Conversation[]> {
  const ada = { site, person: site.ada };
  const bob = { site, person: site.people[1] ?? '' };
  await writes.tombstone(ada, await writes.create(ada));
  await writes.dropUser(ada, await writes.create(ada, { named: true }));
  await writes.changeUser(bob, await writes.create(ada, { named: true }));
  await writes.create(ada);
  await writes.create(bob);
  for (const [i, api] of site.shuffled(['chat', 'responses', 'messages'] as const).entries())
    await writes.chatInApp(ada, api, i);
  await writes.chatInApp(bob, 'chat', 1);
  const summarised = await openRoom(site);
  await site.ok(`PUT /contexts/${summarised.id}`, writes.SUMMARISED);
  for (const writer of [bob, ada, bob]) await writes.append(writer, summarised);
  const trimmed = await openRoom(site);
  await site.ok(`PUT /contexts/${trimmed.id}`, writes.TRIMMED);
  // The appends push her messages out of the window, and keep the room hot.
  await until(
    'a trimmed room',
    async () => {
      await site.ok(`POST /contexts/${trimmed.id}/messages`, { message: writes.question('none') });
      return Number((await site.ok(`GET /contexts/${trimmed.id}`)).json['trimmed_seq']) >= 4;
    },
    WAIT_MS,
  );
  return [
    await writes.create(ada),
    await writes.create(bob),
    await writes.create(bob, { named: true }),
    await writes.create(ada, { named: true }),
  ];
}

/** She and another person each take each route once, mostly in the rooms. */
async function writeBy(
  site: Site,
  routes: readonly writes.Write[],
  rooms: readonly Conversation[],
): Promise<void> {
  const steps = routes.flatMap((write) =>
    [site.ada, site.pick(site.people.slice(1))].map((person) => ({ write, person })),
  );
  for (const { write, person } of site.shuffled(steps)) {
    const active = site.conversations.filter(({ isDeleted }) => !isDeleted);
    const to = site.pick(site.below(4) === 0 ? active : rooms);
    site.history.push(`${person}:`);
    await write({ site, person }, to);
  }
}

/** Only a run of more rounds waits out the minute for which drafts keep a conversation hot. */
function coolingIn({ conversations }: Site): Conversation[] {
  return conversations.filter((each) => ROUNDS > 1 || !(each.hasDrafts || each.hasCalls));
}

/** Postgres has their images at their present versions. */
async function untilCold(site: Site): Promise<void> {
  for (const { id } of coolingIn(site)) {
    const { version } = (await site.ok(`GET /contexts/${id}`)).json;
    const sql = 'SELECT FROM fastpaca_images WHERE context_id = $1 AND version >= $2';
    const hasImage = async () => (await postgres.query(sql, [id, version])).length > 0;
    await until(`an image of ${id}`, hasImage, WAIT_MS);
  }
}

/** She and the others go on writing in a room while the erasure runs. */
async function erase(site: Site): Promise<void> {
  const room = await openRoom(site);
  const lateWrites = await beginLateWrites(site);
  const racing = [await retriedAppend(site, room), await retriedAppend(site, site.track())];
  const isErased = async (): Promise<boolean> => {
    const [{ status }] = await Promise.all([
      site.ok(`DELETE /contexts?purge=true&user=${site.ada}`),
      racing.pop()?.(),
    ]);
    if (status !== 204) await delay(POLL_MS);
    return status === 204;
  };
  await Promise.all([
    until('the erasure', isErased, WAIT_MS),
    writes.append({ site, person: site.people[2] ?? '' }, room),
  ]);
  for (const finish of lateWrites) await finish();
}

/** One line for each place that has some of the words. */
function placesWith(traces: Traces, words: readonly string[]): string[] {
  return [...traces].flatMap(([place, text]) => {
    const found = words.filter((word) => text.includes(word));
    if (found[0] === undefined) return [];
    const at = text.indexOf(found[0]);
    const around = text.slice(Math.max(0, at - 120), at + 60).replaceAll(/[^ -~]+/g, ' ');
    return `${place} has ${found.join(', ')}: ${around}`;
  });
}

function missingIn(text: string, markers: readonly string[]): string[] {
  return markers.filter((marker) => !text.includes(marker));
}

async function faultsOf(site: Site, conversation: Conversation): Promise<string[]> {
  const { ada } = site;
  const { id } = conversation;
  const { status } = await site.send(`GET /contexts/${id}`);
  const expected = conversation.goesWhole(ada) ? 404 : 200;
  if (status !== expected) return [`${id} answers ${status}, not ${expected}`];
  if (status === 404) return [];
  const erased = [...conversation.erased(ada), ...(site.mergesAda ? [] : [ada])];
  const lost = missingIn(await logOf(site, id), conversation.kept(ada));
  const left = placesWith(await readsOf(site, id), erased);
  return [...left, ...lost.map((marker) => `${id} has lost ${marker}`)];
}

async function faultsInApp(site: Site): Promise<string[]> {
  const { text } = await site.ok(`GET /contexts?metadata.app=${site.name}&limit=1000`);
  const contexts: { id: string }[] = JSON.parse(text).contexts;
  const logs = (await Promise.all(contexts.map(({ id }) => logOf(site, id)))).join();
  const kept = site.chats.flatMap((chat) => chat.kept(site.ada));
  return missingIn(logs, kept).map((marker) => `the application has lost ${marker}`);
}

async function faultsAnywhere(site: Site): Promise<string[]> {
  const erased = erasedEverywhere([...site.conversations, ...site.chats], site.ada);
  const traces = new Map([
    ...(await filesOf(cluster)),
    ...(await tablesOf(postgres)),
    ...(await searchesOf(site)),
  ]);
  // LevelDB's own accounts name some keys until the node restarts.
  const withoutKeys = new Map([...traces].filter(([place]) => !/LOG|MANIFEST/.test(place)));
  const ids = site.mergesAda ? [] : placesWith(withoutKeys, [site.ada]);
  return [...placesWith(traces, erased), ...ids];
}

/** The search for traces finds her words while they exist, and the run has reached what it is meant to test. */
async function assertPrepared(site: Site): Promise<void> {
  const written = coolingIn(site).flatMap((each) => each.kept('nobody'));
  const tables = await tablesOf(postgres);
  const images = [...tables].flatMap(([place, text]) => (place.includes('image') ? text : []));
  assert.deepEqual(missingIn([...tables.values()].join(), written), [], 'Postgres has all words');
  assert.ok(markersIn(images.join()).some((marker) => written.includes(marker)));
  const files = [...(await filesOf(cluster)).values()].join();
  assert.ok(files.includes(`Parcels: ${site.name}`), 'there is a summary');
  assert.ok(markersIn(files).some((marker) => written.includes(marker)));
}

describe("an erasure takes all of a person's words, and only hers", { concurrency: 2 }, () => {
  for (let seed = SEED; seed < SEED + SEEDS; seed++) {
    test(`seed ${seed}`, async (t) => {
      const site = new Site(seed, urls, model.scripts);
      t.after(() => t.passed || t.diagnostic(site.history.join('\n')));
      const rooms = await begin(site);
      const everyRoute = [...writes.WITHOUT_DRAFTS, ...writes.WITH_DRAFTS];
      await writeBy(site, everyRoute, rooms);
      await writeBy(site, everyRoute, rooms);
      await writeBy(site, writes.WITHOUT_DRAFTS, [await openRoom(site), await openRoom(site)]);
      await untilCold(site);
      await assertPrepared(site);
      await writes.tombstone({ site, person: '' }, await openRoom(site));
      await erase(site);

      const faults = [...(await faultsAnywhere(site)), ...(await faultsInApp(site))];
      for (const conversation of site.conversations)
        faults.push(...(await faultsOf(site, conversation)));
      assert.deepEqual(faults, []);
      assert.deepEqual((await site.ok(`GET /contexts?user=${site.ada}`)).json['contexts'], []);

      const left = site.conversations.filter(
        (each) => !each.goesWhole(site.ada) && !each.isDeleted,
      );
      for (const room of left) await writes.append({ site, person: site.people[1] ?? '' }, room);
    });
  }
});
