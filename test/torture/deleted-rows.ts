/**
 * The fault `deleted-rows`: somebody deletes rows of Postgres that the nodes still have. The nodes
 * count rows before a trim or a cooling, and must then write the missing ones again.
 *
 * No count comes within the grace after a row's commit. So the fault deletes only rows that were
 * absent less than the grace ago. It locks their table before it reads the clock: however late it
 * commits, every count of those rows waits for that.
 */
import type { Dice } from '../providers/simulation/dice.ts';
import { call } from '../support/processes.ts';
import type { Event } from './journal.ts';
import { GRACE_MS, type Site } from './site.ts';

/** The rest of the grace allows for the difference between the clocks of cluster and Postgres. */
const YOUNG_MS = GRACE_MS - 700;
/** For how long new rows gather before a deletion. */
const GATHER_MS = 1000;
const ROUNDS = 4;

/** In each context, later rows have higher numbers. */
interface Target {
  readonly table: 'messages' | 'fastpaca_images';
  readonly number: string;
  readonly isWhole: string;
  readonly rowsMax: number;
  readonly event: Event;
}

const MESSAGES: Target = {
  table: 'messages',
  number: 'seq',
  isWhole: 'true',
  rowsMax: 4,
  event: 'message deleted',
};
const IMAGES: Target = {
  table: 'fastpaca_images',
  number: 'image',
  isWhole: 'manifest IS NOT NULL',
  rowsMax: 1,
  event: 'image deleted',
};

const newestOf = ({ table, number, isWhole }: Target): string => `
SELECT json_build_object('at', statement_timestamp(), 'newest', coalesce(json_object_agg(context_id, n), '{}'))::text AS text
FROM (SELECT context_id, max(${number}) AS n FROM ${table} WHERE ${isWhole} GROUP BY context_id) AS newest`;

/** $1: the result of `newestOf`. $2: earlier deletions, whose rows may be written again and counted at once. */
const deletionOf = ({ table, number, isWhole, rowsMax }: Target): string => `
DELETE FROM ${table} WHERE (context_id, ${number}) IN (
  SELECT context_id, ${number} FROM ${table}
  WHERE clock_timestamp() < ($1::jsonb->>'at')::timestamptz + interval '${YOUNG_MS} ms'
    AND ${isWhole} AND ${number} > coalesce(($1::jsonb->'newest'->>context_id)::int8, 0)
    AND NOT coalesce($2::jsonb->context_id @> to_jsonb(${number}), false)
  ORDER BY random() LIMIT ${rowsMax})
RETURNING context_id AS id, ${number}::float8 AS number`;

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
  const counts = { messages: 0, images: 0, rounds: 0 };
  await journal.until('young messages and images to delete', async () => {
    const [messages, images] = await Promise.all([
      deleteYoung(plan, MESSAGES),
      deleteYoung(plan, IMAGES),
    ]);
    counts.messages += messages;
    counts.images += images;
    return ++counts.rounds >= ROUNDS && counts.messages > 0 && counts.images > 0;
  });
  if (!truncates) return;
  await journal.until('the words to be truncated', () =>
    database.withLock('message_words', (client) => client.query('TRUNCATE message_words')),
  );
  journal.note('TRUNCATED message_words');
  journal.count('words truncated');
}

/** Returns the number of deleted rows. */
async function deleteYoung({ database, journal, query }: Site, target: Target): Promise<number> {
  const before = (await query(newestOf(target)))?.[0]?.text;
  if (before === undefined) return 0;
  await journal.sleep(GATHER_MS);
  const deleted = database.deleted[target.table];
  let count = 0;
  await database.withLock(target.table, async (client) => {
    const values = [before, JSON.stringify(Object.fromEntries(deleted))];
    const { rows } = await client.query<{ id: string; number: number }>(deletionOf(target), values);
    // Before the commit, so that no check misses a row without this record.
    for (const { id, number } of rows) deleted.set(id, [...(deleted.get(id) ?? []), number]);
    if (rows.length > 0) journal.note(`DELETED from ${target.table} ${JSON.stringify(rows)}`);
    count = rows.length;
  });
  journal.count(target.event, count);
  return count;
}

/**
 * The deleted messages of a context that Postgres may still lack, provided that the nodes can read
 * its log. Null while it lacks some that must return: the context has an image, so it will cool.
 */
export async function excusedRows({ database, query }: Site, id: string): Promise<number[] | null> {
  if (!database.deleted.messages.has(id)) return [];
  const absent = await query(ABSENT, id, database.deletedIn(id));
  if (absent === null) return null;
  const isDue = absent.length > 0 && (await query(PRESENT_IMAGE, id))?.length !== 0;
  return isDue ? null : absent.map(({ text }) => Number(text));
}

/** For the end of a round. It also covers the conversations that have no model. */
export async function checkDeletedRows(site: Site): Promise<void> {
  const { cluster, database, journal, query } = site;
  for (const [id, seqs] of database.deleted.messages) {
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
