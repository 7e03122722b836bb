/** A writer's choice of operations, and the sequences of them that chance would seldom produce. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { storedId } from '../../src/contexts/index.ts';
import { execute } from '../support/programs.ts';
import {
  awaitErasures,
  checkArchive,
  checkContext,
  checkFile,
  checkRead,
  checkSummary,
} from './checks.ts';
import type { Client } from './client.ts';
import { becomesCold, editWhileCooling, eraseInCold, eraseWhileCooling } from './cold.ts';
import type { Change } from './feed-reader.ts';
import type { Event } from './journal.ts';
import { hasVersion, passagesIn, type Conversation } from './model.ts';
import type { Writer } from './writer.ts';

/** A backup reads all groups, so only one user restores. One seldom waits for an erasure. */
const [RESTORER, STEADY] = ['ann', 'sue'];
/** Leaves each conversation alone until it cools. */
const IDLE = 'ida';
export const USERS = [RESTORER, STEADY, IDLE, 'bob', 'eve', 'joe'];
/** These bound a round's data, however long it runs. */
const CONVERSATIONS_MAX = 3;
const STATES_MAX = 30;
const STEADY_STATES_MAX = 150;
/** A summary must hold all markers, also in a fork of a fork. */
const SUMMARISED_MAX = 40;

type Step = (writer: Writer, chat: Conversation) => Promise<unknown>;

const anySeq = ({ dice }: Writer, { state }: Conversation): number => dice.pick(state.messages).seq;
const append: Step = (writer, chat) =>
  writer.append(chat, Array(writer.dice.between(1, 3)).fill(false));

async function readFiles(writer: Writer, chat: Conversation): Promise<void> {
  const markers = chat.state.messages.map(({ marker }) => marker);
  for (const marker of markers) if (marker.hasFile) await checkFile(writer, chat, marker);
}

/** Erases a file, and sends it again: with its key, and in an edit that is refused. */
async function resendErased(writer: Writer, chat: Conversation): Promise<void> {
  await writer.append(chat, [true]);
  const sent = chat.state.keyed.at(-1) ?? assert.fail();
  const [marker = assert.fail()] = sent.markers;
  if (writer.dice.chance(0.5)) await writer.eraseMessage(chat, chat.state.lastSeq);
  else await writer.rewind(chat, chat.state.lastSeq - 1, true);
  await awaitErasures(writer, chat);
  await writer.retry(chat, sent);
  await checkFile(writer, chat, marker);
  await writer.refusedEdit(chat, marker);
}

/** Erases a file in a fork, repeats the fork, and erases the file in the source. */
async function forkAgain(writer: Writer, chat: Conversation): Promise<void> {
  await writer.append(chat, [true]);
  const copy = await writer.fork(chat);
  await writer.eraseMessage(copy, copy.state.lastSeq);
  await awaitErasures(writer, copy);
  await writer.send(['POST', `${chat.path}/fork`, { id: copy.id }], 201);
  await writer.settle();
  await writer.eraseMessage(chat, chat.state.lastSeq);
}

/** Runs the command line until it succeeds. A restore may have done so in an earlier run. */
export async function command(writer: Client, ...args: string[]): Promise<void> {
  const { site, journal, dice } = writer;
  await journal.until(`fastpaca ${args.join(' ')}`, async () => {
    const options = { cwd: site.cluster.dir, env: { FASTPACA_URL: dice.pick(site.nodes).url } };
    const { code, out, err } = await execute('cli/fastpaca.js', args, options);
    journal.note(`fastpaca ${args.join(' ')}: ${code} ${JSON.stringify(out + err)}`);
    return code === 0 || /exists, and stays|holds a complete backup/.test(err);
  });
  // The command repeats requests by itself.
  writer.doubts++;
}

/**
 * Backs up while it writes, erases a message, purges and restores. The erasure's commit reaches
 * Postgres only after that, and the stream returns with its cursor from before the purge.
 */
async function restore(writer: Writer, chat: Conversation): Promise<void> {
  const { site, journal, tenant } = writer;
  const follower = writer.followers.get(chat) ?? assert.fail();
  const folder = `${site.cluster.dir}/backup-${tenant}`;
  await awaitErasures(writer, chat);
  const erasedSeq = chat.state.lastSeq + 1;
  await writer.append(chat, [false, true, false, false, false, false, false, false]);
  const [from, backup] = [chat.floor, journal.watch(command(writer, 'backup', folder))];
  for (let i = 0; i < 4; i++) await journal.sleep(400).then(() => append(writer, chat));
  const saved = await backup.then(() => chat.states.slice(from));
  await checkArchive(writer, chat);

  const erasure = site.archive.trap("UPDATE messages m SET role = ''", storedId(tenant, chat.id));
  await writer.eraseMessage(chat, erasedSeq);
  await follower.caughtUp();
  follower.mode = 'offline';
  await journal.until('the erasure', async () => erasure.isHeld() || checkContext(writer, chat));
  // The purge takes one version, and one more stands for the restored state.
  const skipTo = chat.state.version + 2;
  await writer.purge(chat);

  for (const state of saved) chat.propose(state);
  await command(writer, 'restore', folder, '--tenant', tenant, '--context', chat.id);
  const { json } = await writer.send(['GET', chat.path], 200);
  // The version alone does not tell the state: a summary may have skipped past all saved ones.
  const restored = saved.findLast(
    (state) => state.lastSeq === json['last_seq'] && hasVersion(state, json['version']),
  );
  assert.ok(restored, `${chat.name} is restored as it was never saved: ${JSON.stringify(json)}`);
  chat.propose({ ...restored, skipTo });
  chat.acknowledge();
  if (writer.feed?.isPresent) {
    await writer.feed.awaitChange('restore', chat.id, json as Change);
    journal.count('feed reports a restore');
  }
  await checkArchive(writer, chat);
  if (erasure.isHeld()) journal.count('erasure arrives after a restore');
  await erasure.deliver();
  while (chat.state.version <= skipTo) await append(writer, chat);
  follower.mode = 'online';
  await checkArchive(writer, chat).then(() => readFiles(writer, chat));
  await Promise.all([follower.caughtUp(), rm(folder, { recursive: true })]);
}

/** Gives the user a conversation that needs a summary. It prefers one that has messages already. */
async function needSummary(writer: Writer): Promise<void> {
  const isPlain = ({ state }: Conversation) => state.stored.every(({ seq }) => seq > 0);
  const old = [...writer.followers.keys()].find(isPlain);
  if (old !== undefined) await writer.beginSummaries(old);
  await writer.append(old ?? (await writer.create(true)), Array(12).fill(false));
}

/** Erases a message that the window has just recalled, if the conversation has the setting. */
async function eraseRecalled(writer: Writer, chat: Conversation): Promise<void> {
  await writer.append(chat, Array(5).fill(false));
  const json = await checkRead(writer, chat, 'window');
  const [seq] = passagesIn(json)?.metadata?.fastpaca_recalled ?? [];
  if (seq === undefined) return;
  await writer.eraseMessage(chat, seq);
  writer.journal.count('erase a recalled message');
}

async function retryAny(writer: Writer, chat: Conversation): Promise<void> {
  await append(writer, chat);
  await writer.retry(chat, writer.dice.pick(chat.state.keyed));
}

/** Reads the files of a cold conversation, and takes any step in it. */
async function resumeCold(writer: Writer, chat: Conversation): Promise<void> {
  if (!(await becomesCold(writer, chat))) return;
  await readFiles(writer, chat);
  const [, step] = pickStep(writer, chat);
  await step(writer, chat);
  await append(writer, chat);
  writer.journal.count('cold conversation returns');
}

/** Steps for a conversation with messages, by their weight. */
const STEADY_STEPS: readonly (readonly [number, Event, Step])[] = [
  [14, 'append', append],
  [5, 'append with a file', (w, chat) => w.append(chat, [true]).then(() => readFiles(w, chat))],
  [5, 'edit', (writer, chat) => writer.edit(chat, anySeq(writer, chat))],
  [2, 'rewind', (writer, chat) => writer.rewind(chat, anySeq(writer, chat) - 1, false)],
  [2, 'compact', (writer, chat) => writer.compact(chat)],
  [2, 'draft', (writer, chat) => writer.draft(chat)],
];
const STEPS: typeof STEADY_STEPS = [
  ...STEADY_STEPS,
  [2, 'rewind with erase', (writer, chat) => writer.rewind(chat, anySeq(writer, chat) - 1, true)],
  [3, 'erase a message', (writer, chat) => writer.eraseMessage(chat, anySeq(writer, chat))],
  [2, 'fork', (writer, chat) => writer.fork(chat)],
  [2, 'delete and undelete', (writer, chat) => writer.deleteAndUndelete(chat)],
  [1, 'keep_id', (writer, chat) => writer.keepId(chat)],
  [2, 'retry after an erasure', resendErased],
  [1, 'fork', forkAgain],
  [2, 'refused edit', (writer, chat) => writer.refusedEdit(chat)],
  [4, 'append', retryAny],
  [5, 'append', eraseRecalled],
  [1, 'append', resumeCold],
];

const COLD_STEPS = [editWhileCooling, eraseInCold, eraseWhileCooling, resumeCold];

/** Each conversation takes all these steps, and is purged when it is cold again. */
async function writeSeldom(writer: Writer, isOver: () => boolean): Promise<void> {
  const { journal, dice } = writer;
  while (!isOver()) {
    const chat = await writer.create(false);
    await writer.append(chat, Array(6).fill(false));
    for (const step of COLD_STEPS) {
      await step(writer, chat);
      if (isOver()) return;
    }
    const isCold = await becomesCold(writer, chat);
    await retire(writer, chat, writer.followers.size > 1 || dice.chance(0.5));
    if (isCold) journal.count('purge of a cold conversation');
  }
}

export async function write(writer: Writer, isOver: () => boolean): Promise<void> {
  const { journal, dice, followers, user } = writer;
  if (user === IDLE) return writeSeldom(writer, isOver);
  const [restores, isSteady] = [user === RESTORER, user === STEADY];
  const statesMax = isSteady ? STEADY_STATES_MAX : STATES_MAX;
  for (let turn = 0, purges = 0; !isOver(); await journal.sleep(dice.between(0, 150))) {
    const hasNone = ![...followers.keys()].some(({ state }) => state.hasSummaries);
    if (!isSteady && hasNone) await needSummary(writer);
    const chat = followers.size < 2 ? await writer.create(false) : dice.pick([...followers.keys()]);
    const { hasSummaries, messages } = chat.state;
    const isFull =
      chat.states.length > statesMax || (hasSummaries && messages.length > SUMMARISED_MAX);
    if (followers.size > CONVERSATIONS_MAX || isFull) {
      await retire(writer, chat, purges++ % 3 === 0);
      continue;
    }
    let [event, step] = pickStep(writer, chat);
    if (restores && turn++ % 20 === 2) [event, step] = ['backup and restore', restore];
    await step(writer, chat);
    journal.count(event);
    await checkContext(writer, chat);
    // A node caches what it has searched for a window, and the next step may erase some of that.
    await checkRead(writer, chat, 'window');
  }
}

/** Checks a conversation for the last time, and purges it, or all of its user's. */
export async function retire(
  writer: Writer,
  chat: Conversation,
  purgesAll: boolean,
): Promise<void> {
  const { followers } = writer;
  await Promise.all([followers.get(chat)?.caughtUp(), checkArchive(writer, chat)]);
  await checkSummary(writer, chat);
  await writer.purge(purgesAll ? null : chat);
  writer.forgetPurged();
}

function pickStep({ dice, user }: Writer, { state }: Conversation) {
  const steps = user === STEADY ? STEADY_STEPS : STEPS;
  const [, event, step] = dice.pick(steps.flatMap((row) => Array<typeof row>(row[0]).fill(row)));
  // A client's replacement has none of the markers that it stands for.
  const mustAppend = state.messages.length === 0 || (state.hasSummaries && event === 'compact');
  const picked: [typeof event, typeof step] = mustAppend ? ['append', append] : [event, step];
  return picked;
}
