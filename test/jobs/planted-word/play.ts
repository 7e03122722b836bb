/** Plays many stories side by side on one node, deletes each story's word, and looks for it. */
import assert from 'node:assert/strict';
import { Dice } from '../../providers/simulation/dice.ts';
import { placesWith, readingRoutes, readStorage, routesWith } from './places.ts';
import type { Routes, Sought } from './places.ts';
import { startSite, type Site } from './site.ts';
import { entryOf, Story, type Plan } from './story.ts';
import { WAYS, type Way, type WayName } from './ways.ts';

const BACKUP = 'backup';
/** Consecutive seeds take these in turn. */
export const CASES = (Object.keys(WAYS) as WayName[]).flatMap((name) =>
  WAYS[name].kinds.map((kind) => ({ name, kind })),
);

export interface Result {
  /** One line for each story that failed, with its seed. */
  readonly failures: string[];
  /** In how many stories each event has happened. */
  readonly tally: Record<string, number>;
}

interface Played {
  readonly story: Story;
  readonly name: WayName;
  readonly way: Way;
  bobsTextsInBackup: string[];
  /** The number of prompts before the deletion. */
  promptsBefore: number;
}

interface Searched {
  readonly storage: ReadonlyMap<string, Buffer>;
  readonly routes: Routes;
}

function planOf(seed: number): Plan & { name: WayName } {
  const { name, kind } = CASES[seed % CASES.length] ?? assert.fail();
  const way: Way = WAYS[name];
  const hasUsers = kind !== 'app' || way.needsUser === true || new Dice(seed + 0.5).chance(0.5);
  return { seed, name, kind, hasUsers, hasTenant: name === 'the erasure of the tenant' };
}

function soughtIn({ word, app, headers, contexts, ada }: Story): Sought {
  return { word, app, headers, contexts, responseIds: ada.responseIds };
}

async function begin({ story }: Played): Promise<void> {
  await story.open();
  await story.plant();
  await story.goOn(story.dice.between(0, 10));
}

async function goOnAfterBackup(played: Played): Promise<void> {
  const { story } = played;
  played.bobsTextsInBackup = [...story.bobsTexts];
  if (story.dice.chance(0.15)) await story.loseAndRestore(BACKUP);
  await story.goOn(story.dice.between(0, 10));
}

/** Shows that the searches can find the word, and tells where it has spread. */
async function look({ story }: Played, { storage, routes }: Searched): Promise<string[]> {
  await story.survey();
  const holders = [...story.contexts].filter(
    ([id, { seqs }]) => seqs.length > 0 && !story.forks.includes(id),
  );
  const isSample = story.plan.seed % 8 === 0;
  const urls = isSample ? await routesWith(story.site, routes, soughtIn(story)) : [];
  const places = [
    ...urls.map((url) => url.replace(/\?.*/, '').replaceAll(/\/(?!v1)[^/]*\d[^/]*/g, '/…')),
    ...placesWith(storage, story.word).map((place) => place.replace(/^file .*/, 'a file')),
  ];
  const isSummarised = story.site.prompts.some(
    ({ text, isSummary }) => !isSummary && text.includes(`Her card is ${story.word}`),
  );
  if (holders.length > 1) places.push("a gateway's copy");
  if (isSummarised) places.push('a summary');
  return [...places.map((place) => `the word is in ${place}`), ...story.steps];
}

async function deleteWord(played: Played): Promise<void> {
  const { story, name, way } = played;
  // The other conversations are cold when their word is deleted.
  if (story.dice.chance(0.5)) await story.goOn(2);
  await story.survey();
  story.ada.hidden = null;
  await way.run(story);
  played.promptsBefore = story.site.prompts.length;
  for (let turn = 0; way.goesOn && turn < 8; turn++) await story.turn();
  await story.bobsTurn();
  if (name !== 'the erasure of the person') return;
  await story.loseAndRestore(BACKUP);
  story.bobsTexts = played.bobsTextsInBackup;
}

/** A fork that a program has asked for may keep the word. It is purged now, to search the rest. */
async function purgeForks({ story, name, way }: Played): Promise<void> {
  const isById = way.goesOn === true || name === 'a purge';
  for (const id of story.forks) {
    if (isById) assert.ok(story.has(await story.log(id)), `the fork ${id} has lost the word`);
    // Her erasure must take the forks of her own conversations.
    if (name === 'the erasure of the person' && story.plan.kind !== 'room') continue;
    if (!story.plan.hasTenant) await story.erase(`/contexts?purge=true&prefix=${id}`);
  }
}

async function check(played: Played, { storage, routes }: Searched): Promise<void> {
  const { story, way, promptsBefore } = played;
  // The summary of a fork, or of a log that keeps the word, may be under way.
  const mayRead = way.reach === 'prompts' || story.forks.length > 0;
  const later = story.site.prompts
    .slice(promptsBefore)
    .filter(({ isSummary }) => !(isSummary && mayRead));
  const prompt = later.find(({ text }) => text.includes(story.word))?.text;
  const at = prompt?.indexOf(story.word) ?? 0;
  assert.ok(
    !prompt,
    `a later prompt has the word: ${prompt?.slice(Math.max(0, at - 200), at + 20)}`,
  );

  const bobsLog = JSON.stringify(await story.log(story.bob.context, '', {}));
  const lost = story.bobsTexts.filter((text) => !bobsLog.includes(text));
  assert.ok(lost.length === 0, `Bob has lost ${lost.length} messages, such as: ${lost[0]}`);
  if (way.reach === 'prompts') return;

  await story.survey();
  const places = [
    ...(await routesWith(story.site, routes, soughtIn(story))),
    ...placesWith(storage, story.word),
  ];
  const left = places.filter((place) => way.reach === 'files' || !place.startsWith('file'));
  assert.ok(left.length === 0, `the word is left in ${left.slice(0, 5).join(', ')}`);
}

async function playOn(site: Site, plans: readonly ReturnType<typeof planOf>[]): Promise<Result> {
  const result: Result = { failures: [], tally: {} };
  const playing = new Set<Played>(
    plans.map(({ name, ...plan }) => {
      const story = new Story(site, plan);
      return { story, name, way: WAYS[name], bobsTextsInBackup: [], promptsBefore: 0 };
    }),
  );
  const drop = (played: Played, { message }: Error) => {
    const { plan, ada, steps } = played.story;
    const story = `${plan.kind}, ${ada.options.api}${plan.hasUsers ? '' : ', anonymous'}: ${steps.join(' ')}`;
    result.failures.push(`seed ${plan.seed}, ${played.name} (${story}): ${message}`);
    playing.delete(played);
  };
  const inAll = (phase: (played: Played) => Promise<unknown>) =>
    Promise.all([...playing].map((played) => phase(played).catch((error) => drop(played, error))));

  await site.node.ready();
  await inAll(begin);
  await site.fastpaca('backup', BACKUP);
  await inAll(goOnAfterBackup);
  await site.allCold();
  const before = { routes: await readingRoutes(site), storage: await readStorage(site) };
  await inAll(async (played) => {
    for (const event of new Set(await look(played, before))) {
      result.tally[event] = (result.tally[event] ?? 0) + 1;
    }
  });
  await inAll(deleteWord);
  await inAll(purgeForks);
  const after = { routes: await readingRoutes(site), storage: await readStorage(site) };
  await inAll((played) => check(played, after));
  return result;
}

/** `main`: the server of another commit. */
export async function play(seeds: readonly number[], main?: string): Promise<Result> {
  const plans = seeds.map(planOf);
  const apps = Object.fromEntries(plans.map((plan) => [`s${plan.seed}`, entryOf(plan)]));
  const site = await startSite(apps, main);
  try {
    return await playOn(site, plans);
  } finally {
    await site.close();
  }
}
