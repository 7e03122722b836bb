/** Counts ranges of messages in Postgres. */
import { columnsOf } from '../parameters.ts';
import type { Queryable } from '../postgres.ts';

export interface MessageRange {
  readonly context: string;
  readonly from: number;
  /** Exclusive. */
  readonly end: number;
  /** Its messages have this edit, or a later one. */
  readonly editedVersion: number;
}

/** No flush changes a removed message, so any content of it counts. */
const LACKING = `
SELECT id AS context FROM unnest($1::text[], $2::int8[], $3::int8[], $4::int8[]) AS n(id, from_seq, end_seq, edited)
WHERE end_seq - from_seq > (
  SELECT count(*) FROM messages m WHERE m.context_id = n.id AND m.seq >= n.from_seq AND m.seq < n.end_seq
    AND (coalesce(m.edited_at_version, 0) >= n.edited OR m.replaced_at_version IS NOT NULL))`;

/** The contexts of the ranges that Postgres does not have whole. */
export async function lackingContexts(
  client: Queryable,
  ranges: readonly MessageRange[],
): Promise<string[]> {
  const { texts, integers } = columnsOf(ranges);
  const { rows } = await client.query<{ context: string }>(LACKING, [
    texts(({ context }) => Buffer.from(context)),
    integers(({ from }) => from),
    integers(({ end }) => end),
    integers(({ editedVersion }) => editedVersion),
  ]);
  return rows.map(({ context }) => context);
}
