/**
 * Full text of archived messages. A flush only lists what it wrote, in `fastpaca_unindexed`; the words are indexed afterwards, over
 * connections of their own, so that neither flushes nor reads wait for the index or for searches.
 *
 * Text is folded (folding.ts) and split into plain words, the same way for messages and queries. Characters of languages without spaces are words of
 * their own, and a run of them is a phrase. This needs no extension and works in every locale.
 */
import { ApiError, ARCHIVE_UNUSABLE, PERMANENT_SECONDS } from '../src/base/errors.ts';
import { APP_FIELD } from '../src/contexts/records/index.ts';
import { firstOffset } from '../src/messages/phrases.ts';
import { IS_BRANCH } from './facts/labels.ts';
import { grantToWriters, WRITES_FACTS } from './facts/schema.ts';
import type { ArchiveOptions } from './options.ts';
import { StaleProof } from './positions/ports.ts';
import { ArchiveSetupError, Breaker, errorText, isDataError, isTimeout, publicText, type Queryable } from './postgres.ts';
import { sqlScopeOf, type SearchScope, type SqlScope } from './search-scope.ts';
import { storable } from './facts/storable-text.ts';

/** Characters of a message that are indexed. */
const TEXT_MAX = 20_000;
/** Thai, Lao, Burmese, Khmer, Japanese and Chinese. */
const UNSPACED = '\\u0e00-\\u0eff\\u1000-\\u109f\\u1780-\\u17ff\\u3040-\\u30ff\\u3400-\\u4dbf\\u4e00-\\u9fff\\U00020000-\\U0003ffff';
/** Postgres takes words with these between them for addresses, paths, numbers or tags. */
const JOINING = './@-_<>&:+~=%?#';

/** Texts are the strings that people and models wrote: not ids, names, media or arguments of calls. */
export const SEARCH_SCHEMA = `
CREATE FUNCTION fastpaca_texts(parts jsonb) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT string_agg(value #>> '{}', E'\\n') FROM jsonb_path_query(parts, 'strict $.** ? (@.type() == "object").keyvalue()
    ? (@.key like_regex "^(text|content|output|thinking|reasoning|summary|refusal|transcript)$" && @.value.type() == "string").value') AS value $$;
COMMENT ON FUNCTION fastpaca_texts IS 'The texts in the parts of a message';

CREATE FUNCTION fastpaca_spaced(content text) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT translate(CASE WHEN octet_length(content) = length(content) THEN left(content, ${TEXT_MAX}) ELSE
    regexp_replace(regexp_replace(left(content, ${TEXT_MAX}), '[\\u2000-\\u206f\\u3000-\\u303f\\uff00-\\uff0f]', ' ', 'g'), '([${UNSPACED}])', ' \\1 ', 'g')
    END, '${JOINING}', '${' '.repeat(JOINING.length)}') $$;
COMMENT ON FUNCTION fastpaca_spaced IS 'Words with spaces between them, also where the language has none';

CREATE FUNCTION fastpaca_query(phrases text[]) RETURNS tsquery LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT coalesce(string_agg('(' || query || ':*)', ' & '), '')::tsquery
  FROM (SELECT phraseto_tsquery('simple', fastpaca_spaced(phrase))::text AS query FROM unnest(phrases) AS phrase) AS q WHERE query <> '' $$;
COMMENT ON FUNCTION fastpaca_query IS 'All phrases must occur. The last word of each also stands for words that begin with it';

CREATE TABLE message_words (
  context_id text COLLATE "C" NOT NULL,
  seq bigint NOT NULL,
  words tsvector NOT NULL,
  PRIMARY KEY (context_id, seq),
  FOREIGN KEY (context_id, seq) REFERENCES messages ON DELETE CASCADE
);
CREATE INDEX message_words_words ON message_words USING gin (words);
COMMENT ON TABLE message_words IS 'Words of messages, for searches. Goes with the message';

CREATE FUNCTION fastpaca_forget_words() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  DELETE FROM message_words WHERE context_id = NEW.context_id AND seq = NEW.seq;
  RETURN NULL;
END $$;
CREATE TRIGGER forget_words AFTER UPDATE OF parts ON messages FOR EACH ROW WHEN (NEW.parts IS NULL) EXECUTE FUNCTION fastpaca_forget_words();

CREATE TABLE fastpaca_unindexed (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  context_id text COLLATE "C" NOT NULL,
  from_seq bigint NOT NULL,
  to_seq bigint NOT NULL
);
COMMENT ON TABLE fastpaca_unindexed IS 'Messages whose words are not indexed yet'`;

/** Adds the texts that Pydantic AI has as bare strings in a list. */
export const LISTED_TEXTS = `
CREATE OR REPLACE FUNCTION fastpaca_texts(parts jsonb) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT string_agg(value #>> '{}', E'\\n') FROM (
    SELECT jsonb_path_query(parts, 'strict $.** ? (@.type() == "object").keyvalue()
      ? (@.key like_regex "^(text|content|output|thinking|reasoning|summary|refusal|transcript)$" && @.value.type() == "string").value')
    UNION ALL
    SELECT jsonb_path_query(parts, '$[*] ? (exists(@.part_kind) && @.content.type() == "array").content[*] ? (@.type() == "string")')
  ) AS texts(value) $$`;

/** The default method, pglz, is the better one for messages, but stores words uncompressed. Some builds of Postgres lack lz4. */
export const COMPRESSED_WORDS = `
DO $$
BEGIN
  ALTER TABLE message_words ALTER words SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN NULL;
END $$`;

/** As JSON escapes a character, without U+0000 and halves of pairs, which Postgres refuses. */
const ESCAPE = String.raw`\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\u(?!0000|[dD][89a-fA-F])[0-9a-fA-F]{4}`;
/**
 * Migration 12: words are folded. Nodes of 0.2.0 call the same functions, so they index and search alike.
 * It reads and locks no table of messages: LIST_OUTDATED finds the words to be indexed again.
 */
export const FOLDED_WORDS = String.raw`
CREATE FUNCTION fastpaca_unescaped(content text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
DECLARE
  -- In other texts, \n may be part of a path.
  is_json boolean := left(content, 1) IN ('{', '[', '"');
BEGIN
  IF strpos(content, '\u') = 0 AND NOT (is_json AND strpos(content, '\') > 0) THEN RETURN content; END IF;
  RETURN (
    SELECT string_agg(CASE WHEN piece[1] ^@ '\u' AND length(piece[1]) > 2 OR is_json AND piece[1] IN ('\n', '\r', '\t')
      THEN ('"' || piece[1] || '"')::jsonb #>> '{}' ELSE piece[1] END, '')
    FROM regexp_matches(content, '${ESCAPE}|\\.?|[^\\]+', 'g') AS piece);
END $$;
COMMENT ON FUNCTION fastpaca_unescaped IS 'Without the escapes of JSON that hide words, as in the output of tools';

CREATE OR REPLACE FUNCTION fastpaca_spaced(content text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
BEGIN
  content := fastpaca_folded(fastpaca_unescaped(left(content, ${TEXT_MAX})));
  IF octet_length(content) > length(content) THEN
    content := regexp_replace(regexp_replace(content, '[\u2000-\u206f\u3000-\u303f]', ' ', 'g'), '[${UNSPACED}]', ' \& ', 'g');
  END IF;
  RETURN translate(content, '${JOINING}', '${' '.repeat(JOINING.length)}');
END $$;

CREATE TABLE fastpaca_unchecked_words (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  context_id text COLLATE "C" NOT NULL DEFAULT '',
  seq bigint NOT NULL DEFAULT 0
);
INSERT INTO fastpaca_unchecked_words (only_row) SELECT true WHERE EXISTS (SELECT FROM contexts);
COMMENT ON TABLE fastpaca_unchecked_words IS 'The words of later messages may be indexed by a former rule. Empty once none are';
${grantToWriters('fastpaca_unchecked_words')}`;

/** Migration 13: the same words for less CPU. `translate` compares each character with each sign. */
export const FASTER_WORDS = String.raw`
CREATE OR REPLACE FUNCTION fastpaca_spaced(content text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
BEGIN
  content := fastpaca_folded(fastpaca_unescaped(left(content, ${TEXT_MAX})));
  IF octet_length(content) > length(content) THEN
    content := regexp_replace(regexp_replace(content, '[\u2000-\u206f\u3000-\u303f]', ' ', 'g'), '[${UNSPACED}]', ' \& ', 'g');
  END IF;
  RETURN ${Array.from(JOINING).reduce((sql, sign) => `replace(${sql}, '${sign}', ' ')`, 'content')};
END $$`;

/** Messages in one row of `fastpaca_unindexed`, at most. */
export const RANGE_MESSAGES = 256;
/** Part of the statement of a flush; `inserted` are its messages. */
export const LIST_UNINDEXED = `
  INSERT INTO fastpaca_unindexed (context_id, from_seq, to_seq) SELECT context_id, min(seq), max(seq) FROM inserted GROUP BY context_id, seq / ${RANGE_MESSAGES}`;

/** Bounds of one step. Most ranges have a few messages, and a step of long texts must end within its time limit. */
const STEP_RANGES = 128;
const STEP_MESSAGES = RANGE_MESSAGES;
/**
 * Deletes the ranges that it indexes. It locks the messages, so that the words of one that is erased meanwhile do not stay. Nodes work side by side, each on ranges that no other has taken.
 */
const INDEX_STEP = `
WITH taken AS (
  DELETE FROM fastpaca_unindexed WHERE id IN (
    SELECT id FROM (
      SELECT id, sum(to_seq - from_seq + 1) OVER (ORDER BY id) AS messages
      FROM (SELECT * FROM fastpaca_unindexed ORDER BY id LIMIT ${STEP_RANGES} FOR UPDATE SKIP LOCKED) AS free) AS counted
    WHERE messages <= ${STEP_MESSAGES})
  RETURNING context_id, from_seq, to_seq
), texts AS (
  SELECT DISTINCT ON (m.context_id, m.seq) m.context_id, m.seq, content
  -- For a plain join, the planner reads all messages of a small archive at each step.
  FROM taken t CROSS JOIN LATERAL (
      SELECT context_id, seq, parts FROM messages WHERE context_id = t.context_id AND seq BETWEEN t.from_seq AND t.to_seq ORDER BY seq FOR SHARE) AS m
    CROSS JOIN fastpaca_texts(m.parts) AS content
), emptied AS (
  -- An edit can leave a message without text.
  DELETE FROM message_words w USING texts t WHERE t.content IS NULL AND w.context_id = t.context_id AND w.seq = t.seq RETURNING 1
), indexed AS (
  INSERT INTO message_words (context_id, seq, words)
  SELECT context_id, seq, to_tsvector('simple', fastpaca_spaced(content)) FROM texts WHERE content IS NOT NULL
  ON CONFLICT (context_id, seq) DO UPDATE SET words = excluded.words
)
SELECT count(*)::int AS ranges, EXISTS (SELECT FROM fastpaca_unchecked_words) AS "hasUnchecked",
  -- The statement still sees the ranges that it has deleted. A trigger lists emptied messages once more.
  NOT EXISTS (TABLE emptied) AND count(*) = (SELECT count(*) FROM (SELECT FROM fastpaca_unindexed ORDER BY id LIMIT ${STEP_RANGES + 1}) AS listed) AS "isLast"
FROM taken`;

/** Messages that one step checks. New ones wait for it, and erasures wait for the step that indexes them again. */
const CHECKED_MESSAGES = 64;
/**
 * Lists the next messages whose words are outdated. Their facts are not. No row: nothing is left, or another node is at work.
 * Without LIMIT 1 the planner expects a thousand places in the new table, and compiles the statement at each step.
 */
const LIST_OUTDATED = `
WITH place AS (
  SELECT context_id, seq FROM fastpaca_unchecked_words LIMIT 1 FOR UPDATE SKIP LOCKED
), page AS (
  SELECT w.* FROM place p, LATERAL (
    SELECT context_id, seq, words FROM message_words WHERE (context_id, seq) > (p.context_id, p.seq) ORDER BY context_id, seq LIMIT ${CHECKED_MESSAGES}) AS w
), listed AS (
  INSERT INTO fastpaca_unindexed (context_id, from_seq, to_seq)
  SELECT context_id, seq, seq FROM page w
  WHERE words <> (SELECT to_tsvector('simple', fastpaca_spaced(fastpaca_texts(parts))) FROM messages WHERE context_id = w.context_id AND seq = w.seq)
    AND set_config('${WRITES_FACTS}', 'on', true) = 'on'
), moved AS (
  UPDATE fastpaca_unchecked_words SET context_id = last.context_id, seq = last.seq
  FROM (SELECT context_id, seq FROM page ORDER BY context_id DESC, seq DESC LIMIT 1) AS last
), ended AS (
  DELETE FROM fastpaca_unchecked_words WHERE EXISTS (TABLE place) AND NOT EXISTS (TABLE page)
)
SELECT FROM place`;

/** Indexed messages of a prefix that a search reads one by one. With more, the planner chooses. */
export const SCANNED_MAX = 20_000;
const ALL_ROWS = 'message_words w JOIN messages m ON m.context_id = w.context_id AND m.seq = w.seq JOIN contexts c ON c.id = m.context_id';
/** OFFSET 0 fixes the plan: the index of words and hash joins would read the rows of all other users. */
const scopeRows = ({ words }: SqlScope): string => `(${words('$9')} OFFSET 0) AS w
      CROSS JOIN LATERAL (SELECT * FROM messages WHERE context_id = w.context_id AND seq = w.seq OFFSET 0) AS m
      CROSS JOIN LATERAL (SELECT * FROM contexts WHERE id = m.context_id OFFSET 0) AS c`;
const isLarge = ({ words }: SqlScope): string => `SELECT FROM (${words('$1')}) AS own OFFSET ${SCANNED_MAX} LIMIT 1`;

const SNIPPET_BEFORE = 60;
const SNIPPET_LENGTH = 200;
const HAS_FIELD = `jsonb_typeof(c.metadata->f.key) IN ('string', 'number', 'boolean') AND c.metadata->>f.key = f.value`;
/** Only the labels have the application of a context whose metadata no longer names one. */
const HAS_FIELD_OR_APP = `${HAS_FIELD} OR f.key = '${APP_FIELD}' AND fastpaca_string(c.metadata, f.key) IS NULL
          AND f.value = (SELECT app FROM fastpaca_labels WHERE context_id = c.id)`;
/** A cursor needs the exact score, which a server with a lower setting prints rounded. The setting ends with the statement. */
const EXACT_FLOATS = `set_config('extra_float_digits', '3', true) IS NOT NULL`;
const find = (scope: SqlScope, hasMetadata: string, rows = ALL_ROWS): string => `
SELECT context_id AS context, seq::float8 AS seq, score, round(extract(epoch FROM inserted_at) * 1000)::float8 AS "insertedAt",
  json_build_object('editedAt', round(extract(epoch FROM edited_at) * 1000), 'createdAt', round(extract(epoch FROM created_at) * 1000), 'incarnation', incarnation) AS origin,
  coalesce(fastpaca_unescaped(content), '') AS snippet
FROM (
  SELECT page.*, left(fastpaca_texts(parts), ${TEXT_MAX}) AS content FROM (
    SELECT m.context_id, m.seq, m.inserted_at, m.edited_at, c.created_at, c.incarnation, m.parts, ts_rank(w.words, fastpaca_query($1))::float8 AS score
    FROM ${rows}
    WHERE w.words @@ fastpaca_query($1) AND c.status <> 'purged'
      AND (m.replaced_at_version IS NULL OR (SELECT ${IS_BRANCH} FROM fastpaca_labels l WHERE l.context_id = m.context_id))
      AND ${scope.has('w.context_id', '$9')}
      AND ($10::float8 IS NULL OR m.inserted_at >= to_timestamp($10 / 1000.0)) AND ($11::float8 IS NULL OR m.inserted_at < to_timestamp($11 / 1000.0))
      AND ${hasMetadata}
  ) AS page
  WHERE $4::float8 IS NULL OR (score, inserted_at, context_id, seq) < ($4, to_timestamp($5::float8 / 1000.0), $6::text, $7::bigint)
  ORDER BY score DESC, inserted_at DESC, context_id DESC, seq DESC LIMIT $8
) AS shown WHERE (SELECT ${EXACT_FLOATS}) ORDER BY score DESC, inserted_at DESC, context_id DESC, seq DESC`;

/**
 * Postgres has no statistics of words (no-content-in-statistics.ts), so a search chooses its plan. The planner expects few contexts from the
 * bare NOT EXISTS and starts with them; below an OR it expects half of them, and starts with the index of words.
 */
function plansFor(hasField: string, scope: SqlScope) {
  const hasMetadata = `NOT EXISTS (SELECT FROM unnest($2::text[], $3::text[]) AS f(key, value) WHERE (${hasField}) IS NOT TRUE)`;
  return { byContexts: find(scope, hasMetadata), byWords: find(scope, `(cardinality($2::text[]) = 0 OR ${hasMetadata})`), inScope: find(scope, hasMetadata, scopeRows(scope)) };
}
const SAMPLE_BYTES = 2 * 1024 * 1024;
/** More than the sample has; the limit keeps the planner from compiling the statement. */
const SAMPLE_ROWS = 40_000;
/** A query that matches this share of a sample is common: a filter then narrows the search faster than its words. */
const COMMON_SHARE = 0.001;
const IS_COMMON = `
SELECT FROM (
  SELECT words FROM message_words TABLESAMPLE SYSTEM (least(100, 100.0 * ${SAMPLE_BYTES} / (pg_relation_size('message_words') + 1))) REPEATABLE (0) LIMIT ${SAMPLE_ROWS}
) AS sample HAVING avg((words @@ fastpaca_query($1))::int) >= ${COMMON_SHARE}`;

const REPAIRING = 'The archive lacks recent changes, and a result of this search may be erased text. Narrow the search, or try again after the archive is repaired.';
const NO_ANSWER = 'The archive (Postgres) did not answer. Try again later.';

export interface SearchHit {
  readonly context: string;
  readonly seq: number;
  readonly score: number;
  /** Milliseconds since the epoch. */
  readonly insertedAt: number;
  readonly snippet: string;
}

/** A hit, with the times that tell its message from another one at the same place. */
export interface ArchivedHit extends SearchHit {
  /** Of the message, and of its context. */
  readonly origin: { readonly editedAt: number | null; readonly createdAt: number | null; readonly incarnation: number };
}

/** Whether the nodes still have all these hits. */
export type ConfirmHits = (hits: readonly ArchivedHit[]) => Promise<boolean>;

export interface SearchQuery extends SearchScope {
  /** Each must occur. */
  readonly phrases: readonly string[];
  /** Top-level metadata of the context. */
  readonly metadata: readonly (readonly [key: string, value: string])[];
  /** Of `insertedAt`, without `until` itself; null: no bound. */
  readonly range?: { readonly since: number | null; readonly until: number | null } | undefined;
  /** Results continue after this one; null: from the first. */
  readonly after: Omit<SearchHit, 'snippet'> | null;
  readonly limit: number;
}

export interface SearchOptions extends Pick<ArchiveOptions, 'log' | 'random'> {
  readonly pool: Queryable;
  readonly indexer: Queryable;
  /** False while the archive lacks an acknowledged write. Throws ArchiveSetupError if it is not the cluster's. */
  readonly isUpToDate: () => Promise<boolean>;
}

export class ArchiveSearch {
  private readonly pool: Queryable;
  private readonly indexer: Queryable;
  private readonly breaker: Breaker;
  private readonly log: ArchiveOptions['log'];
  private readonly isUpToDate: SearchOptions['isUpToDate'];
  private indexing: Promise<void> | null = null;
  /** Consecutive failures of the indexing, and the last reason. */
  private failures = { count: 0, reason: '' };
  /** The running step may have begun before the last flush. */
  private hasNewFlush = false;
  private isClosed = false;

  constructor({ pool, indexer, isUpToDate, log, random }: SearchOptions) {
    this.pool = pool;
    this.indexer = indexer;
    this.isUpToDate = isUpToDate;
    this.log = log;
    this.breaker = new Breaker({ stepMs: 100, stepMsMax: 2000, random, now: () => performance.now() });
  }

  /**
   * Best matches first, the newest of equal ones. While the archive is not up to date, it answers only with hits that `confirm` accepts.
   * Throws ApiError archive_unavailable, and invalid_request for a text that Postgres refuses.
   */
  async find(query: SearchQuery, confirm?: ConfirmHits): Promise<readonly SearchHit[]> {
    const { hits, isUpToDate } = await this.findArchived(query);
    const mayShow = isUpToDate || (await confirm?.(hits)) === true;
    if (!mayShow) throw new ApiError('archive_unavailable', REPAIRING);
    return hits.map(({ origin: _origin, ...hit }) => ({ ...hit, snippet: snippetOf(hit.snippet, query.phrases) }));
  }

  private async findArchived({ phrases, prefix, patterns, metadata, range, after, limit }: SearchQuery): Promise<{ hits: readonly ArchivedHit[]; isUpToDate: boolean }> {
    if (!this.breaker.enter()) throw new ApiError('archive_unavailable', NO_ANSWER);
    try {
      const isUpToDate = await this.isUpToDate();
      const position = after === null ? [null, null, null, null] : [after.score, after.insertedAt, after.context, after.seq];
      const scope = sqlScopeOf({ prefix, patterns });
      const isScoped = prefix !== '' || patterns !== undefined;
      const isFiltered = isScoped || metadata.length > 0 || (range?.since ?? range?.until ?? null) !== null;
      const isSmall = isScoped && (await this.pool.query(isLarge(scope), [scope.value])).rows.length === 0;
      const isCommon = isFiltered && !isSmall && (await this.pool.query(IS_COMMON, [phrases])).rows.length > 0;
      const plans = plansFor(metadata.some(([key]) => key === APP_FIELD) ? HAS_FIELD_OR_APP : HAS_FIELD, scope);
      const planned = isCommon ? plans.byContexts : plans.byWords;
      const { rows } = await this.pool.query<ArchivedHit>(isSmall ? plans.inScope : planned, [phrases, metadata.map(([key]) => storable(key)), metadata.map(([, value]) => storable(value)), ...position, limit, scope.value, range?.since ?? null, range?.until ?? null]);
      this.breaker.succeeded();
      return { hits: rows, isUpToDate };
    } catch (error) {
      if (error instanceof ApiError || error instanceof ArchiveSetupError) {
        this.breaker.succeeded();
        throw error instanceof ApiError ? error : new ApiError('archive_unavailable', ARCHIVE_UNUSABLE, {}, PERMANENT_SECONDS);
      }
      if (isDataError(error) || isTimeout(error)) {
        this.breaker.succeeded();
        if (isTimeout(error)) throw new ApiError('archive_unavailable', 'The search took too long. Add a word or a metadata filter, or try again later.');
        throw new ApiError('invalid_request', 'Postgres cannot search for this text. It must not contain U+0000.', { path: 'q' });
      }
      this.breaker.failed();
      this.log.warn({ type: 'archive_search_failed', reason: errorText(error) }, 'search in the archive failed');
      throw new ApiError('archive_unavailable', NO_ANSWER);
    }
  }

  /** Indexes what was flushed, here or by nodes that are gone. Call it after a flush. Returns why it keeps failing, or null. */
  index(): string | null {
    this.hasNewFlush = true;
    if (!this.isClosed) this.indexing ??= this.indexAll();
    return this.failures.count > 1 ? `messages cannot be indexed for searches: ${this.failures.reason}` : null;
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await this.indexing;
  }

  private async indexAll(): Promise<void> {
    try {
      for (let hasMore = true; hasMore && !this.isClosed; ) {
        this.hasNewFlush = false;
        hasMore = (await this.indexRound()) || this.hasNewFlush;
        this.failures = { count: 0, reason: '' };
      }
    } catch (error) {
      if (this.isClosed || error instanceof StaleProof) return;
      this.failures = { count: this.failures.count + 1, reason: publicText(error) };
      // Also when a purge deleted a message meanwhile. The next flush starts this again.
      this.log.warn({ type: 'archive_index_failed', reason: errorText(error) }, 'messages could not be indexed for searches, will retry');
    } finally {
      this.indexing = null;
    }
  }

  /** Indexes all that is listed, then lists some outdated words. False if there is nothing more to do for now. */
  private async indexRound(): Promise<boolean> {
    while (!this.isClosed) {
      const [step] = (await this.indexer.query<{ ranges: number; hasUnchecked: boolean; isLast: boolean }>(INDEX_STEP)).rows;
      if (step === undefined) break;
      if (step.ranges === 0 || step.isLast) return step.hasUnchecked && (await this.indexer.query(LIST_OUTDATED)).rows.length > 0;
    }
    return false;
  }
}

/** The text around the first match. Lengths are in code points, each of which has up to two units. */
function snippetOf(text: string, phrases: readonly string[]): string {
  const at = firstOffset(text, phrases);
  const before = Array.from(text.slice(Math.max(0, at - 2 * SNIPPET_BEFORE), at)).slice(-SNIPPET_BEFORE);
  return [...before, ...text.slice(at, at + 2 * SNIPPET_LENGTH)].slice(0, SNIPPET_LENGTH).join('');
}
