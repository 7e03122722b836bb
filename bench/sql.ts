/** Times the queries of docs/analytics.md on archives of several sizes. Postgres has its default settings. */
import assert from 'node:assert/strict';
import { parseArgs } from 'node:util';
import pg from 'pg';
import { prepareArchive } from '../archiver/migrations.ts';
import { stopSampling } from '../archiver/statistics.ts';
import { QUESTIONS } from '../test/archiver/questions.ts';
import { archiveShop, MESSAGES_EACH } from '../test/archiver/shop.ts';
import { PostgresServer } from '../test/support/postgres.ts';
import { startProgram, wholes } from './program.ts';

const USAGE =
  'npm run bench -- sql [--messages 100000,1000000] [--postgres FOLDER_OF_ITS_PROGRAMS]';
const RUNS = 3;

const { sizes, bin } = startProgram(USAGE, (args) => {
  const { values } = parseArgs({
    args,
    options: {
      messages: { type: 'string', default: '100000,1000000' },
      postgres: { type: 'string' },
    },
  });
  return { sizes: wholes('messages', values.messages, 10_000), bin: values.postgres };
});

async function medianMs(client: pg.Client, sql: string): Promise<number> {
  const times: number[] = [];
  for (let run = 0; run < RUNS; run++) {
    const start = performance.now();
    const { rows } = await client.query(sql);
    times.push(performance.now() - start);
    assert.ok(rows.length > 0, `no rows for ${sql}`);
  }
  return Math.round(times.toSorted((a, b) => a - b)[RUNS >> 1] ?? 0);
}

const results: Record<string, Record<string, number>> = {};
for (const messages of sizes) {
  const server = await PostgresServer.start({ bin });
  const client = new pg.Client(server.url);
  try {
    await client.connect();
    await prepareArchive(client, { migrate: true, clusterId: 'bench' });
    await stopSampling(client, { migrate: true, log: console });
    await archiveShop(client, Math.ceil(messages / MESSAGES_EACH));
    // As autovacuum would, which must not run beside the queries.
    await client.query('VACUUM ANALYZE');
    for (const { question, sql } of QUESTIONS)
      (results[question] ??= {})[`ms at ${messages}`] = await medianMs(client, sql);
  } finally {
    await client.end();
    await server.remove();
  }
}
console.table(results);
