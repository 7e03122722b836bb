/** An archive for recall by meaning, and the time that vectors add to a recall in a large one. */
import { pgvectorBin, startEmbeddings } from '../../test/support/model/embeddings.ts';
import { PostgresServer } from '../../test/support/postgres/postgres.ts';
import { call, ClusterProcesses, until } from '../../test/support/processes.ts';
import { Latencies, timed } from '../load/latencies.ts';
import { printHead, printRow } from '../report/table.ts';
import { recall, store, type Sample } from './locomo.ts';

const EMBEDDED_MS = 600_000;
const OWN_MESSAGES = 2000;
const SESSION_MESSAGES = 50;
const WARMUP_CALLS = 30;
const CALLS = 100;

export async function startVectorArchive(model: string, url: string) {
  const postgres = await PostgresServer.start({ bin: pgvectorBin() });
  const env = {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_EMBEDDING_MODEL: model,
    FASTPACA_EMBEDDING_URL: url,
  };

  /** Waits until all messages of the store at that URL have their vectors. */
  async function embedded(nodeUrl: string): Promise<void> {
    const { contexts } = JSON.parse((await call(`${nodeUrl}/v1/contexts?limit=1000`)).text);
    const seqs = (contexts as { last_seq: number }[]).reduce((sum, one) => sum + one.last_seq, 0);
    const query = `SELECT FROM fastpaca_embedding WHERE context_id IS NULL
      AND (SELECT count(*) FROM messages) = ${seqs} AND NOT EXISTS (TABLE fastpaca_unembedded)`;
    const isDone = async () => (await postgres.query(query).catch(() => [])).length > 0;
    await until('all vectors', isDone, EMBEDDED_MS);
  }
  return { postgres, env, embedded };
}

/** Gives other people copies of the rows, and spreads the person's own vectors evenly among them. */
const addOthers = (copies: number): string => `
SET session_replication_role = replica;
INSERT INTO messages (context_id, seq, version, inserted_at, token_count, role, body, row_head)
SELECT n || context_id, seq, version, inserted_at, token_count, role, body, row_head
FROM generate_series(1, ${copies}) AS n, messages;
CREATE TEMPORARY TABLE own AS TABLE message_vectors;
TRUNCATE message_vectors;
INSERT INTO message_vectors
SELECT seq, inserted_at, hash, dimensions, concat(nullif(generate_series(0, ${copies}), 0), context_id), model, embedding FROM own`;

/** Two nodes take turns. The model is a stand-in that answers at once. */
export async function measureAmong(
  samples: readonly Sample[],
  { among, dimensions }: Record<'among' | 'dimensions', number>,
): Promise<void> {
  const model = Object.assign(await startEmbeddings(), { dimensions });
  const { postgres, env, embedded } = await startVectorArchive('stand-in', model.url);
  const [words, meaning] = await Promise.all([
    ClusterProcesses.start(1),
    ClusterProcesses.start(1, env),
  ]);
  try {
    const subjects = Object.entries({ words, meaning }).map(([name, cluster]) => {
      return { name, url: cluster.node(0).url, times: new Latencies() };
    });
    const turns = samples.flatMap(({ sessions }) => sessions.flat()).slice(0, OWN_MESSAGES);
    const sessions = [...Map.groupBy(turns, (_, i) => Math.floor(i / SESSION_MESSAGES)).values()];
    for (const { url } of subjects) await store(url, 'u-1', sessions);
    await embedded(meaning.node(0).url);
    await meaning.node(0).kill('SIGTERM');
    await postgres.query(addOthers(Math.ceil(among / turns.length) - 1));
    await postgres.query('VACUUM ANALYZE');
    await postgres.query('CHECKPOINT');
    await meaning.node(0).startReady();

    const questions = samples.flatMap((sample) => sample.questions);
    const ask = (url: string, i: number) =>
      recall(url, { q: questions.at(i % questions.length)?.text ?? '', 'metadata.user_id': 'u-1' });
    await until('the vectors', () => ask(meaning.node(0).url, 0).then(Boolean, () => false));
    for (let i = -WARMUP_CALLS; i < CALLS; i++) {
      for (const { url, times } of subjects) {
        const ms = await timed(() => ask(url, i));
        if (i >= 0) times.add(ms);
      }
    }
    printHead('Recall by', 'Median ms', 'p95');
    for (const { name, times } of subjects) {
      printRow(name, times.percentiles()?.p50, times.percentiles()?.p95);
    }
    const size = `SELECT count(*), pg_size_pretty(pg_total_relation_size('message_vectors')) AS size FROM message_vectors`;
    const [row] = await postgres.query(size);
    console.log(`${row?.['count']} vectors take ${row?.['size']}`);
  } finally {
    await Promise.all([words.stop(), meaning.stop()]);
    await postgres.remove();
    model.close();
  }
}
