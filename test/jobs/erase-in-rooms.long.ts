/**
 * Random stories in many rooms, whose people are erased one after another. After each erasure, her
 * words and the answers to her are gone, doubtful ones are gone or named, and all else is there.
 * erase-in-rooms/oracle.ts gives the verdicts, and the test sees the node only by HTTP and SQL.
 *
 * TEST_SEED sets the first seed, and TEST_ROUNDS the number of seeds.
 * TEST_SERVER=../before/src/main.ts runs the nodes of another checkout.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { json, serveModel, type Script } from '../support/model/index.ts';
import type { PostgresServer } from '../support/postgres/postgres.ts';
import { call, startCluster, until } from '../support/processes.ts';
import { ROUNDS, SEED } from '../support/seed.ts';
import * as calls from './erase-in-rooms/calls.ts';
import { checkErasure, checkShare } from './erase-in-rooms/checks.ts';
import { markersIn, PLAIN_ANSWER, PLAIN_QUESTION } from './erase-in-rooms/layouts.ts';
import { NOBODY } from './erase-in-rooms/oracle.ts';
import * as steps from './erase-in-rooms/steps.ts';
import { Story, type Site } from './erase-in-rooms/story.ts';
import { filesOf, tablesOf } from './erase-person/traces.ts';

interface Profile {
  readonly name: string;
  readonly rooms: number;
  /** A step that is listed twice is twice as likely. */
  readonly steps: readonly steps.Step[];
  /** These steps precede each erasure. */
  readonly ending?: steps.Step;
  readonly settings?: object;
}

/** Before each erasure. */
const STEPS_MAX = 8;
const ROOMS_AT_ONCE = 16;
const REPORTS_MAX = 3;
const WAIT_MS = 600_000;

const REST_STEPS = [
  ...[steps.ask, steps.answer, steps.turn, steps.useTool, steps.remove].flatMap((s) => [s, s]),
  steps.askAnonymously,
  steps.announce,
  steps.prompt,
  steps.repeatWords,
  steps.edit,
  steps.vote,
  steps.storeAgain,
  steps.insert,
  steps.takeBack,
  steps.openDraft,
  steps.finishDraft,
];

/** Each small profile has one kind of mishap, so its failure names the rule that is broken. */
const PROFILES: readonly Profile[] = [
  { name: 'plain turns', rooms: 4, steps: [steps.turn, steps.ask] },
  { name: 'messages that are stored again', rooms: 8, steps: [steps.turn, steps.storeAgain] },
  {
    name: 'open drafts',
    rooms: 8,
    steps: [steps.turn, steps.finishDraft],
    ending: steps.openDraft,
  },
  { name: 'erased questions', rooms: 8, steps: [steps.turn, steps.turn, steps.eraseQuestion] },
  { name: 'tool results with text', rooms: 8, steps: [steps.turn, steps.useToolWithText] },
  { name: 'equal words', rooms: 8, steps: [steps.turn, calls.repeatWordsToModel] },
  {
    name: 'all steps',
    rooms: 32,
    steps: [...REST_STEPS, calls.callModel, calls.repeatWordsToModel],
    ending: async (story) =>
      story.oneIn(4) && story.pick([calls.beginCall, steps.openDraft])(story),
  },
];

/** The resident talks until the nodes have dropped all earlier messages. */
async function untilTrimmed(story: Story): Promise<void> {
  const { lastSeq } = story.room;
  const talk = async () => {
    await story.append(story.newContent(PLAIN_QUESTION), story.site.resident);
    await story.append(story.newContent(PLAIN_ANSWER), NOBODY);
  };
  for (let i = 0; i < 3; i++) await talk();
  const isTrimmed = async () => Number((await story.ok('GET')).json['trimmed_seq']) >= lastSeq;
  await until(`the trim of ${story.id}`, isTrimmed);
}

const ARCHIVED: Profile = {
  name: 'a short tail',
  rooms: 10,
  // A call of the gateway would change the policy, and hold back the trim.
  steps: REST_STEPS,
  settings: { policy: { strategy: 'last_n', config: { limit: 2, pin: false } } },
  ending: async (story) => {
    await untilTrimmed(story);
    for (const step of [steps.eraseQuestion, steps.eraseQuestion, steps.remove]) await step(story);
  },
};

const scripts = new Map<string, Script>();
const model = await serveModel((seen) => {
  const question = JSON.stringify([seen.body['messages'] ?? seen.body['input']].flat().at(-1));
  const script = scripts.get(markersIn(question ?? '').at(-1) ?? '');
  return script ? script(seen) : json(seen, { data: [] });
});
after(model.close);
// A write that times out would leave the oracle without its outcome.
const env = { FASTPACA_UPSTREAM_URL: model.url, FASTPACA_REQUEST_TIMEOUT_MS: '30000' };
const plain = await startCluster(1, env);
const archived = await startArchivedCluster(1, { ...env, FASTPACA_TAIL_KEEP: '2' });

async function inEach(
  stories: ReadonlyMap<Story, Profile>,
  work: (story: Story, profile: Profile) => Promise<void>,
): Promise<void> {
  const queue = [...stories].filter(([story]) => !story.isOver).values();
  const drain = async () => {
    for (const [story, profile] of queue)
      await work(story, profile).catch((error) => story.violate('a request fails', String(error)));
  };
  await Promise.all(Array.from({ length: ROOMS_AT_ONCE }, drain));
}

async function tellChapter(story: Story, profile: Profile): Promise<void> {
  const chosen = Array.from({ length: 1 + story.below(STEPS_MAX) }, () =>
    story.pick(profile.steps),
  );
  for (const step of chosen.concat(profile.ending ?? [])) if (!story.isOver) await step(story);
}

/** Returns the rooms that the erasure names. */
async function erase({ url }: Site, person: string): Promise<string[]> {
  let hasWarning = false;
  const isErased = async () => {
    const answer = await call(`${url}/v1/contexts?purge=true&user=${person}`, 'DELETE');
    assert.ok([202, 204].includes(answer.status), `the erasure answers ${answer.text}`);
    hasWarning = answer.headers.has('fastpaca-warning');
    return answer.status === 204;
  };
  await until(`the erasure of ${person}`, isErased, WAIT_MS);
  const { text } = await call(`${url}/v1/contexts?leftovers_of=${person}&limit=1000`);
  const named: string[] = JSON.parse(text).contexts.map(({ id }: { id: string }) => id);
  assert.equal(hasWarning, named.length > 0, 'the erasure warns if it names a room');
  return named;
}

async function tablesWith(postgres: PostgresServer, person: string): Promise<string[]> {
  return [...(await tablesOf(postgres))].flatMap(([table, text]) => {
    const at = text.indexOf(person);
    if (at < 0) return [];
    const around = text.slice(Math.max(0, at - 200), at + 100).replaceAll(/[^ -~]+/g, ' ');
    return `${table} has ${person}: ${around}`;
  });
}

interface Run {
  readonly url: string;
  readonly seed: number;
  readonly profiles: readonly Profile[];
  readonly usesIds: boolean;
  readonly afterErasure?: (person: string) => Promise<void>;
}

/** Tells all stories, with three erasures. Returns each story with its profile. */
async function run({
  url,
  seed,
  profiles,
  usesIds,
  afterErasure,
}: Run): Promise<Map<Story, Profile>> {
  const leaving = ['ada', 'bob', 'cy'].map((name) => `${name}-${seed}-person`);
  const resident = `zoe-${seed}-person`;
  const site: Site = { url, seed, resident, people: [...leaving, resident], usesIds, scripts };
  const stories = new Map<Story, Profile>();
  for (const profile of profiles)
    for (let i = 0; i < profile.rooms; i++) stories.set(new Story(site, stories.size), profile);

  await inEach(stories, (story, { settings = {} }) => steps.open(story, settings));
  for (const person of leaving) {
    await inEach(stories, async (story, profile) => {
      await tellChapter(story, profile);
      if (!story.isOver) await checkShare(story, person);
    });
    const named = await erase(site, person);
    site.people.shift();
    await inEach(stories, async (story) => {
      await checkErasure(story, { person, isNamed: named.includes(story.id) });
      story.isOver = story.violations.length > 0;
    });
    await afterErasure?.(person);
  }
  return stories;
}

/** Fails with the shortest stories that have a violation. */
function assertNoViolation(stories: ReadonlyMap<Story, Profile>, profile: Profile): void {
  const reports = [...stories]
    .filter(([story, its]) => its === profile && story.violations.length > 0)
    .map(([story]) => story.report())
    .sort((a, b) => a.length - b.length);
  if (reports.length === 0) return;
  const summary = `${reports.length} of ${profile.rooms} rooms have a violation.`;
  assert.fail([summary, ...reports.slice(0, REPORTS_MAX)].join('\n\n'));
}

for (let seed = SEED; seed < SEED + ROUNDS; seed++) {
  test(`an erasure takes or names what is hers, and leaves the rest: seed ${seed}`, async (t) => {
    const stories = await run({ url: plain.node(0).url, seed, profiles: PROFILES, usesIds: true });
    for (const profile of PROFILES)
      await t.test(profile.name, () => assertNoViolation(stories, profile));
  });

  test(`an erasure reaches trimmed messages, and leaves her id in no table: seed ${seed}`, async () => {
    const traces: string[] = [];
    const afterErasure = async (person: string) => {
      traces.push(...(await tablesWith(archived.postgres, person)));
    };
    const { url } = archived.cluster.node(0);
    // The nodes do not trim a short log that has ids.
    const stories = await run({ url, seed, profiles: [ARCHIVED], usesIds: false, afterErasure });
    assertNoViolation(stories, ARCHIVED);
    assert.deepEqual(traces, []);
    const resident = await tablesWith(archived.postgres, `zoe-${seed}-person`);
    assert.notDeepEqual(resident, [], 'the search finds the id of a person who is not erased');
  });
}

test('her vote and her very long edit leave the trimmed messages of a deleted room', async () => {
  const contexts = `${archived.cluster.node(0).url}/v1/contexts`;
  const send = async (request: string, body?: object, person = '') => {
    const [method, path = ''] = request.split(' ');
    const headers = person === '' ? {} : { 'fastpaca-user': person };
    const answer = await call(`${contexts}/deleted-room${path}`, method, body, headers);
    assert.ok(answer.status < 300, `${request}: ${answer.text}`);
    return answer;
  };
  const said = (content: string) => ({ message: { role: 'user', content, token_count: 5 } });
  const placesWithHerWords = async () => {
    const traces = [...(await filesOf(archived.cluster)), ...(await tablesOf(archived.postgres))];
    return traces.filter(([, text]) => /vera-(voted|edited)/.test(text)).map(([place]) => place);
  };
  await send('PUT', { policy: { strategy: 'last_n', config: { limit: 2 } } });
  for (const words of ['Noon?', 'Where?']) await send('POST /messages', said(words), 'bob');
  await send('PATCH /messages/1/metadata', { metadata: { note: 'vera-voted' } }, 'vera');
  await send('PUT /messages/2', said('vera-edited '.repeat(100_000)), 'vera');
  await send('POST /messages', said('When?'), 'bob');
  await send('PATCH /messages/3/metadata', { metadata: { note: 'vera-voted' } }, 'vera');
  await send('DELETE /messages/3');
  await until(
    'the trim',
    async () => {
      await send('POST /messages', said('Hello'), 'cy');
      return Number((await send('GET')).json['trimmed_seq']) >= 3;
    },
    WAIT_MS,
  );
  await send('DELETE');
  assert.notDeepEqual(await placesWithHerWords(), []);

  await until(
    'the erasure',
    async () => {
      const { status, headers, text } = await call(`${contexts}?purge=true&user=vera`, 'DELETE');
      assert.ok(status < 300 && !headers.has('fastpaca-warning'), text);
      return status === 204;
    },
    WAIT_MS,
  );
  assert.deepEqual(await placesWithHerWords(), []);
  assert.deepEqual((await send('GET /messages?to_seq=3')).text.match(/\w+\?/g), ['Noon?']);
  assert.match((await send('GET /messages?to_seq=3&include=all')).text, /Where\?.*When\?/);
  assert.equal((await send('GET')).json['status'], 'tombstoned');
});
