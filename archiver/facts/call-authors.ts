/**
 * Migration 13: `calls.author`. No row of a call names a person. The view finds the call's answer
 * and takes its author, so an erasure of that message also removes the name from the call. Where
 * the messages leave a doubt, the author is NULL.
 *
 * Postgres plans these subqueries only for a query that uses the column. Each reads a short
 * range of an index.
 */
import { CALLS } from './views.ts';

/** Messages that are searched for the question of a gateway's call. */
const SEARCHED_MESSAGES = 100;
/** Reported calls that can share one answer. */
const STEPS_MAX = 100;

const MODEL_ROLES = `('assistant', 'model', 'ai', 'bot')`;
const RECEIPT = `(a.metadata->'fastpaca_answer')`;
/** Only the store's own calls have a status. Titles and summaries store no answer. */
const IS_TURN = `k.call_id LIKE 'gateway-%' AND k.call_id NOT LIKE 'gateway-aside-%'`;

/**
 * Whether the author of the answer `a` has asked since the answer before it, even a removed one.
 * Receipts of earlier releases have no `isAsker`, so only this tells a question from a regeneration.
 * In those releases an edit also changed the author.
 */
const HAS_ASKED = `(
  SELECT q.author = a.author AND q.role NOT IN ${MODEL_ROLES} AND q.edited_at IS NULL
    AND coalesce(q.replaced_at_version > a.version, true)
  FROM messages q
  WHERE q.context_id = k.context_id AND q.seq BETWEEN k.last_seq - ${SEARCHED_MESSAGES} AND k.last_seq
    AND to_jsonb(a.seq - q.seq) >= ${RECEIPT}->'count'
    AND (q.author = a.author OR q.role IN ${MODEL_ROLES} OR q.role = '')
  ORDER BY q.seq DESC LIMIT 1)`;

/**
 * One command stores the answer and the record of a gateway's call, so both have the same time.
 * A call that adds no question gives its answer to the earlier asker, who may not be the caller.
 */
const OF_TURN = `(
  SELECT min(a.author) FROM messages a
  WHERE a.context_id = k.context_id AND a.inserted_at = k.called_at AND NOT a.is_copy
    AND ${RECEIPT}->'isComplete' = to_jsonb(k.status = 'completed')
    AND CASE
      WHEN ${RECEIPT}->'isAsker' = 'false' THEN false
      WHEN ${RECEIPT}->'isAsker' = 'true' AND a.edited_at IS NULL THEN true
      ELSE ${HAS_ASKED} END
  HAVING count(*) = 1)`;

/** A report comes after its answer, or else names the window before it. */
const REPORTED_ANSWER = `(
  SELECT seq, author, inserted_at, edited_at IS NULL AND replaced_at_version IS NULL AS is_unchanged
  FROM messages
  WHERE context_id = k.context_id AND seq BETWEEN k.last_seq AND k.last_seq + 1
    AND role IN ${MODEL_ROLES} AND coalesce(replaced_at_version > k.version, true)
  ORDER BY seq LIMIT 1)`;

/**
 * Whether another person may have been waiting, by the message before the question. A report that
 * precedes the answer `a` may also be the late one of the answer before.
 */
const IS_CONTESTED = `EXISTS (
  SELECT FROM messages m
  WHERE m.context_id = k.context_id AND m.seq = a.seq - 2
    AND m.author IS DISTINCT FROM a.author AND m.role NOT IN ('system', 'developer')
    AND (m.role NOT IN ${MODEL_ROLES} OR a.seq > k.last_seq AND a.inserted_at >= k.called_at)
  OFFSET 0)`;

/**
 * Whether no other call can have made the answer `a`. The steps of a tool loop share one window.
 * The versions need both bounds, or Postgres would read all later calls of the context.
 */
const IS_ONLY_CALL = `(
  SELECT count(*) <= 1 OR count(*) <= ${STEPS_MAX} AND bool_and(last_seq < a.seq) AND a.is_unchanged
  FROM (
    SELECT last_seq FROM fastpaca_calls
    WHERE context_id = k.context_id AND version >= q.version AND version < coalesce(
        (SELECT version FROM messages WHERE context_id = k.context_id AND seq = a.seq + 1), ${Number.MAX_SAFE_INTEGER})
      AND step = 0 AND coalesce(call_id, '') NOT LIKE 'summary-%'
    LIMIT ${STEPS_MAX + 1}) AS near)`;

/** Nothing ties a report to its answer, so the answer and the message before it must agree. */
const OF_REPORT = `(
  SELECT a.author FROM ${REPORTED_ANSWER} AS a, LATERAL (
    SELECT author, version, edited_at FROM messages
    WHERE context_id = k.context_id AND seq = a.seq - 1 OFFSET 0) AS q
  WHERE CASE WHEN q.author = a.author AND q.edited_at IS NULL
    THEN NOT ${IS_CONTESTED} AND ${IS_ONLY_CALL} END)`;

/** A view that gains a last column keeps its grants and the views on it. */
export const CALL_AUTHORS = `
SET LOCAL lock_timeout = '500ms';
CREATE OR REPLACE VIEW calls AS
SELECT ${CALLS.columns},
  CASE WHEN k.status IS NULL THEN ${OF_REPORT} WHEN ${IS_TURN} THEN ${OF_TURN} END AS author
FROM ${CALLS.rows};
COMMENT ON COLUMN calls.author IS 'The person who made the call, by its stored answer. NULL if that is not certain'`;
