import { after } from 'node:test';
import { PostgresServer } from '../postgres/postgres.ts';
import { startCluster, until } from '../processes.ts';

/**
 * A cluster that archives to its own Postgres, until the file ends. Call it at the top level.
 * `bin`: the programs of another Postgres.
 */
export async function startArchivedCluster(
  count: number,
  env: Record<string, string>,
  bin?: string,
) {
  const postgres = await PostgresServer.start({ bin });
  const cluster = await startCluster(count, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    FASTPACA_ARCHIVE_GRACE_MS: '200',
    ...env,
  }).catch((error: unknown) => postgres.remove().then(() => Promise.reject(error)));
  after(() => postgres.remove());
  // A node is ready before it has created the tables.
  const tables = "SELECT WHERE to_regclass('current_messages') IS NOT NULL";
  await until('the tables of the archive', async () => (await postgres.query(tables)).length > 0);
  return { cluster, postgres };
}
