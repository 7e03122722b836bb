/** The contexts of a search as SQL: one prefix, or the ranges of several prefixes and ids. */
import { CONTEXT_ID_BYTES_MAX } from '../src/base/context-id.ts';

export interface SearchScope {
  /** Of stored ids; '': the contexts without a tenant, whose ids begin at a space or above. */
  readonly prefix: string;
  /** Only these contexts. No context is in two of them, and no prefix is ''. */
  readonly patterns?: Readonly<Record<'prefixes' | 'ids', readonly string[]>> | undefined;
}

/** Each function takes the placeholder of `value`, such as `$1`. */
export interface SqlScope {
  readonly value: string | readonly string[];
  /** The condition for a column of ids. */
  readonly has: (column: string, placeholder: string) => string;
  /** A query for its rows of `message_words`, which reads no others. */
  readonly words: (placeholder: string) => string;
}

/** No id continues a prefix with anything higher. Ids compare by their bytes, and this has four. */
const HIGHEST = '\u{10ffff}'.repeat(CONTEXT_ID_BYTES_MAX / 4);

export function sqlScopeOf({ prefix, patterns }: SearchScope): SqlScope {
  if (patterns === undefined) return ofPrefix(prefix);
  return ofRanges([
    ...patterns.prefixes.map((each) => [each, each + HIGHEST] as const),
    ...patterns.ids.map((id) => [id, id] as const),
  ]);
}

function ofPrefix(prefix: string): SqlScope {
  return {
    value: prefix,
    has: (column, text) =>
      `${column} LIKE ${beginning(text)} AND ${column} >= coalesce(nullif(${text}, ''), ' ')`,
    words: (text) =>
      `SELECT * FROM message_words WHERE context_id LIKE ${beginning(text)} ORDER BY context_id`,
  };
}

/** Postgres 14 derives a range of keys from LIKE, but not from starts_with. */
function beginning(prefix: string): string {
  return `regexp_replace(${prefix}, '[\\\\%_]', '\\\\\\&', 'g') || '%'`;
}

/** The value has the first and the last id of each range in turn. */
function ofRanges(ranges: readonly (readonly [first: string, last: string])[]): SqlScope {
  return {
    value: ranges.flat(),
    has(column, bounds) {
      // The planner can use an index for each of these, but not for a subquery.
      const conditions = ranges.map((_, i) => `${column} ${between(bounds, `${2 * i + 1}`)}`);
      return `(${conditions.join(' OR ') || 'false'})`;
    },
    words: (bounds) => `SELECT own.* FROM generate_series(1, ${2 * ranges.length}, 2) AS i
      CROSS JOIN LATERAL (
        SELECT * FROM message_words WHERE context_id ${between(bounds, 'i')} ORDER BY context_id OFFSET 0
      ) AS own`,
  };
}

function between(bounds: string, index: string): string {
  return `BETWEEN (${bounds}::text[])[${index}] AND (${bounds}::text[])[${index} + 1]`;
}
