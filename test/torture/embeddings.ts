/** The fault `embeddings`, and the checks of vectors. Only a round with this fault recalls by meaning. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { Dice } from '../providers/simulation/dice.ts';
import { startEmbeddings } from '../support/model/embeddings.ts';
import { UNEMBEDDED, VECTORS, vectorsIn } from '../support/model/stored-vectors.ts';
import type { NodeProcess } from '../support/processes.ts';
import { Client } from './client.ts';
import type { Site } from './site.ts';

const RECALLING = {
  token_budget: 4000,
  policy: { strategy: 'last_n', config: { limit: 2, pin: false, recall_tokens: 1000 } },
};
const PROBE = '/v1/contexts/pets';
const FACT = 'We brought home a puppy, Rex.';
const SMALL_TALK = ['It rains.', 'The shed leaks.', 'Lunch was late.', 'Good night.'];

type Plan = Site & { readonly dice: Dice; readonly last: () => Promise<void> };

/** Some answers are slow, so that edits, erasures and failovers overtake them. */
export async function serveEmbeddings(dice: Dice) {
  const model = await startEmbeddings();
  model.dimensions = 64;
  model.reply = () => delay(dice.chance(0.05) ? dice.between(300, 2000) : 0, undefined);
  return model;
}

/** The server fails, hangs and refuses, each until every node has recalled by words. */
export async function breakEmbeddings(plan: Plan): Promise<void> {
  const { nodes, journal, dice, last } = plan;
  const model = plan.embeddings ?? assert.fail();
  const healthy = model.reply;
  const hang = Promise.withResolvers<undefined>();
  const failure = { status: dice.pick([500, 503]) };
  const refusal = { status: dice.pick([400, 401, 404, 429]) };
  const client = await openProbe(plan, dice.between(0, 1_000_000));
  const recallEverywhere = async (): Promise<void> => {
    for (const node of nodes) await awaitRecall(client, node, false);
  };
  for (const [course, reply] of Object.entries({ failure, hang: hang.promise, refusal })) {
    journal.note(`EMBEDDINGS ${course} ${JSON.stringify(reply)}`);
    model.reply = () => reply;
    await Promise.all([last(), recallEverywhere()]);
  }
  model.reply = healthy;
  hang.resolve(undefined);
}

/** In a new tenant. Its client has its own dice, because their throws depend on the timing. */
async function openProbe(site: Site, seed: number): Promise<Client> {
  const client = new Client(site, `pet-shop-${seed}`, new Dice(seed));
  await client.send(['PUT', PROBE, RECALLING], 200, 201);
  await say(client, [FACT, ...SMALL_TALK]);
  return client;
}

function say(client: Client, texts: readonly string[]) {
  const messages = texts.map((content) => ({ role: 'user', content }));
  return client.send(['POST', `${PROBE}/messages`, { messages }], 200, 201);
}

/** Waits until a recall and the window of a new turn both find the fact, and say by which means. */
async function awaitRecall(client: Client, node: NodeProcess, byMeaning: boolean): Promise<void> {
  const question = byMeaning ? 'dog' : 'puppy';
  const event = byMeaning ? 'recall by meaning' : 'recall without the model';
  let last = '';
  const finds = async (path: string): Promise<boolean> => {
    const answer = await client.ask(node, ['GET', path]);
    if (typeof answer === 'boolean') return false;
    last = answer.text;
    assert.ok(answer.status === 200, `${path} is answered ${answer.status}: ${last}`);
    return last.includes(FACT) && last.includes(`"meaning":${byMeaning}`);
  };
  const bothFind = async (): Promise<boolean> => {
    if (!(await finds(`/v1/recall?context=pets&q=${question}`))) return false;
    await say(client, [question]);
    return finds(`${PROBE}/context`);
  };
  await client.journal.until(`a ${event} at ${node.name}`, bothFind, () => last);
  client.journal.count(event);
}

/** For any time. A failover brings erased text back with its vector, until the repair. */
export async function checkVectors(site: Site): Promise<void> {
  const { database, embeddings, journal, markers, query } = site;
  if (embeddings === null) return;
  const since = performance.now();
  const vectors = vectorsIn((await query(VECTORS)) ?? [], embeddings.calls);
  for (const { place, text, hasMessage } of vectors) {
    assert.ok(hasMessage, `vector without its message: ${JSON.stringify(place)}, of ${text}`);
    const isErased = [...markers.find(text)].some(({ marker }) => marker.isErased(since));
    assert.ok(!isErased || !database.isWholeSince(since), `vector of erased text: ${text}`);
    journal.count('kept vector');
  }
}

/** For the end of a round: the backlog drains, and every node recalls by meaning. */
export async function awaitVectors(site: Site, seed: number): Promise<void> {
  const { embeddings, nodes, journal, query } = site;
  if (embeddings === null) return;
  const client = await openProbe(site, seed);
  let wrong: unknown[] = [];
  const areEqual = async (): Promise<boolean> => {
    const [lacking, rows] = await Promise.all([query(UNEMBEDDED, ''), query(VECTORS)]);
    if (lacking === null || rows === null) return false;
    wrong = [...lacking, ...vectorsIn(rows, embeddings.calls).filter((one) => !one.isCurrent)];
    return wrong.length === 0;
  };
  const state = () => `${wrong.length} differ: ${JSON.stringify(wrong.slice(0, 10))}`;
  await journal.until('vectors of all current texts, and of no others', areEqual, state);
  journal.count('job vectors is done');
  for (const node of nodes) await awaitRecall(client, node, true);
}
