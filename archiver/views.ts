/**
 * Views for analysis. The tool views are made from the table of src/base/parts/tool-parts.ts and follow the rule of
 * src/base/parts/call-pairs.ts; tests compare them. They hold no data, so only the newest migration that changes them has them.
 */
import { TOOL_MEMBERS } from '../src/base/parts/native-parts.ts';
import { CHAT_RESULT, NAME_FIELDS, NESTING, NO_ID, PAIR_RULES, PartRole, SUFFIX_RULES, type PairRule } from '../src/base/parts/tool-parts.ts';

export const VIEWS = `
CREATE FUNCTION fastpaca_string(object jsonb, key text) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE
  AS $$ SELECT CASE WHEN jsonb_typeof(object->key) = 'string' THEN nullif(object->>key, '') END $$;
COMMENT ON FUNCTION fastpaca_string IS 'The field when it is a non-empty string';

CREATE VIEW current_messages AS SELECT * FROM messages WHERE replaced_at_version IS NULL;
COMMENT ON VIEW current_messages IS 'Messages that were not removed or taken back. The other views show these alone';

CREATE VIEW usage_daily AS
SELECT (inserted_at AT TIME ZONE 'UTC')::date AS day, context_id, role, count(*) AS messages, sum(token_count)::bigint AS tokens
FROM current_messages GROUP BY 1, 2, 3;
COMMENT ON VIEW usage_daily IS 'Messages and tokens by UTC day, context and role';

CREATE VIEW conversations AS
SELECT c.id, c.status, c.model, c.metadata, c.created_at, c.updated_at, m.messages, m.tokens, m.user_messages,
  m.first_message_at, m.last_message_at, m.last_message_at - m.first_message_at AS duration
FROM contexts c JOIN (
  SELECT context_id, count(*) AS messages, sum(token_count)::bigint AS tokens, count(*) FILTER (WHERE role = 'user') AS user_messages,
    min(inserted_at) AS first_message_at, max(inserted_at) AS last_message_at
  FROM current_messages GROUP BY context_id) m ON m.context_id = c.id;
COMMENT ON VIEW conversations IS 'Contexts with totals of their archived messages';`;

const quoted = (texts: readonly string[]): string => texts.map((text) => `'${text}'`).join(', ');
function field(path: string): string {
  const [outer = '', inner] = path.split('.');
  return inner === undefined ? `fastpaca_string(part, '${outer}')` : `fastpaca_string(part->'${outer}', '${inner}')`;
}
const json = (path: string): string => `part#>'{${path.replace('.', ',')}}'`;
const givenId = ({ ids }: Pick<PairRule, 'ids'>): string => `coalesce(${ids.map(field).join(', ')})`;
function anyId({ ids, mark, repeated }: Omit<PairRule, 'role'>): string {
  const isMeant = mark === undefined ? `'""' IN (${ids.map(json).join(', ')})` : `${json(mark)} IS NOT NULL`;
  const id = `coalesce(${givenId({ ids })}, CASE WHEN ${isMeant} THEN '${NO_ID}' END)`;
  return repeated === undefined ? id : `CASE WHEN ${json(repeated)} = '""' THEN '${NO_ID}' ELSE ${id} END`;
}
const kindOf = ({ role }: PairRule): string => (role === PartRole.call ? `'call'` : `'result'`);
const listed = (value: (rule: PairRule) => string): string => [...PAIR_RULES].map(([type, rule]) => `WHEN type = '${type}' THEN ${value(rule)}`).join('\n      ');
const bySuffix = (value: (rule: PairRule) => string): string => SUFFIX_RULES.map(([end, rule]) => `WHEN type LIKE '%\\${end}' THEN ${value(rule)}`).join('\n      ');

const IS_PYDANTIC = `(jsonb_typeof(part->'part_kind') = 'string' AND coalesce(part->'type', part->'part_kind') = part->'part_kind')`;
const TYPE = `CASE WHEN part->>'type' = 'hosted_tool_call' THEN ${field('name')} WHEN part ? 'type' THEN part->>'type' WHEN ${IS_PYDANTIC} THEN part->>'part_kind'
      ${TOOL_MEMBERS.map((name) => `WHEN jsonb_typeof(part->'${name}') = 'object' THEN '${name}'`).join(' ')} END`;
const IS_TOOL_TEXT = `(role = 'tool' AND ordinal = 1 AND NOT parts @? '$[*] ? (!(@.type == "text" || @.type == "image_url"))')`;
const MAY_BE_TOOL = `CASE WHEN ${IS_PYDANTIC} THEN jsonb_typeof(part->'tool_name') = 'string'
      ELSE NOT part ? 'type' OR part->>'type' NOT IN ('text', 'reasoning', 'thinking') OR part ?| ARRAY[${quoted(CHAT_RESULT.ids)}] OR ${IS_TOOL_TEXT} END`;

const IS_LISTED = `type IN (${quoted([...PAIR_RULES.keys()])})`;
/** Parts of AI SDK UI messages hold a call and later its result too. */
const IS_UI = `(type LIKE 'tool-%' OR type = 'dynamic-tool')`;
const UI_ANSWERED = `(part ? 'output' OR jsonb_typeof(part->'errorText') = 'string' OR coalesce(${field('state')}, '') LIKE 'output-%')`;
const OTHER_ID = `CASE WHEN ${IS_UI} THEN ${anyId({ ids: ['toolCallId'] })} WHEN ${IS_LISTED} THEN NULL
      ${bySuffix(anyId)}
      ELSE coalesce(${givenId(CHAT_RESULT)}, CASE WHEN type = 'text' AND is_tool_text THEN '${NO_ID}' END) END`;
const KIND = `CASE WHEN listed_id IS NOT NULL THEN CASE ${listed(kindOf)} END
      WHEN ${IS_UI} THEN CASE WHEN ${UI_ANSWERED} THEN 'both' ELSE 'call' END ${bySuffix(kindOf)} ELSE 'result' END`;

const NAME = `coalesce(${[...NAME_FIELDS, ...[...NESTING].map((outer) => `${outer}.name`)].map(field).join(', ')},
      CASE WHEN ${IS_UI} AND NOT ${IS_LISTED} THEN substr(type, 6) WHEN type LIKE '%\\_call' THEN left(type, -5) END)`;

/** Signs of a failed tool in each layout. */
const IS_ERROR = `(
      type = 'tool-error'
      OR part->>'is_error' = 'true' OR part->>'isError' = 'true'
      OR part->>'state' IN ('output-error', 'output-denied') OR jsonb_typeof(part->'errorText') = 'string'
      OR part->>'status' IN ('failed', 'error', 'incomplete')
      OR part#>>'{output,type}' IN ('error-text', 'error-json', 'execution-denied') OR part#>>'{output,isError}' = 'true'
      OR part#>>'{content,type}' LIKE '%\\_error'
      OR jsonb_path_exists(part, '$.output[*].outcome.exit_code ? (@ != 0)')
      OR coalesce(part->'error', part#>'{output,error}', 'null') NOT IN ('null', 'false', '""')
      OR coalesce(part->>'output', part->>'content', part->>'text') ~* '^\\s*error\\y'
      OR (${IS_PYDANTIC} AND (type = 'retry-prompt' OR part->>'outcome' <> 'success')) IS TRUE
      OR (part#>>'{toolResult,status}' = 'error' OR part#>'{functionResponse,response,error}' NOT IN ('null', 'false', '""')) IS TRUE)`;

export const TOOL_VIEWS = `
CREATE OR REPLACE VIEW tool_parts AS
SELECT context_id, seq, inserted_at, role, ordinal, type, ${KIND} AS kind,
  coalesce(listed_id, other_id) AS call_id, ${NAME} AS name, ${IS_ERROR} AS is_error, part
FROM (
  SELECT *, CASE ${listed(anyId)} END AS listed_id, ${OTHER_ID} AS other_id
  FROM (
    SELECT m.context_id, m.seq, m.inserted_at, m.role, p.ordinal, p.part, ${TYPE} AS type, ${IS_TOOL_TEXT} AS is_tool_text
    FROM current_messages m CROSS JOIN LATERAL jsonb_array_elements(m.parts) WITH ORDINALITY AS p(part, ordinal)
    WHERE ${MAY_BE_TOOL}) AS typed
) AS identified
WHERE listed_id IS NOT NULL OR other_id IS NOT NULL;
COMMENT ON VIEW tool_parts IS 'Parts that are tool calls, results, or both in one';

CREATE OR REPLACE VIEW tool_calls AS
WITH counted AS (
  SELECT *, count(*) FILTER (WHERE kind = 'result') OVER (PARTITION BY context_id ORDER BY seq, ordinal) AS results
  FROM tool_parts WHERE kind <> 'both'
), followed AS (
  SELECT *, CASE WHEN lag(kind) OVER by_id = 'call' AND lag(results) OVER by_id = results THEN lag(seq) OVER by_id END AS call_before
  FROM counted WINDOW by_id AS (PARTITION BY context_id, call_id ORDER BY seq, ordinal)
), stepped AS (
  -- Calls of an id share a step unless a result or a message of the user lies between them.
  SELECT *, count(*) FILTER (WHERE call_before IS NULL OR EXISTS (
    SELECT FROM current_messages m WHERE m.context_id = f.context_id AND m.seq > call_before AND m.seq <= f.seq AND m.role IN ('user', 'human')
  )) OVER (PARTITION BY context_id, call_id ORDER BY seq, ordinal) AS step
  FROM followed f
), running AS (
  -- With the calls of each step reversed, a result answers the nearest earlier open call.
  SELECT *, row_number() OVER by_id AS place, sum(CASE kind WHEN 'call' THEN 1 ELSE -1 END) OVER by_id AS open
  FROM stepped WINDOW by_id AS (PARTITION BY context_id, call_id ORDER BY step, seq DESC, ordinal DESC ROWS UNBOUNDED PRECEDING)
), clamped AS (
  -- A result without an open call does not count: open calls of an id are the sum above its lowest point.
  SELECT *, open - least(0, min(open) OVER (PARTITION BY context_id, call_id ORDER BY place)) AS depth
  FROM running
), levelled AS (
  SELECT *, CASE kind WHEN 'call' THEN depth ELSE coalesce(lag(depth) OVER (PARTITION BY context_id, call_id ORDER BY place), 0) END AS level
  FROM clamped
), paired AS (
  -- On one level calls and results alternate.
  SELECT *, lead(seq) OVER next_one AS next_seq, lead(kind) OVER next_one AS next_kind, lead(inserted_at) OVER next_one AS next_at,
    lead(is_error) OVER next_one AS next_error
  FROM levelled WHERE level > 0
  WINDOW next_one AS (PARTITION BY context_id, call_id, level ORDER BY place)
)
SELECT context_id, seq, ordinal, call_id, coalesce(name, 'unnamed') AS name, inserted_at AS called_at, part AS call,
  CASE WHEN next_kind = 'result' THEN next_seq END AS result_seq,
  CASE WHEN next_kind = 'result' THEN next_at END AS answered_at,
  CASE WHEN next_kind = 'result' THEN coalesce(next_error, false) END AS is_error,
  CASE WHEN next_kind = 'result' THEN next_at - inserted_at END AS latency
FROM paired WHERE kind = 'call'
UNION ALL
SELECT context_id, seq, ordinal, call_id, coalesce(name, 'unnamed'), inserted_at, part, seq, inserted_at, coalesce(is_error, false), NULL
FROM tool_parts WHERE kind = 'both';
COMMENT ON VIEW tool_calls IS 'Calls with the result that answers each. latency is NULL where call and result are one part';

CREATE OR REPLACE VIEW tool_call_stats AS
SELECT name, count(*) AS calls, count(result_seq) AS answered, count(*) FILTER (WHERE is_error) AS errors,
  round(count(*) FILTER (WHERE is_error)::numeric / nullif(count(result_seq), 0), 4) AS error_rate,
  percentile_cont(0.5) WITHIN GROUP (ORDER BY latency) AS latency_p50,
  percentile_cont(0.95) WITHIN GROUP (ORDER BY latency) AS latency_p95
FROM tool_calls GROUP BY name;
COMMENT ON VIEW tool_call_stats IS 'Calls, errors and latency by tool name';`;
