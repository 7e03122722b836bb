/** Times the queries of docs/analytics.md on archives of several sizes. Postgres has its default settings. */
import assert from 'node:assert/strict';
import pg from 'pg';
import { prepareArchive } from '../../archiver/migrations.ts';
import { stopSampling } from '../../archiver/statistics.ts';
import { QUESTIONS } from '../../test/archiver/questions.ts';
import { archiveShop, MESSAGES_EACH } from '../../test/archiver/shop.ts';
import { PostgresServer } from '../../test/support/postgres/postgres.ts';
import { atLeast, flag, listOf, optional } from '../flags.ts';
import { startProgram } from '../program.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';

const RUNS = 3;

const { messages: sizes, postgres: bin } = startProgram('sql', {
  messages: flag(listOf(atLeast(10_000)), '100000,1000000', 'sizes of the archive'),
  postgres: optional(String, 'folder of the programs of Postgres'),
});

async function medianMs(client: pg.Client, sql: string): Promise<number> {
  const times: number[] = [];
  for (let run = 0; run < RUNS; run++) {
    const start = performance.now();
    const { rows } = await client.query(sql);
    times.push(performance.now() - start);
    assert.ok(rows.length > 0, `no rows for ${sql}`);
  }
  return median(times) ?? NaN;
}

const results: Record<string, number[]> = {};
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
      (results[question] ??= []).push(await medianMs(client, sql));
  } finally {
    await client.end();
    await server.remove();
  }
}
printHead('Question', ...sizes.map((messages) => `ms at ${messages}`));
for (const [question, times] of Object.entries(results)) printRow(question, ...times);
