/**
 * Compares a question with the vectors of a scope, exactly and without an index. Their mean is
 * subtracted first, because it is what the whole scope has in common. The similarities are then
 * standardised, so that the ranking needs no threshold for each model.
 */
import type { SeqRanges } from '../../src/base/seq-ranges.ts';
import type { Queryable } from '../postgres.ts';

/** The newest vectors of a scope that are compared. Older pieces are found by their words. */
const COMPARED_MAX = 20_000;
/** Between these, a piece must be nearer than the average. In a small scope, that says little. */
const NEAREST = { min: 8, max: 256 };

export interface VectorScope {
  /** The newest first. */
  readonly contexts: readonly string[];
  /** Absent: all messages. */
  readonly seqs?: SeqRanges;
  /** Milliseconds, without `until` itself; null: no bound. */
  readonly range?: { readonly since: number | null; readonly until: number | null };
}

export interface NearestQuery extends VectorScope {
  readonly model: string;
  readonly vector: readonly number[];
}

export interface NearVector {
  readonly context: string;
  readonly seq: number;
  readonly hash: number;
  /** Standard deviations above the mean similarity. */
  readonly nearness: number;
}

/**
 * A vector that equals the mean has the distance NaN. Of equal texts, only the newest counts.
 * pgvector's `avg` is several times slower than its `sum`.
 */
const nearest = (extension: string): string => `
WITH scope AS NOT MATERIALIZED (
  SELECT v.* FROM unnest($1::text[]) AS c(id), LATERAL (
    SELECT * FROM message_vectors
    WHERE context_id = c.id AND model = $2 AND dimensions = cardinality($3::real[]) AND seq <@ $4::int8multirange
      AND inserted_at <@ tstzrange(to_timestamp($5::float8 / 1000), to_timestamp($6::float8 / 1000))
    ORDER BY seq DESC OFFSET 0) AS v
  LIMIT ${COMPARED_MAX}
), total AS (
  SELECT ${extension}.sum(embedding) AS sum, count(*) AS count FROM scope
), centre AS MATERIALIZED (
  SELECT ARRAY(SELECT unnest(sum::real[])::float8 / count)::${extension}.vector AS mean FROM total WHERE count > 0
), compared AS (
  SELECT DISTINCT ON (hash) context_id, seq, hash, coalesce(nullif(${extension}.cosine_distance(
    embedding OPERATOR(${extension}.-) (SELECT mean FROM centre),
    (SELECT $3::real[]::${extension}.vector OPERATOR(${extension}.-) mean FROM centre)), 'NaN'), 1) AS distance
  FROM scope ORDER BY hash, inserted_at DESC, context_id, seq DESC
), standardised AS (
  SELECT context_id AS context, seq::float8 AS seq, hash::float8 AS hash,
    coalesce((avg(distance) OVER () - distance) / nullif(stddev_pop(distance) OVER (), 0), 0) AS nearness,
    row_number() OVER (ORDER BY distance, hash) AS place
  FROM compared
)
SELECT context, seq, hash, greatest(nearness, 0) AS nearness FROM standardised
WHERE nearness >= 0 OR place <= ${NEAREST.min} ORDER BY place LIMIT ${NEAREST.max}`;

/** The nearest first; none only if the scope has no vector. `extension`: the schema of pgvector. */
export async function nearestVectors(
  client: Queryable,
  extension: string,
  { contexts, model, vector, seqs, range }: NearestQuery,
): Promise<NearVector[]> {
  const values = [contexts, model, vector, multirangeOf(seqs), range?.since, range?.until];
  return (await client.query<NearVector>(nearest(extension), values)).rows;
}

function multirangeOf(seqs: SeqRanges = [1, Number.MAX_SAFE_INTEGER]): string {
  return `{${seqs.map((seq, i) => (i % 2 === 0 ? `[${seq}` : `${seq})`)).join()}}`;
}
