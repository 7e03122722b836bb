/**
 * Several people write by all routes, on three nodes with Postgres, and then one is erased while
 * writes of hers are under way. erase-person/rules.ts says which words must go or stay, which
 * conversations the erasure names, and who pays. Readers follow each person's feed throughout.
 * A slow model embeds all texts, and has one of hers until the erasure is complete.
 * TEST_SEED sets the first seed, and TEST_ROUNDS multiplies their number.
 */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { OPERATOR, SECRET } from '../access/setup.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { pgvectorBin } from '../support/model/embeddings.ts';
import { until } from '../support/processes.ts';
import { ROUNDS, SEED } from '../support/seed.ts';
import { faultsInBills } from './erase-person/bills.ts';
import { beginLateWrites, openRoom, retriedAppend } from './erase-person/late-writes.ts';
import { erasedEverywhere, NOBODY, type Conversation } from './erase-person/rules.ts';
import { tellFixedStories, tellRandomStory } from './erase-person/short-stories.ts';
import { markersIn, Site, startModel, SUMMARY_MODEL } from './erase-person/site.ts';
import {
  filesOf,
  logOf,
  readsOf,
  searchesOf,
  tablesOf,
  type Traces,
} from './erase-person/traces.ts';
import { startSlowEmbeddings, Vectors } from './erase-person/vectors.ts';
import * as writes from './erase-person/writes.ts';

const SEEDS = 2 * ROUNDS;
/** Each poll of an erasure reads all groups. */
const POLL_MS = 1000;
const WAIT_MS = 600_000;
/** SQL and the feeds follow the writes within this time. */
const SETTLE_MS = 60_000;
const RANDOM_STORIES = 2;

const model = await startModel();
const embeddings = await startSlowEmbeddings();
const settings = {
  FASTPACA_API_KEY: OPERATOR,
  FASTPACA_JWT_SECRET: SECRET,
  FASTPACA_JWT_AUDIENCE: '*',
  FASTPACA_JWT_CONTEXTS: '*',
  FASTPACA_JWT_RIGHTS: 'read,write,generate',
  FASTPACA_CLUSTER_SECRET: 'a-secret-of-sufficient-length-for-a-cluster',
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_SUMMARY_MODEL: SUMMARY_MODEL,
  FASTPACA_EMBEDDING_URL: embeddings.url,
  FASTPACA_EMBEDDING_MODEL: 'text-embedding-3-small',
  FASTPACA_COLD_AFTER_MS: '1000',
  FASTPACA_TAIL_KEEP: '2',
  // A write that is repeated after a timeout could be applied twice.
  FASTPACA_REQUEST_TIMEOUT_MS: '20000',
};
const { cluster, postgres } = await startArchivedCluster(3, settings, pgvectorBin());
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
      const marker = site.marker('filler');
      trimmed.ask(marker, NOBODY);
      await site.ok(`POST /contexts/${trimmed.id}/messages`, { message: writes.question(marker) });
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

/** She and another person or the backend each take each route once, mostly in the rooms. */
async function writeBy(
  site: Site,
  routes: readonly writes.Write[],
  rooms: readonly Conversation[],
): Promise<void> {
  const steps = routes.flatMap((write) =>
    [site.ada, site.pick([...site.people.slice(1), NOBODY])].map((person) => ({ write, person })),
  );
  for (const { write, person } of site.shuffled(steps)) {
    const active = site.conversations.filter(({ isDeleted }) => !isDeleted);
    const to = site.pick(site.below(4) === 0 ? active : rooms);
    await site.maybeReadFeed();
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

/** Repeats the erasure until its 204, and returns that answer's warning. */
async function untilErased(site: Site, duringPoll?: () => Promise<unknown>): Promise<string> {
  let warning = '';
  const isErased = async (): Promise<boolean> => {
    const [{ status, headers }] = await Promise.all([
      site.ok(`DELETE /contexts?purge=true&user=${site.ada}`),
      duringPoll?.(),
    ]);
    warning = headers.get('fastpaca-warning') ?? '';
    if (status !== 204) await delay(POLL_MS);
    return status === 204;
  };
  await until('the erasure', isErased, WAIT_MS);
  return warning;
}

/** She and the others go on writing in a room while the erasure runs. Returns its warning. */
async function erase(site: Site, vectors: Vectors): Promise<string> {
  const finishEmbedding = await vectors.holdCall();
  const room = await openRoom(site);
  const lateWrites = await beginLateWrites(site);
  const racing = [await retriedAppend(site, room), await retriedAppend(site, site.track(site.ada))];
  await site.readFeeds();
  const [warning] = await Promise.all([
    untilErased(site, () => Promise.all([racing.pop()?.(), site.readers[0]?.catchUp()])),
    writes.append({ site, person: site.people[2] ?? '' }, room),
  ]);
  assert.deepEqual(await vectors.faults().finally(finishEmbedding), []);
  for (const finish of lateWrites) await finish();
  return warning;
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
  const expected = conversation.owner === ada ? 404 : 200;
  if (status !== expected) return [`${id} answers ${status}, not ${expected}`];
  if (status === 404) return [];
  const erased = [...conversation.erased(ada), ...(site.mergesAda ? [] : [ada])];
  const lost = missingIn(await logOf(site, id), conversation.kept(ada));
  const left = placesWith(await readsOf(site, id), erased);
  return [...left, ...lost.map((marker) => `${id} has lost ${marker}`)];
}

async function leftoversOf(site: Site): Promise<string[]> {
  const { text } = await site.ok(`GET /contexts?leftovers_of=${site.ada}&limit=1000`);
  return JSON.parse(text).contexts.map(({ id }: { id: string }) => id);
}

async function faultsInNaming(site: Site): Promise<string[]> {
  const { ada, conversations } = site;
  const named = await leftoversOf(site);
  const needed = conversations.filter((each) => each.mustBeNamed(ada)).map(({ id }) => id);
  const allowed = conversations.filter((each) => each.mayBeNamed(ada)).map(({ id }) => id);
  return [
    ...needed.filter((id) => !named.includes(id)).map((id) => `${id} is not named`),
    ...named.filter((id) => !allowed.includes(id)).map((id) => `${id} is named needlessly`),
  ];
}

/** The erasure warns, also when repeated, and a purge takes a conversation off the list. */
async function assertNamedUntilPurged(site: Site, firstWarning: string): Promise<void> {
  const named = await leftoversOf(site);
  for (const warning of [firstWarning, await untilErased(site)]) {
    const hasId = named.some((id) => warning.includes(id));
    assert.ok(hasId, `the warning is "${warning}"`);
  }
  await site.ok(`DELETE /contexts/${named[0]}?purge=true`);
  assert.deepEqual(await leftoversOf(site), named.slice(1));
}

/** Waits until the bills and the feeds are right, and returns what is still wrong at the limit. */
async function faultsInViews(site: Site, when: string, people = site.people): Promise<string[]> {
  const deadline = Date.now() + SETTLE_MS;
  for (;;) {
    const faults = await faultsInBills(site, postgres, people);
    for (const reader of site.readers) faults.push(...(await reader.faults()));
    if (faults.length === 0 || Date.now() > deadline)
      return faults.map((fault) => `${when}: ${fault}`);
    await delay(POLL_MS);
  }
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
      const vectors = new Vectors(site, embeddings, postgres);
      t.after(() => t.passed || t.diagnostic(site.history.join('\n')));
      const rooms = await begin(site);
      await writeBy(site, writes.EVERY_ROUTE, rooms);
      await writeBy(site, writes.WITHOUT_DRAFTS, [await openRoom(site), await openRoom(site)]);
      await tellFixedStories(site);
      for (let i = 0; i < RANDOM_STORIES; i++) await tellRandomStory(site);
      const faults = await faultsInViews(site, 'hot');
      await Promise.all([untilCold(site), vectors.expire(), vectors.untilComplete()]);
      faults.push(...(await faultsInViews(site, 'cold')));
      await assertPrepared(site);
      await writes.tombstone({ site, person: NOBODY }, await openRoom(site));
      const warning = await erase(site, vectors);

      faults.push(...(await faultsAnywhere(site)), ...(await faultsInApp(site)));
      for (const conversation of site.conversations)
        faults.push(...(await faultsOf(site, conversation)));
      faults.push(...(await faultsInViews(site, 'erased', site.people.slice(1))));
      faults.push(...(await faultsInNaming(site)));
      assert.deepEqual(faults, []);
      assert.deepEqual((await site.ok(`GET /contexts?user=${site.ada}`)).json['contexts'], []);

      const left = site.conversations.filter((each) => each.owner !== site.ada && !each.isDeleted);
      for (const room of left) await writes.append({ site, person: site.people[1] ?? '' }, room);
      await assertNamedUntilPurged(site, warning);
      for (const reader of site.readers) assert.deepEqual(await reader.faults(), []);
      await vectors.untilComplete();
      assert.deepEqual(await vectors.faults(), []);
    });
  }
});
