/**
 * Migration 13: up to 0.3.0, a column was NULL if Postgres refused any of it (storable-text.ts). The
 * backfill looks for such rows once, lists them in `fastpaca_unfilled`, and fills their columns.
 */
import { joinRow, splitRow, type ArchivedMessage } from '../archived-rows.ts';
import { columnsOf } from '../parameters.ts';
import { isDataError, type Queryable } from '../postgres.ts';
import { LIST_UNINDEXED } from '../search.ts';
import { storableJson, textOfLiteral } from './storable-text.ts';
import { grantToWriters, WRITES_FACTS } from './schema.ts';

/** Rows that one step checks. */
const CHECKED_ROWS = 1000;
/** The member `id` of a body begins within these bytes. */
const BEFORE_ID_BYTES = 64;

export const NULL_COLUMNS = `
CREATE TABLE fastpaca_unchecked_rows (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  context_id text COLLATE "C" NOT NULL DEFAULT '',
  seq bigint NOT NULL DEFAULT 0
);
INSERT INTO fastpaca_unchecked_rows DEFAULT VALUES;
COMMENT ON TABLE fastpaca_unchecked_rows IS 'Later contexts and messages may have columns that an earlier release left NULL. Empty once all are checked';
${grantToWriters('fastpaca_unchecked_rows')}`;

/** In JSON, an escape that Postgres refuses no longer joins the next word. */
export const REFUSED_ESCAPES = String.raw`
CREATE OR REPLACE FUNCTION fastpaca_unescaped(content text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
DECLARE
  -- In other texts, \n may be part of a path.
  is_json boolean := left(content, 1) IN ('{', '[', '"');
BEGIN
  IF strpos(content, '\u') = 0 AND NOT (is_json AND strpos(content, '\') > 0) THEN RETURN content; END IF;
  RETURN (
    SELECT string_agg(CASE
      WHEN NOT (piece[1] ^@ '\u' AND length(piece[1]) > 2 OR is_json AND piece[1] IN ('\n', '\r', '\t')) THEN piece[1]
      WHEN length(piece[1]) <> 6 OR piece[1] <> '\u0000' AND lower(piece[1] COLLATE "C") NOT BETWEEN '\ud800' AND '\udfff'
        THEN ('"' || piece[1] || '"')::jsonb #>> '{}'
      WHEN is_json THEN chr(65533) ELSE piece[1] END, '')
    FROM regexp_matches(content, '\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\.?|[^\\]+', 'g') AS piece);
END $$`;

/** For a row of `messages`. An erased one has an empty role. */
export const LACKS_COLUMNS = `(role IS DISTINCT FROM '' AND (num_nulls(role, parts, metadata) > 0
  OR id IS NULL AND position(',"id":'::bytea IN substring(body FOR ${BEFORE_ID_BYTES})) > 0))`;

/**
 * Checks the next rows, and locks none of them. The seq 0 stands for the context. The rows have their
 * facts, so they never come due for `fastpaca_filled`. Words that begin with the rest of an escape
 * are indexed again. No result: nothing is left, or another node is at work.
 */
export const LIST_NULL_COLUMNS = `
WITH place AS (
  SELECT context_id, seq FROM fastpaca_unchecked_rows LIMIT 1 FOR UPDATE SKIP LOCKED
), page AS (
  SELECT r.* FROM place p, LATERAL (
    (SELECT id AS context_id, 0::int8 AS seq, status <> 'purged' AND num_nulls(policy, metadata) > 0 AS lacks
      FROM contexts WHERE id > p.context_id ORDER BY id LIMIT ${CHECKED_ROWS})
    UNION ALL
    (SELECT context_id, seq, ${LACKS_COLUMNS}
      FROM messages WHERE (context_id, seq) > (p.context_id, p.seq) ORDER BY context_id, seq LIMIT ${CHECKED_ROWS})
    ORDER BY context_id, seq LIMIT ${CHECKED_ROWS}) AS r
), unfilled AS (
  INSERT INTO fastpaca_unfilled (context_id, from_seq, to_seq, due_at) SELECT context_id, seq, seq, 'infinity' FROM page WHERE lacks
), unindexed AS (
  INSERT INTO fastpaca_unindexed (context_id, from_seq, to_seq) SELECT context_id, seq, seq FROM page r
  WHERE (SELECT words @@ 'u0000:* | ud:*'::tsquery FROM message_words WHERE context_id = r.context_id AND seq = r.seq)
    AND set_config('${WRITES_FACTS}', 'on', true) = 'on'
), moved AS (
  UPDATE fastpaca_unchecked_rows SET context_id = last.context_id, seq = last.seq
  FROM (SELECT context_id, seq FROM page ORDER BY context_id DESC, seq DESC LIMIT 1) AS last
), ended AS (
  DELETE FROM fastpaca_unchecked_rows WHERE EXISTS (TABLE place) AND NOT EXISTS (TABLE page)
)
SELECT FROM place`;

/** A message with another body was edited or erased since it was read. IS TRUE keeps a join from hashing bodies. */
const FILL = `
WITH inserted AS (
  UPDATE messages m SET role = k.role, id = k.id, parts = k.parts::jsonb, metadata = k.metadata::jsonb
  FROM unnest($1::text[], $2::int8[], $3::bytea[], $4::text[], $5::text[], $6::text[], $7::text[])
    AS k(context, seq, body, role, id, parts, metadata)
  WHERE m.context_id = k.context AND m.seq = k.seq AND (m.body = k.body) IS TRUE
    AND set_config('${WRITES_FACTS}', 'on', true) = 'on'
  RETURNING m.context_id, m.seq
)
${LIST_UNINDEXED}`;

type Lacking = ArchivedMessage & { readonly context: string };

/** Fills the columns from the bodies. A message that Postgres still refuses stays as it is. */
export async function fillColumns(client: Queryable, messages: readonly Lacking[]): Promise<void> {
  if (messages.length === 0) return;
  const { texts, integers, bytes } = columnsOf(messages.flatMap((each) => withTexts(each) ?? []));
  try {
    await client.query(FILL, [
      texts(({ context }) => Buffer.from(context)),
      integers(({ seq }) => seq),
      bytes(({ body }) => body),
      texts(({ roleText }) => textOfLiteral(roleText)),
      texts(({ idText }) => textOfLiteral(idText)),
      texts(({ partsText }) => storableJson(partsText)),
      texts(({ metadataText }) => storableJson(metadataText)),
    ]);
  } catch (error) {
    if (!isDataError(error)) throw error;
    if (messages.length > 1) for (const message of messages) await fillColumns(client, [message]);
  }
}

/** Null for a body that was changed in SQL. */
function withTexts(message: Lacking) {
  try {
    return { ...message, ...splitRow(message.seq, joinRow(message), () => message.body) };
  } catch {
    return null;
  }
}
