/** Nodes with an embedding model and a Postgres with pgvector, until the file ends. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { documentedCode } from '../../sdk/package.ts';
import { pgvectorBin } from '../../support/model/embeddings.ts';
import { PostgresServer } from '../../support/postgres/postgres.ts';
import { call, startCluster, until } from '../../support/processes.ts';

export const PUPPY = 'We brought home a puppy, Rex.';
export const ABOUT_DOG = 'What is my dog called?';
export const RECALLING = {
  token_budget: 400,
  policy: { strategy: 'last_n', config: { recall_tokens: 150 } },
};
export const SMALL_TALK = Array.from({ length: 60 }, (_, i) => `Note ${i} on the garden shed.`);

export async function startPostgres(): Promise<PostgresServer> {
  const postgres = await PostgresServer.start({ bin: pgvectorBin() });
  after(() => postgres.remove());
  return postgres;
}

export async function startSite(
  nodes: number,
  postgres: Pick<PostgresServer, 'url' | 'query'>,
  env: Record<string, string>,
) {
  const cluster = await startCluster(nodes, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    FASTPACA_ARCHIVE_GRACE_MS: '200',
    FASTPACA_EMBEDDING_MODEL: 'text-embedding-3-small',
    ...env,
  });
  let calls = 0;

  /** Each call goes to the next node, as through a load balancer. */
  async function send(path: string, method = 'GET', body?: object, headers = {}) {
    const { url } = cluster.node(calls++ % nodes);
    const { status, text } = await call(`${url}/v1${path}`, method, body, headers);
    assert.ok(status < 300, text);
    return JSON.parse(text || '{}');
  }

  function say(id: string, texts: readonly string[], create: object = {}) {
    const messages = texts.map((content) => ({ role: 'user', content }));
    return send(`/contexts/${id}/messages`, 'POST', { create, messages });
  }

  async function untilRows(query: string, values: unknown[] = []): Promise<void> {
    const rows = () => postgres.query(query, values).catch(() => []);
    const state = () => cluster.node(0).logTail();
    await until(query, async () => (await rows()).length > 0, undefined, state);
  }

  async function archived(id: string): Promise<void> {
    const { version, message_count: count } = await send(`/contexts/${id}`);
    await untilRows('SELECT FROM contexts WHERE id = $1 AND version >= $2', [id, version]);
    // A flush marks removed messages only after it has committed the version.
    const current = 'FROM messages WHERE context_id = $1 AND replaced_at_version IS NULL';
    await untilRows(`SELECT ${current} HAVING count(*) <= $2`, [id, count]);
  }

  async function embedded(id: string): Promise<void> {
    await archived(id);
    await untilRows(`SELECT FROM fastpaca_embedding
      WHERE context_id IS NULL AND NOT EXISTS (TABLE fastpaca_unembedded)`);
  }

  async function seqsWithVector(id: string): Promise<number[]> {
    const query = 'SELECT DISTINCT seq::int FROM message_vectors WHERE context_id = $1 ORDER BY 1';
    return (await postgres.query(query, [id])).map(({ seq }) => seq);
  }

  function recall(context: string, q: string, rest = {}) {
    return send(`/recall?${new URLSearchParams({ context, q, ...rest })}`);
  }

  /** The first passage. On a busy machine, an attempt can take too long for the meaning. */
  async function firstByMeaning(context: string, q: string): Promise<string> {
    let answer = { meaning: false, passages: [] };
    await until('a recall by meaning', async () => (answer = await recall(context, q)).meaning);
    return JSON.stringify(answer.passages[0] ?? null);
  }

  async function untilJobFails(reason: RegExp): Promise<void> {
    const state = async (): Promise<string> => {
      const { jobs } = await send('/cluster/jobs');
      const isFailing = (job: Record<string, string>) =>
        job['name'] === 'vectors' && job['state'] === 'failing';
      return JSON.stringify(jobs.filter(isFailing));
    };
    await until(String(reason), async () => reason.test(await state()), undefined, state);
  }

  const waits = { untilRows, archived, embedded, untilJobFails };
  return { cluster, send, say, seqsWithVector, recall, firstByMeaning, ...waits };
}

/** The manual's SQL that drops the tables of vectors. */
export function documentedDrop(): string {
  const drop = documentedCode('docs/recall.md', 'sql').find((code) => code.includes('DROP TABLE'));
  return drop ?? assert.fail('docs/recall.md lacks DROP TABLE');
}
