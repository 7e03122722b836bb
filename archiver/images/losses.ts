/** Notices an archive that has lost what it acknowledged: one that was rolled back, or another one. */
import { idleSince, incarnationOf, type ContextHeader } from '../../src/contexts/records/index.ts';
import { ArchiveSetupError } from '../postgres.ts';
import type { Queryable } from './writer.ts';

const ACCEPTED_MS = `(SELECT coalesce(extract(epoch FROM max(loss_accepted_at)) * 1000, 0) FROM fastpaca_archive)`;

/** The number of an image is the time at which it was begun. */
const LOST_IMAGE = `
SELECT max(n.image)::float8 AS image FROM unnest($1::int[], $2::int8[]) AS n(raft_group, image)
LEFT JOIN fastpaca_newest_images a USING (raft_group) WHERE n.image > greatest(a.image, ${ACCEPTED_MS})`;

const BEHIND = `
SELECT n.id AS context, n.idle_ms <= ${ACCEPTED_MS} AS "isAccepted"
FROM unnest($1::text[], $2::int8[], $3::int8[], $4::int8[]) AS n(id, incarnation, version, idle_ms)
WHERE (SELECT (c.incarnation, c.version) >= (n.incarnation, n.version) FROM contexts c WHERE c.id = n.id) IS NOT TRUE`;

/** `newest`: by group, as the nodes had it before this call. Throws ArchiveSetupError. */
export async function checkNewestImages(
  client: Queryable,
  newest: ReadonlyMap<number, number>,
): Promise<void> {
  if ([...newest.values()].every((image) => image === 0)) return;
  const values = [[...newest.keys()], [...newest.values()]];
  const [lost] = (await client.query<{ image: number | null }>(LOST_IMAGE, values)).rows;
  if (typeof lost?.image === 'number')
    throw lossOf(`conversations that became cold until ${new Date(lost.image).toISOString()}`);
}

/** Leaves out the contexts whose loss an operator has accepted, so they stay hot until their repair. Throws ArchiveSetupError at any other loss. */
export async function archivedAmong<
  T extends { readonly context: string; readonly header: ContextHeader },
>(client: Queryable, contexts: readonly T[]): Promise<T[]> {
  const { rows } = await client.query<{ context: string; isAccepted: boolean }>(BEHIND, [
    contexts.map(({ context }) => context),
    contexts.map(({ header }) => incarnationOf(header)),
    contexts.map(({ header }) => header.version),
    contexts.map(({ header }) => idleSince(header)),
  ]);
  if (rows.some(({ isAccepted }) => !isAccepted)) throw lossOf('messages that it has acknowledged');
  return contexts.filter(({ context }) => rows.every((row) => row.context !== context));
}

function lossOf(what: string): ArchiveSetupError {
  return new ArchiveSetupError(
    `the archive lacks ${what}: it was rolled back, or is another one. Correct DATABASE_URL, or recover Postgres to a later point; see "A wrong archive" in docs/cold.md`,
  );
}
