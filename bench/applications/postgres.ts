/** Hand-written application on Postgres: one prepared statement for each step of a turn. */
import pg from 'pg';
import { tokenCounters } from './tokens.ts';
import type { Application, Connection } from './types.ts';
import { batches, BUDGET_TOKENS, Workload, type ChatMessage } from './workload.ts';

/** `start` counts the tokens before a message, so one index scan orders and cuts the window. */
const SCHEMA = `
  CREATE TABLE conversations (
    id text PRIMARY KEY, tokens bigint NOT NULL DEFAULT 0,
    updated_at timestamptz NOT NULL DEFAULT now()) WITH (fillfactor = 50);
  CREATE TABLE messages (
    conversation_id text NOT NULL, start bigint NOT NULL, role text NOT NULL, message json NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (conversation_id, start))`;
const APPEND = `
  WITH added AS (
    SELECT m, r, t, sum(t) OVER (ORDER BY n) AS sum
    FROM unnest($2::text[], $3::text[], $4::int[]) WITH ORDINALITY AS u (m, r, t, n)
  ), c AS (
    INSERT INTO conversations AS stored (id, tokens) SELECT $1, max(sum) FROM added
    ON CONFLICT (id) DO UPDATE SET tokens = stored.tokens + excluded.tokens, updated_at = now()
    RETURNING tokens
  )
  INSERT INTO messages
  SELECT $1, c.tokens - (SELECT max(sum) FROM added) + sum - t, r, m::json FROM added, c`;
const READ = `
  SELECT role, message::text FROM messages WHERE conversation_id = $1
  AND start >= (SELECT tokens FROM conversations WHERE id = $1) - ${BUDGET_TOKENS} ORDER BY start`;

export async function open({ urls, workers, messageBytes }: Connection): Promise<Application> {
  // Connections keep their prepared statements while other subjects are measured.
  const pool = new pg.Pool({ connectionString: urls[0], max: workers, idleTimeoutMillis: 0 });
  await pool.query(SCHEMA);
  const workload = new Workload(messageBytes);
  const { count, cached } = tokenCounters();
  const append = (id: string, messages: ChatMessage[], tokens = count): Promise<unknown> => {
    const texts = messages.map((message) => JSON.stringify(message));
    const values = [id, texts, messages.map(({ role }) => role), messages.map(tokens)];
    return pool.query({ name: 'append', text: APPEND, values });
  };
  return {
    async fill(id, length) {
      for (const batch of batches(workload.history(length))) await append(id, batch, cached);
    },
    afterFill: () => pool.query('VACUUM ANALYZE'),
    async perform(id) {
      const read = { name: 'read', text: READ, values: [id] };
      const { rows } = await pool.query<{ role: string; message: string }>(read);
      // Drops results whose call did not fit.
      while (rows[0]?.role === 'tool') rows.shift();
      const messages = rows.map(({ message }): unknown => JSON.parse(message));
      await append(id, [workload.question()]);
      await append(id, workload.answer());
      return messages.length;
    },
  };
}
