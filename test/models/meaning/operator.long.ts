/** An operator turns recall by meaning on, changes its model, and turns it off. Each test builds on the one before. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import pg from 'pg';
import { startEmbeddings } from '../../support/model/embeddings.ts';
import { queryOnce } from '../../support/postgres/postgres.ts';
import { until } from '../../support/processes.ts';
import { ABOUT_DOG, documentedDrop, PUPPY, SMALL_TALK, startPostgres, startSite } from './site.ts';

const OFF = { FASTPACA_EMBEDDING_MODEL: '' };
const model = await startEmbeddings();
after(() => model.close());
const postgres = await startPostgres();
// As on a hosted Postgres: no superuser, and extensions in a schema outside the search_path.
await postgres.query(`CREATE ROLE store LOGIN; CREATE SCHEMA AUTHORIZATION store;
  CREATE SCHEMA "Extensions"; GRANT USAGE ON SCHEMA "Extensions" TO store`);
const url = postgres.url.replace('//postgres@', '//store@');
const query: typeof postgres.query = (text, values) => queryOnce(url, text, values);
const site = await startSite(
  1,
  { url, query },
  { ...OFF, FASTPACA_EMBEDDING_URL: model.url, FASTPACA_COLD_AFTER_MS: '1000' },
);
const { send, say, embedded, recall, seqsWithVector, firstByMeaning } = site;

function restartWith(name: string): Promise<void> {
  return site.cluster.node(0).restart('SIGTERM', { FASTPACA_EMBEDDING_MODEL: name });
}

async function untilAllAre(condition: string): Promise<void> {
  await site.untilRows(`SELECT FROM message_vectors HAVING bool_and(${condition})`);
  await embedded('old');
  assert.match(await firstByMeaning('old', ABOUT_DOG), /Rex/);
}

/** Leaves the node without a model, as an operator does before a drop. */
async function createTablesAgain(): Promise<void> {
  await restartWith('second');
  await untilAllAre('true');
  await restartWith('');
}

/** Runs the manual's SQL while another transaction locks the table `first`, and then `others`. */
async function dropTablesBeside(first: string, others: string): Promise<void> {
  const writer = new pg.Client(url);
  await writer.connect();
  try {
    await writer.query(`BEGIN; LOCK ${first} IN ROW EXCLUSIVE MODE`);
    const goOn = async (): Promise<void> => {
      await site.untilRows(
        `SELECT FROM pg_locks WHERE relation = '${first}'::regclass AND NOT granted`,
      );
      await writer.query(`LOCK ${others} IN ROW EXCLUSIVE MODE; COMMIT`);
    };
    // Without its timeouts, only a deadlock fails the drop, however slow the machine is.
    const patientDrop = documentedDrop().replaceAll(/SET LOCAL lock_timeout.*?;/g, '');
    await Promise.all([query(patientDrop), goOn()]);
  } finally {
    await writer.end();
  }
  assert.deepEqual(await query(`SELECT FROM pg_class WHERE relname = 'message_vectors'`), []);
}

test('without the setting, nothing is sent or created', async () => {
  await say('old', [PUPPY, ...SMALL_TALK], { metadata: { app: 'shop' } });
  await say('deleted', ['In the bin.']);
  await send('/contexts/deleted', 'DELETE');
  await site.archived('deleted');
  await site.untilRows(`SELECT FROM fastpaca_images WHERE context_id = 'old'`);
  const answer = await recall('old', ABOUT_DOG);
  assert.deepEqual(Object.keys(answer), ['passages', 'used_tokens', 'searched']);
  assert.deepEqual(answer.passages, []);
  assert.deepEqual(await query(`SELECT FROM pg_class WHERE relname = 'message_vectors'`), []);
  assert.deepEqual(model.calls, []);
});

test('the job names a missing pgvector and a refused key, and recall goes by words', async () => {
  model.reply = () => ({ status: 401 });
  await restartWith('first');
  await site.untilJobFails(/CREATE EXTENSION vector/);
  assert.match((await recall('old', 'Rex')).meaning_reason, /pgvector/);
  await postgres.query('CREATE EXTENSION vector SCHEMA "Extensions"');
  await site.untilJobFails(/401: check FASTPACA_EMBEDDING_KEY/);
  assert.match(JSON.stringify(await recall('old', 'Rex')), /puppy.*"meaning":false/);
});

test('earlier messages get their vectors, and those of a deleted context after its undelete', async () => {
  model.reply = () => undefined;
  await untilAllAre(`model = 'first'`);
  assert.equal(model.timesGot('In the bin.'), 0);
  await send('/contexts/deleted/undelete', 'POST');
  await embedded('deleted');
  assert.deepEqual(await seqsWithVector('deleted'), [1]);
});

test("earlier messages are announced and billed, but not in their application's bill", async () => {
  const tokens = async (filter: string) =>
    (await send(`/costs${filter}`)).without_context.input_tokens;
  // The stand-in counts 10 tokens for each text. The application pays only for its questions.
  await until(
    'the bill',
    async () => (await tokens('')) - (await tokens('?metadata.app=shop')) >= 610,
  );
  assert.ok((await tokens('?metadata.app=shop')) <= 10 * model.timesGot(ABOUT_DOG));
  assert.match(await site.cluster.node(0).logTail(), /embedding_backlog.*"messages":62/);
});

test('the vectors of two models are never compared', async () => {
  const gate = Promise.withResolvers<undefined>();
  model.reply = ({ input }) => (input.length > 1 ? gate.promise : undefined);
  await restartWith('second');
  await site.untilRows('TABLE fastpaca_unembedded');
  const { meaning, passages } = await recall('old', ABOUT_DOG);
  assert.deepEqual({ meaning, passages }, { meaning: false, passages: [] });
  gate.resolve(undefined);
  await untilAllAre(`model = 'second'`);

  model.dimensions = 3072;
  assert.equal((await recall('old', ABOUT_DOG)).meaning, false);
  await untilAllAre('dimensions = 3072');
});

test('vectors return after a TRUNCATE, and after their table is dropped', async () => {
  await assert.rejects(query('DROP TABLE message_vectors'), /other objects depend on it/);
  for (const statement of ['TRUNCATE message_vectors', 'DROP TABLE message_vectors CASCADE']) {
    await query(statement);
    await untilAllAre('true');
  }
});

test('the tables are made again after a drop that stopped halfway', async () => {
  await query('DROP FUNCTION fastpaca_list_undeleted CASCADE');
  await site.untilRows(`SELECT FROM pg_trigger WHERE tgname = 'list_undeleted'`);
  await untilAllAre('true');
});

test('without the setting, vectors still go with their messages', async () => {
  await embedded('deleted');
  await restartWith('');
  await send('/contexts/deleted/messages/1?erase=true', 'DELETE');
  await site.archived('deleted');
  assert.deepEqual(await seqsWithVector('deleted'), []);
});

for (const table of ['contexts', 'messages']) {
  test(`the drop gives up behind a dump of ${table}, so that flushes go on`, async (t) => {
    const dump = new pg.Client(url);
    await dump.connect();
    t.after(() => dump.end());
    await dump.query(`BEGIN; LOCK ${table} IN ACCESS SHARE MODE`);
    await assert.rejects(
      query(`SET statement_timeout = '30s'; ${documentedDrop()}`),
      /lock timeout/,
    );
    await say(`beside-${table}`, ['Still archived.']);
    await site.archived(`beside-${table}`);
  });
}

test('the tables can be dropped beside a flush', async () => {
  await createTablesAgain();
  await dropTablesBeside('contexts', 'messages, fastpaca_unembedded');
  await say('later', ['Still archived.']);
  await site.archived('later');
});

test('the tables can be dropped beside an erasure, and the drop can be repeated', async () => {
  await createTablesAgain();
  await dropTablesBeside('messages', 'contexts, message_vectors');
  await dropTablesBeside('messages', 'contexts');
});
