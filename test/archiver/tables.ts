/** The archive's tables in a real Postgres, until the tests of the file have ended. */
import { after } from 'node:test';
import pg from 'pg';
import { prepareArchive } from '../../archiver/migrations.ts';
import type { MemoryBacklog } from '../support/archive/memory-archive.ts';
import { openDatabase } from '../support/postgres/postgres.ts';

export async function openTables(clusterId = 'c', prepare = prepareArchive) {
  const database = await openDatabase();
  const client = new pg.Client(database.url);
  after(() => client.end().then(() => database.close()));
  await client.connect();
  await prepare(client, { migrate: true, clusterId });
  return { database, client };
}

/** All of one context, as a batch holds it. */
export function sliceOf(source: MemoryBacklog, context: string) {
  const { state, messages, compactions } = source.stored(context);
  return { context, state, messages, compactions, removed: [], next: null };
}
