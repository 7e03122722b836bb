/**
 * The fault `deleted-rows`: somebody deletes rows of Postgres that the nodes still have. The nodes
 * count rows before a trim or a cooling, and must then write the missing ones again.
 *
 * No count comes within the grace. So the fault deletes only younger rows, and locks their table
 * before it reads the clock: however late it commits, every count of those rows waits for that.
 */
import type { Dice } from '../providers/simulation/dice.ts';
import { call } from '../support/processes.ts';
import { GRACE_MS, type Site } from './site.ts';

/** The rest of the grace allows for the difference between the clocks of cluster and Postgres. */
const YOUNG_SINCE = `clock_timestamp() - interval '${GRACE_MS - 1000} ms'`;
const ROUNDS = 6;
const PAUSE_MS = 500;
const SOME = 4;

/** A message is flushed after its time. */
const DELETE_MESSAGES = `DELETE FROM messages WHERE (context_id, seq) IN (
  SELECT context_id, seq FROM messages WHERE inserted_at > ${YOUNG_SINCE} ORDER BY random() LIMIT ${SOME})
  RETURNING context_id AS id, seq::float8`;
/** The number of an image is the time when it was begun. */
const DELETE_IMAGE = `DELETE FROM fastpaca_images WHERE (context_id, image) IN (
  SELECT context_id, image FROM fastpaca_images
  WHERE cluster_id IS NOT NULL AND manifest IS NOT NULL AND to_timestamp(image / 1000.0) > ${YOUNG_SINCE}
  ORDER BY random() LIMIT 1)
  RETURNING context_id AS id, image::float8`;

const ABSENT = `SELECT n::text AS text FROM contexts c, unnest($2::int8[]) AS n
  WHERE c.id = $1 AND c.status <> 'purged' AND n <= c.last_seq
    AND NOT EXISTS (SELECT FROM messages WHERE context_id = c.id AND seq = n)`;
const PRESENT_IMAGE = `SELECT FROM contexts c JOIN fastpaca_images i ON i.context_id = c.id
  WHERE c.id = $1 AND (i.incarnation, i.version) = (c.incarnation, c.version) AND i.manifest IS NOT NULL`;
const UNINDEXED = `SELECT context_id || ' ' || seq AS text FROM messages m
  WHERE replaced_at_version IS NULL AND fastpaca_texts(parts) IS NOT NULL
    AND NOT EXISTS (SELECT FROM message_words WHERE context_id = m.context_id AND seq = m.seq)`;

export async function deleteRows(plan: Site & { readonly dice: Dice }): Promise<void> {
  const { database, dice, journal } = plan;
  const truncates = dice.chance(0.3) || journal.counts.get('words truncated') === 0;
  for (let round = 0; round < ROUNDS; round++) {
    await journal.until('young messages to delete', () => deleteMessages(plan));
    // Few conversations cool at a time.
    await deleteImage(plan);
    await journal.sleep(PAUSE_MS);
  }
  await journal.until('a young image to delete', () => deleteImage(plan));
  if (!truncates) return;
  await journal.until('the words to be truncated', () =>
    database.withLock('message_words', (client) => client.query('TRUNCATE message_words')),
  );
  journal.note('TRUNCATED message_words');
  journal.count('words truncated');
}

async function deleteMessages({ database, journal }: Site): Promise<boolean> {
  let count = 0;
  await database.withLock('messages', async (client) => {
    const { rows } = await client.query<{ id: string; seq: number }>(DELETE_MESSAGES);
    // Before the commit, so that no check misses a row without this record.
    for (const { id, seq } of rows) database.deleted.set(id, [...database.deletedIn(id), seq]);
    if (rows.length > 0) journal.note(`DELETED ${JSON.stringify(rows)}`);
    count = rows.length;
  });
  journal.count('message deleted', count);
  return count > 0;
}

async function deleteImage({ database, journal }: Site): Promise<boolean> {
  let count = 0;
  await database.withLock('fastpaca_images', async (client) => {
    const { rows } = await client.query(DELETE_IMAGE);
    if (rows.length > 0) journal.note(`DELETED ${JSON.stringify(rows)}`);
    count = rows.length;
  });
  journal.count('image deleted', count);
  return count > 0;
}

/**
 * The deleted messages of a context that Postgres may still lack, provided that the nodes can read
 * its log. Null while it lacks some that must return: the context has an image, so it will cool.
 */
export async function excusedRows({ database, query }: Site, id: string): Promise<number[] | null> {
  if (!database.deleted.has(id)) return [];
  const absent = await query(ABSENT, id, database.deletedIn(id));
  if (absent === null) return null;
  const isDue = absent.length > 0 && (await query(PRESENT_IMAGE, id))?.length !== 0;
  return isDue ? null : absent.map(({ text }) => Number(text));
}

/** For the end of a round. It also covers the conversations that have no model. */
export async function checkDeletedRows(site: Site): Promise<void> {
  const { cluster, database, journal, query } = site;
  for (const [id, seqs] of database.deleted) {
    const [, tenant, plainId = id] = id.split('\u001f');
    const log = `${cluster.node(0).url}/v1/contexts/${encodeURIComponent(plainId)}/messages?limit=1000`;
    const headers = tenant === undefined ? {} : { 'fastpaca-tenant': tenant };
    await journal.until(`the deleted messages ${seqs} of ${JSON.stringify(id)}`, async () => {
      const { status } = await call(log, 'GET', undefined, headers);
      return status < 500 && (await excusedRows(site, id)) !== null;
    });
    journal.count('deleted rows are made up for');
  }
  if (journal.counts.get('words truncated') === 0) return;
  let unindexed: unknown[] | null = null;
  const isIndexed = async () => (unindexed = await query(UNINDEXED))?.length === 0;
  await journal.until('the words of all messages', isIndexed, () =>
    JSON.stringify(unindexed?.slice(0, 10)),
  );
}
