/** An archive in its own schema, whose role becomes a plain one. Each test builds on the one before. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { attempt, blocksOf, run, spanOf } from '../../docs/procedures.ts';
import {
  ABOUT_DOG,
  documentedDrop,
  PUPPY,
  startPostgres,
  startSite,
} from '../../models/meaning/site.ts';
import { pgvectorBin, startEmbeddings } from '../../support/model/embeddings.ts';
import { queryOnce } from '../../support/postgres/postgres.ts';
import { until } from '../../support/processes.ts';

const model = await startEmbeddings();
after(() => model.close());
const postgres = await startPostgres();

function urlOf(role: string, database: string): string {
  return `postgres://${role}@127.0.0.1:${postgres.port}/${database}`;
}

async function createDatabase(name: string, options = ''): Promise<string> {
  await postgres.query(`CREATE ROLE ${name} LOGIN ${options}`);
  await postgres.query(`CREATE DATABASE ${name} OWNER ${name}`);
  return urlOf(name, name);
}

let database = 'fastpaca';
const url = await createDatabase(database, 'SUPERUSER');
const query: typeof postgres.query = (text, values) =>
  queryOnce(urlOf(database, database), text, values);
const asSuperuser = (text: string) => queryOnce(urlOf('postgres', database), text);
await asSuperuser(spanOf('CREATE SCHEMA archive', 'archive'));
const site = await startSite(1, { url, query }, { FASTPACA_EMBEDDING_URL: model.url });
const node = site.cluster.node(0);
await site.say('pets', [PUPPY, 'It rains.']);
await site.embedded('pets');
await asSuperuser('ALTER ROLE fastpaca NOSUPERUSER');

async function doctor(): Promise<string> {
  return (await attempt('fastpaca doctor', { FASTPACA_URL: node.url })).output;
}

async function assertRecallsByMeaning(): Promise<void> {
  assert.match(await site.firstByMeaning('pets', ABOUT_DOG), /Rex/);
}

async function moveTo(name: string, block: string | undefined): Promise<void> {
  const NEW_URL = urlOf(name, name);
  await run(`PATH='${pgvectorBin()}':$PATH\n${block}`, {
    OLD_URL: urlOf(database, database),
    NEW_URL,
  });
  database = name;
  node.env['DATABASE_URL'] = NEW_URL;
  await node.restart('SIGTERM');
}

test("a node creates pgvector in `public`, not in the archive's schema", async () => {
  const schemas = `SELECT extnamespace::regnamespace::text FROM pg_extension WHERE extname = 'vector'`;
  assert.deepEqual(await query(schemas), [{ extnamespace: 'public' }]);
});

test("doctor names the grant for pgvector's schema, before any recall", async () => {
  await asSuperuser('CREATE SCHEMA "Extensions"; ALTER EXTENSION vector SET SCHEMA "Extensions"');
  await site.untilJobFails(/USAGE/);
  const [grant] = /GRANT USAGE ON SCHEMA \S+ TO \w+/.exec(await doctor()) ?? assert.fail();
  await asSuperuser(grant);
  await assertRecallsByMeaning();
});

test('doctor reports any comparison that Postgres refuses', async () => {
  const distance =
    'FUNCTION "Extensions".cosine_distance("Extensions".vector, "Extensions".vector)';
  await asSuperuser(`REVOKE EXECUTE ON ${distance} FROM PUBLIC, fastpaca`);
  await until('a refused comparison', async () => {
    await site.recall('pets', ABOUT_DOG);
    return (await doctor()).includes('permission denied for function cosine_distance');
  });
  await asSuperuser(`GRANT EXECUTE ON ${distance} TO PUBLIC`);
  await assertRecallsByMeaning();
  assert.match(await doctor(), /Recall by meaning is on/);
});

test('an archive with pgvector in its own schema, as 0.4.0 made it, works and moves', async () => {
  await asSuperuser('ALTER EXTENSION vector SET SCHEMA archive');
  await node.restart('SIGTERM');
  await assertRecallsByMeaning();

  await createDatabase('successor');
  await asSuperuser(spanOf('ALTER EXTENSION'));
  await queryOnce(urlOf('postgres', 'successor'), spanOf('CREATE EXTENSION'));
  const [copy] = blocksOf('Move the archive');
  await moveTo('successor', copy?.replace('pg_restore', `$& ${spanOf('--no-comments')}`));
  await assertRecallsByMeaning();
  assert.equal(model.timesGot(PUPPY), 1);
});

test('an archive whose meaning was turned off moves to a database without pgvector', async () => {
  node.env['FASTPACA_EMBEDDING_MODEL'] = '';
  await node.restart('SIGTERM');
  await query(documentedDrop());
  await asSuperuser(spanOf('DROP EXTENSION', 'recall'));
  await createDatabase('third');
  await moveTo('third', blocksOf('Move the archive')[0]);
  await site.say('pets', ['Still archived.']);
  await site.archived('pets');
});
