/** Counts ranges of messages in Postgres. */
import { columnsOf } from '../parameters.ts';
import type { Queryable } from '../postgres.ts';

/** Messages that one statement counts, unless a single context has more. */
const COUNTED_MESSAGES = 50_000;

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

/** Splits contexts into batches, each with about as many messages as one statement may count. */
export function* countedBatches<T>(
  contexts: readonly T[],
  messagesOf: (context: T) => number,
): Generator<T[]> {
  const batch: T[] = [];
  let messages = 0;
  for (const next of contexts) {
    batch.push(next);
    messages += messagesOf(next);
    if (messages < COUNTED_MESSAGES) continue;
    messages = 0;
    yield batch.splice(0);
  }
  if (batch.length > 0) yield batch;
}
