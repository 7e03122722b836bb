/**
 * Property: a store that cools at random moments answers as one that never does. TEST_SEED chooses
 * other calls, and TEST_ROUNDS multiplies them.
 */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { after, mock, test } from 'node:test';
import { ArchiveReads } from '../../../archiver/index.ts';
import { isCold } from '../../../src/contexts/index.ts';
import { Cooling } from '../../../src/jobs/cooling.ts';
import { Dice } from '../../providers/simulation/dice.ts';
import { json, say, serveModel } from '../../support/model/index.ts';
import { PostgresServer } from '../../support/postgres/postgres.ts';
import { ROUNDS, SEED } from '../../support/seed.ts';
import { append, OVERVIEWS, READS, remove, report, UNDELETE, WRITES, type Calls } from './calls.ts';
import { Chat } from './chat.ts';
import { Cooler, PHASES } from './cooler.ts';
import { openStore } from './store.ts';
import { Twins } from './twins.ts';

const CHATS = 10;
const READS_OF_A_ROUND = 4;
/** Longer than drafts and restored messages stay. */
const PAUSES_MS = [120_000, 120_000, 36_000_000];
const UNUSUAL_OUTPUT = [
  'extra_float_digits = 0',
  'bytea_output = escape',
  "DateStyle = 'SQL, DMY'",
  "TimeZone = 'Asia/Kathmandu'",
  'IntervalStyle = sql_standard',
];

mock.method(Cooling.prototype, 'open', () => undefined);
// On a slow machine, the gateway would give up its search and begin a new conversation.
const { marks } = ArchiveReads.prototype;
ArchiveReads.prototype.marks = function (sought) {
  return marks.call(this, sought, 60_000);
};
const postgres = await PostgresServer.start({ settings: ['fsync=off'] });
// It answers with a digest of the request, so equal answers prove equal requests. The time
// makes a regeneration differ: of two equal conversations, the gateway may continue either.
const model = await serveModel((seen) =>
  seen.method === 'GET' ? json(seen, { data: [] }) : say(seen, hash('sha1', nowMs + seen.text)),
);
let nowMs = Date.now();

async function open(database: string, coldAfterMs: number) {
  await postgres.query(`CREATE DATABASE ${database}`);
  // No answer may depend on how a server prints its values.
  for (const setting of coldAfterMs > 0 ? UNUSUAL_OUTPUT : [])
    await postgres.query(`ALTER DATABASE ${database} SET ${setting}`);
  const settings = {
    DATABASE_URL: new URL(database, postgres.url).href,
    FASTPACA_UPSTREAM_URL: model.url,
    FASTPACA_COLD_AFTER_MS: String(coldAfterMs),
  };
  return openStore(settings, () => nowMs);
}

const twins = new Twins(await open('hot', 0), await open('cooling', 1000));
const { hot, cooling } = twins;
after(async () => {
  await Promise.all([hot.close(), cooling.close()]);
  model.close();
  await postgres.remove();
});
const dice = new Dice(SEED);
const cooler = new Cooler(cooling, new Dice(SEED + 1));
/** Phases that calls have met, and calls that a cold conversation has accepted. */
const covered = new Set<string>();

async function letCool(ids: readonly string[]): Promise<void> {
  await cooler.deliverLate();
  nowMs += dice.pick(PAUSES_MS);
  await Promise.all([hot.settle(), cooling.settle()]);
  nowMs += 2000;
  await cooler.pass(ids);
  assert.deepEqual([...hot.errors, ...cooling.errors], []);
}

async function newChat(): Promise<Chat> {
  const chat = new Chat(twins, dice, dice.name('chat'));
  await chat.send('PUT', chat.settings());
  for (const step of [append, report, append, remove]) await step(chat);
  // Then the messages alone take two pages of an image.
  const messages = Array.from({ length: 4 }, () => ({
    role: 'user',
    content: chat.longText(0.9),
    token_count: 20,
  }));
  if (dice.chance(0.2)) await chat.send('POST /messages', { messages });
  return chat;
}

/** Prefers the calls that are not covered yet. */
async function play(chat: Chat, calls: Calls): Promise<void> {
  const header = cooling.headerOf(chat.id);
  const all = Object.entries(calls);
  const due = all.filter(([name]) => isCold(header) && !covered.has(name));
  const [name, send] = dice.pick(due.length > 0 && dice.chance(0.7) ? due : all);
  const { accepted } = twins;
  await send(chat);
  covered.add(header?.cold?.phase ?? 'hot');
  if (!isCold(header) || twins.accepted === accepted) return;
  covered.add(name);
  if (header.trimmedSeq > 0) covered.add('trimmed messages');
}

test('random calls get the same answers in every phase', async () => {
  let chats: Chat[] = [];
  const names = Object.keys({ ...READS, ...WRITES, ...UNDELETE });
  const missing = () =>
    [...names, ...PHASES, 'trimmed messages'].filter((name) => !covered.has(name));
  for (let round = 0; round < 8 * ROUNDS || missing().length > 0; round++) {
    assert.ok(round < 40 * ROUNDS, `never met: ${missing().join(', ')}`);
    while (chats.length < CHATS) chats.push(await newChat());
    await letCool(chats.map(({ id }) => id));
    for (const line of OVERVIEWS) if (dice.chance(0.4)) await twins.send(line);
    for (const chat of chats) for (let i = 0; i < READS_OF_A_ROUND; i++) await play(chat, READS);
    chats = chats.filter(({ header }) => header?.status !== 'purged');
    for (const chat of chats) {
      // Some stay in their phase until the next pass.
      if (dice.chance(0.1)) continue;
      if (chat.header?.status === 'active') await play(chat, WRITES);
      else if (isCold(cooling.headerOf(chat.id))) await play(chat, UNDELETE);
      if (dice.chance(0.25)) await append(chat);
    }
  }
  await letCool([]);
  for (const line of OVERVIEWS) await twins.send(line);
  for (const chat of chats) await chat.send('GET /messages?include=all');
});

test("an application's turns, regenerations and edits go on in the same conversations", async () => {
  const histories = Array.from({ length: 4 }, (): object[] => []);
  const ids = () => [...cooling.ids].filter((id) => !/^(chat|fork)_/.test(id));
  let coldCount = 0;
  for (let round = 0; round < 7 * ROUNDS; round++) {
    for (const messages of histories) {
      // One message back is a regeneration, two an edit, and four take a fork.
      messages.length = Math.max(0, messages.length - dice.pick([0, 0, 0, 0, 1, 2, 4]));
      if (messages.length % 2 === 0)
        messages.push({ role: 'user', content: dice.name('question') });
      // The key also decides the id of a new conversation.
      const headers = { 'idempotency-key': dice.name('key') };
      const body = { model: 'gpt-4o', messages };
      const answer = await twins.send('POST /v1/apps/bot/chat/completions', body, headers);
      messages.push(JSON.parse(answer.text).choices[0].message);
    }
    await letCool(ids());
    coldCount += ids().filter((id) => isCold(cooling.headerOf(id))).length;
    await twins.send('GET /v1/contexts?metadata.app=bot&include=preview');
  }
  for (const id of ids()) await twins.send(`GET /v1/contexts/${id}/messages?include=all`);
  for (const line of OVERVIEWS) await twins.send(line);
  assert.ok(coldCount > 0);
});

test('an erasure during a read causes a retryable error, not a report of lost data', async () => {
  const chat = await newChat();
  await letCool([]);
  const cold = cooling.headerOf(chat.id)?.cold ?? assert.fail();
  await chat.send('DELETE /messages/1?erase=true');
  await letCool([]);
  const { reader } = cooling.services.archive ?? assert.fail();
  const read = await reader.readImage({ context: chat.id, ...cold }, { from: 0, count: 1 });
  assert.equal(read.ok || read.retryAfterSeconds, 1);
  assert.deepEqual(cooling.errors, []);
});

test('a write that races with a purge fails with context_purged', async (t) => {
  const { id } = await newChat();
  await letCool([]);
  const url = `${cooling.url}/v1/contexts/${id}`;
  const { reader } = cooling.services.archive ?? assert.fail();
  const readImage = reader.readImage.bind(reader);
  t.mock.method(reader, 'readImage', async (...query: Parameters<typeof readImage>) => {
    await fetch(`${url}?purge=true`, { method: 'DELETE' });
    await cooling.settle();
    return readImage(...query);
  });
  const response = await fetch(`${url}/messages`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ message: { role: 'user', parts: [{ type: 'text', text: 'Late' }] } }),
  });
  assert.match(await response.text(), /context_purged/);
  assert.deepEqual(cooling.errors, []);
});
