/** The manual's procedures on an archive with vectors, whose role is no superuser. Each test builds on the one before. */
import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { blocksOf, run } from '../../docs/procedures.ts';
import { ABOUT_DOG, PUPPY, startPostgres, startSite } from '../../models/meaning/site.ts';
import { pgvectorBin, startEmbeddings } from '../../support/model/embeddings.ts';
import { filesWith } from '../../support/postgres/postgres-files.ts';
import { queryOnce } from '../../support/postgres/postgres.ts';
import { until } from '../../support/processes.ts';
import { ROOT } from '../../support/programs.ts';

const model = await startEmbeddings();
after(() => model.close());
const postgres = await startPostgres();
await postgres.query('CREATE ROLE fastpaca LOGIN; CREATE ROLE successor LOGIN');

function urlOf(role: string, database = 'production'): string {
  return `postgres://${role}@127.0.0.1:${postgres.port}/${database}`;
}

async function createDatabase(role: string, name: string): Promise<string> {
  await postgres.query(`CREATE DATABASE ${name} OWNER ${role}`);
  await queryOnce(urlOf('postgres', name), 'CREATE EXTENSION vector');
  return urlOf(role, name);
}

/** With the programs of the server's version, in the folder of the SQL files. */
function follow(block: string | undefined, env: Record<string, string>): Promise<string> {
  const setup = `PATH='${pgvectorBin()}':$PATH; cd '${join(ROOT, 'deploy/postgres')}'`;
  return run(`${setup}\n${block}`, env);
}

const withoutComments = (block?: string) => block?.replace('pg_restore', '$& --no-comments');
const scrub = (role: string) =>
  follow(blocksOf('Postgres', 'retention')[0], { DATABASE_URL: urlOf(role) });
const vectorsIn = (url: string) => queryOnce(url, 'TABLE message_vectors ORDER BY context_id, seq');

const ADMIN_URL = urlOf('postgres');
let url = await createDatabase('fastpaca', 'production');
const query: typeof postgres.query = (text, values) => queryOnce(url, text, values);
await follow(blocksOf('A role for analysts', 'analytics')[0], { ADMIN_URL });
const site = await startSite(1, { url, query }, { FASTPACA_EMBEDDING_URL: model.url });
const node = site.cluster.node(0);
await site.say('pets', [PUPPY, 'It rains.']);
await site.embedded('pets');

test("analysts only read vectors, and a tenant's role cannot", async () => {
  assert.equal((await vectorsIn(urlOf('analyst'))).length, 2);
  await follow(blocksOf('A schema for one tenant', 'archive')[0], { DATABASE_URL: ADMIN_URL });
  const tenant = urlOf('acme_analyst');
  assert.deepEqual(await queryOnce(tenant, 'TABLE transcripts'), []);
  for (const table of ['message_vectors', 'fastpaca_unembedded', 'fastpaca_embedding']) {
    await assert.rejects(queryOnce(urlOf('analyst'), `DELETE FROM ${table}`), /permission denied/);
    await assert.rejects(queryOnce(tenant, `TABLE ${table}`), /does not exist|permission denied/);
  }
  await assert.rejects(queryOnce(tenant, 'TABLE public.message_vectors'), /permission denied/);
  await queryOnce(ADMIN_URL, 'DROP SCHEMA acme CASCADE');
});

test('the scrub leaves no erased vector in a file', async () => {
  await site.say('secret', ['A secret of mine.', 'And a second one.']);
  await site.embedded('secret');
  const [row] = await query(
    `SELECT embedding::real[] FROM message_vectors WHERE context_id = 'secret'`,
  );
  const bytes = Buffer.from(Float32Array.from(row?.['embedding']).buffer);
  await queryOnce(ADMIN_URL, 'ANALYZE; CHECKPOINT');
  await site.send('/contexts/secret?purge=true', 'DELETE');
  await until('the purge', async () => (await vectorsIn(url)).length === 2);
  assert.match((await filesWith(postgres, bytes)).join(), /base\//);
  assert.equal(await scrub('postgres'), '');
  assert.deepEqual(await filesWith(postgres, bytes), []);
});

test('the scrub needs the owner of the vectors', async () => {
  await queryOnce(ADMIN_URL, 'ALTER TABLE message_vectors OWNER TO postgres');
  await queryOnce(ADMIN_URL, 'GRANT SELECT, INSERT, DELETE ON message_vectors TO fastpaca');
  const outcome = await scrub('fastpaca').catch(String);
  await queryOnce(ADMIN_URL, 'ALTER TABLE message_vectors OWNER TO fastpaca');
  assert.match(outcome, /does not own the archive/);
  assert.match(await scrub('fastpaca'), /^WARNING: the WAL keeps.*\n$/);
});

test('a dump has the vectors, and triggers that still go with their tables', async () => {
  const [dump, load] = blocksOf('Backups without the archive', 'backup');
  const DUMP = join(site.cluster.dir, 'archive.dump');
  await follow(dump, { DUMP, DATABASE_URL: url });
  await follow(load, { DUMP, NEW_URL: postgres.url });
  const NEW_URL = await createDatabase('fastpaca', 'loaded');
  await assert.rejects(follow(load, { DUMP, NEW_URL }), /must be owner of extension vector/);
  await follow(withoutComments(load), { DUMP, NEW_URL });
  const triggers = `SELECT FROM pg_trigger WHERE tgname ~ 'outdate_vectors|list_un(embedded|deleted)'`;
  for (const copy of [postgres.url, NEW_URL]) {
    assert.deepEqual(await vectorsIn(copy), await vectorsIn(url));
    assert.equal((await queryOnce(copy, triggers)).length, 3);
    await queryOnce(copy, 'DROP TABLE message_vectors CASCADE');
    assert.deepEqual(await queryOnce(copy, triggers), []);
  }
});

test('a moved archive keeps its vectors, gets new ones, and erases them', async () => {
  const NEW_URL = await createDatabase('successor', 'moved');
  await follow(withoutComments(blocksOf('Move the archive')[0]), { OLD_URL: url, NEW_URL });
  await site.say('pets', ['Meanwhile.']);
  node.env['DATABASE_URL'] = url = NEW_URL;
  await node.restart('SIGTERM');
  await site.send('/contexts/pets/messages/2?erase=true', 'DELETE');
  await site.embedded('pets');
  assert.deepEqual(await site.seqsWithVector('pets'), [1, 3]);
  assert.match(await site.firstByMeaning('pets', ABOUT_DOG), /Rex/);
  assert.equal(model.timesGot(PUPPY), 1);
});

test('a staging copy has the vectors of its snapshot, and no newer ones', async () => {
  const [copy, adopt] = blocksOf('Make a staging copy');
  const vectors = await vectorsIn(url);
  const staging = await site.cluster.add(node.name, join(site.cluster.dir, 'staging'));
  await node.kill('SIGTERM');
  cpSync(node.dir, staging.dir, { recursive: true });
  await node.startReady();
  await site.say('pets', ['Newer.']);
  await site.embedded('pets');
  const STAGING_URL = await createDatabase('successor', 'staging');
  await follow(withoutComments(copy), { SNAPSHOT: staging.dir, PRODUCTION_URL: url, STAGING_URL });
  await staging.startReady({ DATABASE_URL: STAGING_URL });
  await follow(adopt, { FASTPACA_URL: staging.url });
  await until('the vectors', async () => (await vectorsIn(STAGING_URL)).length >= vectors.length);
  assert.deepEqual(await vectorsIn(STAGING_URL), vectors);
});
