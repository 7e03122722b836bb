/** The rows of a context without its image: read for its salvage, and replaced afterwards. */
import {
  decodeMessageRow,
  type ContextHeader,
  type MessageRow,
  type Remains,
} from '../../src/contexts/records/index.ts';
import { joinRow, type ArchivedMessage } from '../archived-rows.ts';
import type { ContextSlice } from '../backlog.ts';
import type { Queryable } from '../postgres.ts';

const PAGE_MESSAGES = 1000;
const PAGE_BYTES = 8 * 1024 * 1024;
/** Packed calls are fewer. */
const CALLS_MAX = 1000;

/** Sums up sizes without reading the bodies, so that Postgres sends no more than fits. */
const MESSAGES = `
SELECT seq::float8, version::float8, body, row_head AS "rowHead", replaced_at_version IS NOT NULL AS "isRemoved" FROM (
  SELECT *, sum(octet_length(body)) OVER (ORDER BY seq) - octet_length(body) AS before FROM (
    SELECT seq, version, body, row_head, replaced_at_version FROM messages
    WHERE context_id = $1 AND seq > $2 AND seq <= $3 AND version > $4 ORDER BY seq LIMIT ${PAGE_MESSAGES}) AS own) AS page
WHERE before < ${PAGE_BYTES} ORDER BY page.seq`;

const CALLS = `
SELECT version::float8, last_seq::float8 AS "lastSeq" FROM fastpaca_calls k
WHERE context_id = $1 AND version BETWEEN $2 AND $3 ORDER BY k.version, ordinal LIMIT ${CALLS_MAX}`;

/** Leaves out messages that were changed in SQL, and no longer make a row. */
export async function readRemains(
  client: Queryable,
  context: string,
  header: ContextHeader,
): Promise<Omit<Remains, 'version'>> {
  const { lastSeq, salvagedVersion = 0, clearedVersion, version } = header;
  const messages = new Map<number, { row: MessageRow; isRemoved: boolean }>();
  for (let after = 0; after < lastSeq;) {
    const values = [context, after, lastSeq, salvagedVersion];
    const page = await client.query<ArchivedMessage & { isRemoved: boolean }>(MESSAGES, values);
    for (const message of page.rows) {
      const row = rowOf(message);
      if (row !== null) messages.set(message.seq, { row, isRemoved: message.isRemoved });
    }
    after = page.rows.at(-1)?.seq ?? lastSeq;
  }
  const values = [context, clearedVersion, version];
  return { messages, calls: (await client.query<Remains['calls'][number]>(CALLS, values)).rows };
}

function rowOf(message: ArchivedMessage): MessageRow | null {
  try {
    return decodeMessageRow(joinRow(message));
  } catch {
    return null;
  }
}

const DELETE_FORMER = `
DELETE FROM messages WHERE context_id = $1 AND seq = ANY($2::int8[]) AND version < $3
  AND EXISTS (SELECT FROM contexts WHERE id = $1 AND incarnation = $4)`;

/**
 * A salvage may have given messages new versions. Their former rows make way only when the new
 * ones are written, so Raft has these by then, and a rollback of the archive is mended as any other.
 */
export async function deleteFormerRows(
  client: Queryable,
  slices: readonly ContextSlice[],
): Promise<void> {
  for (const { context, state, messages } of slices) {
    if (state.salvagedVersion === undefined || messages.length === 0) continue;
    const seqs = messages.map(({ seq }) => seq);
    const incarnation = state.restored?.incarnation ?? 0;
    await client.query(DELETE_FORMER, [context, seqs, state.salvagedVersion, incarnation]);
  }
}
