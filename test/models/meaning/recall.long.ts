/** Recall by meaning on three nodes and a real pgvector. */
import assert from 'node:assert/strict';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, test } from 'node:test';
import { crc32 } from 'node:zlib';
import pg from 'pg';
import { eraseAll } from '../../../archiver/erasures.ts';
import { renderMessage } from '../../../src/queries/index.ts';
import { startEmbeddings } from '../../support/model/embeddings.ts';
import { startModel } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { ABOUT_DOG, PUPPY, RECALLING, SMALL_TALK, startPostgres, startSite } from './site.ts';

const folder = mkdtempDisposableSync(join(tmpdir(), 'fastpaca-meaning-'));
const appsFile = join(folder.path, 'apps.json');
writeFileSync(appsFile, JSON.stringify({ clinic: { upstream: { url: 'echo' } } }));
const model = await startEmbeddings();
const chat = await startModel();
const postgres = await startPostgres();
const site = await startSite(3, postgres, {
  FASTPACA_EMBEDDING_URL: model.url,
  FASTPACA_UPSTREAM_URL: chat.url,
  FASTPACA_APPS_FILE: appsFile,
});
const { send, say, archived, embedded, seqsWithVector, recall, firstByMeaning } = site;
after(() => {
  model.close();
  folder.remove();
});
afterEach(() => void (model.reply = () => undefined));

const user = (content: string) => ({ role: 'user', content });

/** Holds the calls with these words until the returned function is called. */
function hold(words: string): () => void {
  const { promise, resolve } = Promise.withResolvers<undefined>();
  model.reply = ({ input }) => (input.join().includes(words) ? promise : undefined);
  return () => resolve(undefined);
}

async function passagesAfterStep(id: string) {
  const message = { role: 'assistant', content: 'Hm.' };
  return (await send(`/contexts/${id}/messages`, 'POST', { message, window: true })).window
    .recalled;
}

/** On a busy machine a turn can take too long for the meaning, and the next one is tried. */
async function turnByMeaning(id: string, ask: (question: string) => Promise<unknown>) {
  for (let turn = 1; ; turn++) {
    const question = `Remind me of my dog, ${id}${turn}?`;
    await ask(question);
    const [{ recalled }] = await Promise.all([1, 2].map(() => send(`/contexts/${id}/context`)));
    if (recalled.meaning === true || turn === 5) return { question, recalled };
  }
}

test('finds a message that shares no word with the question, only in its scope', async () => {
  await say('alone', [PUPPY]);
  await say('other', ['Our dog is Bello.']);
  await say('among', SMALL_TALK.toSpliced(20, 0, PUPPY));
  await say('deep', [`${SMALL_TALK.join(' ').repeat(4)} ${PUPPY} ${'Rain. '.repeat(30_000)}`]);
  for (const id of ['alone', 'among', 'deep']) {
    await embedded(id);
    assert.match(await firstByMeaning(id, ABOUT_DOG), /Rex/);
    assert.doesNotMatch(JSON.stringify(await recall(id, ABOUT_DOG)), /Bello/);
  }
  assert.equal(model.timesGot('Bello'), 1);
});

test('a small scope also gives the pieces that are less near than its average', async () => {
  await say('few-1', [PUPPY]);
  await say('few-2', ['A puppy on a flight, Fido.']);
  for (const id of ['few-1', 'few-2']) await embedded(id);
  let answer = { meaning: false, passages: [] };
  await until(
    'the meaning',
    async () => (answer = await send('/recall?prefix=few-&q=dog')).meaning,
  );
  assert.match(JSON.stringify(answer.passages), /Rex.*Fido/);
});

test('the steps of a turn get the same passages from all nodes, for one call', async () => {
  await say('turn', [PUPPY, ...SMALL_TALK], RECALLING);
  await embedded('turn');
  const { question, recalled } = await turnByMeaning('turn', (text) => say('turn', [text]));
  await embedded('turn');
  assert.equal(recalled.meaning, true);
  assert.equal(recalled.seqs[0], 1);
  for (let step = 0; step < 3; step++) assert.deepEqual(await passagesAfterStep('turn'), recalled);
  assert.deepEqual((await send('/contexts/turn/context?explain=true')).recalled, recalled);
  // Once as a message, and once as a question.
  assert.equal(model.timesGot(question), 2);
});

test('a turn that began without the model goes on by words, and the next has it', async () => {
  await say('outage', [PUPPY, ...SMALL_TALK], RECALLING);
  await embedded('outage');
  const release = hold('dog');
  await say('outage', [ABOUT_DOG]);
  const { recalled } = await send('/contexts/outage/context');
  assert.match(recalled.meaning_reason, /embedding model failed|did not finish/);
  const byWords = await recall('outage', 'Is Rex a dog?');
  assert.equal(byWords.meaning, false);
  assert.match(JSON.stringify(byWords.passages), /puppy/);
  release();
  for (let i = 0; i < 3; i++) assert.deepEqual(await passagesAfterStep('outage'), recalled);
  const next = await turnByMeaning('outage', (text) => say('outage', [text]));
  assert.equal(next.recalled.seqs[0], 1);
});

test('the gateway recalls by meaning', async () => {
  await say('gateway', [PUPPY, ...SMALL_TALK], RECALLING);
  await embedded('gateway');
  await turnByMeaning('gateway', (text) =>
    send('/contexts/gateway/chat/completions', 'POST', { model: 'gpt-4o', messages: [user(text)] }),
  );
  assert.match(chat.seen.at(-1)?.text ?? '', /earlier_messages.*Rex/);
});

test('an edit, a removal and an erasure take the vector without the model, and a vote does not', async () => {
  await say('changed', [PUPPY, 'Removed.', 'Erased.', 'Liked.']);
  await embedded('changed');
  const release = hold('');
  await send('/contexts/changed/messages/1', 'PUT', { message: user('My flight is at nine.') });
  await send('/contexts/changed/messages/2', 'DELETE');
  await send('/contexts/changed/messages/3?erase=true', 'DELETE');
  await send('/contexts/changed/messages/4/metadata', 'PATCH', { metadata: { vote: 'up' } });
  await archived('changed');
  assert.deepEqual(await seqsWithVector('changed'), [4]);
  release();
  await embedded('changed');
  assert.deepEqual(await seqsWithVector('changed'), [1, 4]);
  assert.equal(model.timesGot('Liked.'), 1);
  await send('/contexts/changed?purge=true', 'DELETE');
  await site.untilRows(`SELECT FROM contexts WHERE id = 'changed' AND status = 'purged'`);
  assert.deepEqual(await seqsWithVector('changed'), []);
});

test('a vector that was being computed is not stored after a change', async () => {
  const release = hold('Secret');
  await say('late', ['Secret one.', 'Secret two.', 'Stays.']);
  await until('the call', () => model.timesGot('Secret two.') > 0);
  await until('the gauge', async () => {
    const { text } = await call(`${site.cluster.node(1).url}/metrics`);
    return text.includes('\nfastpaca_messages_without_vector 3\n');
  });
  await send('/contexts/late/messages/1?erase=true', 'DELETE');
  await send('/contexts/late/messages/2', 'PUT', { message: user(' ') });
  await archived('late');
  release();
  await embedded('late');
  assert.deepEqual(await seqsWithVector('late'), [3]);
});

test('a text that is erased while its call waits for others is not sent', async () => {
  const releaseFirst = hold('Blocker');
  await say('blocker', ['Blocker.']);
  await until('the call that holds up the job', () => model.timesGot('Blocker') > 0);
  // Each has a bill of its own, and so a call of its own.
  const ids = ['a', 'b', 'c', 'd', 'e'].map((name) => `queued-${name}`);
  for (const id of ids) await say(id, [`Text of ${id}.`], { metadata: { app: id } });
  for (const id of ids) await archived(id);
  const release = hold('Text of queued');
  releaseFirst();
  await until('the first call', () => model.timesGot('Text of queued') > 0);
  const waiting = ids.find((id) => model.timesGot(id) === 0) ?? assert.fail();
  await send(`/contexts/${waiting}/messages/1?erase=true`, 'DELETE');
  await archived(waiting);
  release();
  await say('afterwards', ['Afterwards.']);
  await embedded('afterwards');
  assert.equal(model.timesGot(waiting), 0);
});

test('a system prompt is not sent', async () => {
  const messages = [{ role: 'system', content: 'Confidential rules.' }, user('Hello there.')];
  await send('/contexts/prompted/messages', 'POST', { messages, create: {} });
  await embedded('prompted');
  assert.deepEqual([await seqsWithVector('prompted'), model.timesGot('Confidential')], [[2], 0]);
});

test('an edit that is undone before Postgres sees it leaves no vector', async (t) => {
  const release = hold('Busy');
  await say('busy', ['Busy.']);
  await until('the call', () => model.timesGot('Busy.') > 0);
  await say('undone', ['First.']);
  await archived('undone');
  const locker = new pg.Client(postgres.url);
  await locker.connect();
  t.after(() => locker.end());
  await locker.query(`BEGIN; SELECT FROM contexts WHERE id = 'undone' FOR NO KEY UPDATE`);
  await say('undone', ['Its flush waits.']);
  await site.untilRows('SELECT FROM pg_locks WHERE NOT granted');
  await send('/contexts/undone/messages/1', 'PUT', { message: user('Interim.') });
  release();
  await until('the call', () => model.timesGot('Interim.') > 0);
  await send('/contexts/undone/messages/1', 'PUT', { message: user('First.') });
  await locker.query('COMMIT');
  await embedded('undone');
  const hashes = `SELECT hash::float8 FROM message_vectors WHERE (context_id, seq) = ('undone', 1)`;
  assert.deepEqual(await postgres.query(hashes), [{ hash: crc32('First.') }]);
});

test('a refused text holds up no other, and is found by its words', async () => {
  model.reply = ({ input }) => (input.join().includes('xylophone') ? { status: 400 } : undefined);
  await say('refused', ['Before.', 'A xylophone in Tromsø.', 'After.']);
  await embedded('refused');
  assert.deepEqual(await seqsWithVector('refused'), [1, 3]);
  assert.match(await firstByMeaning('refused', 'Tromsø'), /xylophone/);
});

test('an application with its own upstream sends neither texts nor questions', async () => {
  const metadata = { app: 'clinic', user_id: 'u-1' };
  await say('clinic', ['Private rash.', ...SMALL_TALK, 'Private rash?'], {
    ...RECALLING,
    metadata,
  });
  await say('shop', [PUPPY], { metadata: { app: 'shop', user_id: 'u-1' } });
  await send('/contexts/clinic/fork', 'POST', { id: 'copy', metadata: {} });
  for (const id of ['clinic', 'shop', 'copy']) await embedded(id);
  const answers = [
    (await send('/contexts/clinic/context')).recalled,
    await send('/recall?metadata.user_id=u-1&q=Private'),
    await recall('shop', 'Private', { current: 'clinic' }),
  ];
  for (const answer of answers) assert.match(answer.meaning_reason, /own upstream/);
  assert.equal(model.timesGot('Private'), 0);
});

test('nor does its call into a chat without its label, or a fork of that chat', async () => {
  await say('unlabelled', SMALL_TALK, RECALLING);
  const body = { model: 'echo', conversation: 'unlabelled', input: 'Intimate rash?' };
  await send('/apps/clinic/responses', 'POST', body);
  await send('/contexts/unlabelled/fork', 'POST', { id: 'branch' });
  for (const id of ['unlabelled', 'branch']) {
    await embedded(id);
    assert.match((await recall(id, 'Intimate')).meaning_reason ?? id, /own upstream/);
  }
  assert.equal(model.timesGot('Intimate'), 0);
});

test("a recall is answered when the caller's own chat is gone", async () => {
  for (const id of ['kept', 'gone']) await say(id, [PUPPY]);
  for (const path of ['/contexts/gone', '/contexts/gone?purge=true']) {
    await send(path, 'DELETE');
    assert.equal((await recall('kept', 'Rex', { current: 'gone' })).passages.length, 1);
  }
});

test('an erasure reads no whole table of vectors, even with plans for small ones', async (t) => {
  await say('planned', SMALL_TALK);
  await embedded('planned');
  await postgres.query('VACUUM FULL ANALYZE fastpaca_unembedded');
  const client = new pg.Client(postgres.url);
  await client.connect();
  t.after(() => client.end());
  const scans = `SELECT sum(seq_scan)::int AS count FROM pg_stat_xact_user_tables
    WHERE relname IN ('message_vectors', 'fastpaca_unembedded')`;
  for (const kind of ['messages', 'context'] as const) {
    const erasure = { kind, context: 'planned', from: 1, upto: 60, incarnation: Date.now() };
    await client.query('BEGIN');
    await eraseAll(client, [erasure], renderMessage);
    assert.deepEqual((await client.query(scans)).rows, [{ count: 0 }], kind);
    await client.query('ROLLBACK');
  }
});

test('a listing that meets a locked message gives up its own locks', async (t) => {
  await say('locked', ['One.', 'Two.']);
  await embedded('locked');
  const eraser = new pg.Client(postgres.url);
  await eraser.connect();
  t.after(() => eraser.end());
  const lock = (seq: number) =>
    eraser.query(`SELECT FROM messages WHERE (context_id, seq) = ('locked', ${seq}) FOR UPDATE`);
  await eraser.query('BEGIN');
  await lock(2);
  await postgres.query('DELETE FROM fastpaca_embedding');
  await site.untilRows('TABLE fastpaca_embedding');
  // Postgres looks for a deadlock once, after a second. From then on, the eraser would lose.
  await eraser.query('SELECT pg_sleep(1.2)');
  await lock(1);
  await eraser.query('COMMIT');
  await embedded('locked');
});

test("the calls are in their application's bill", async () => {
  await say('billed', ['One.', 'Two.'], { metadata: { app: 'billed' } });
  await embedded('billed');
  await firstByMeaning('billed', 'Three?');
  const bill = () => send('/costs?metadata.app=billed');
  const isBilled = async () => (await bill()).without_context?.input_tokens >= 30;
  await until('the bill', isBilled, undefined, async () => JSON.stringify(await bill()));
  assert.ok((await bill()).without_context.usd > 0);
});

test('recall answers by words while Postgres hangs', async (t) => {
  await say('frozen', [PUPPY]);
  await embedded('frozen');
  postgres.freeze();
  t.after(() => postgres.wake());
  const answer = await recall('frozen', 'Rex');
  assert.equal(answer.meaning, false);
  assert.equal(answer.passages.length, 1);
});
