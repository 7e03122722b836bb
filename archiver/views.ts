/**
 * Views for analysis. The tool views cover every layout of calls and results that the server pairs (contexts/pairs.ts); a
 * test compares the two. The rules are copied because released migrations must not change.
 */

interface Rule {
  readonly types: readonly string[];
  readonly kind: 'call' | 'result';
  /** Fields of the call id; the first non-empty string counts. */
  readonly ids: readonly string[];
}

const RULES: readonly Rule[] = [
  { types: ['function', 'custom', 'mcp_approval_request', 'server_tool_use', 'mcp_tool_use', 'invalid_tool_call', 'server_tool_call'], kind: 'call', ids: ['id'] },
  { types: ['google_search_call', 'google_maps_call', 'url_context_call', 'code_execution_call', 'mcp_server_tool_call', 'processing_call', 'retrieval_call'], kind: 'call', ids: ['id'] },
  { types: ['function_call'], kind: 'call', ids: ['call_id', 'callId', 'id'] },
  { types: ['program'], kind: 'call', ids: ['call_id', 'callId'] },
  { types: ['local_shell_call_output'], kind: 'result', ids: ['call_id', 'callId', 'id'] },
  { types: ['mcp_approval_response', 'mcp_call'], kind: 'result', ids: ['approval_request_id', 'providerData.approval_request_id'] },
  { types: ['tool_use'], kind: 'call', ids: ['id', 'tool_use_id'] },
  { types: ['tool_call'], kind: 'call', ids: ['toolCallId', 'tool_call_id', 'tool_use_id', 'toolUseId', 'call_id', 'callId', 'id'] },
  { types: ['tool_result'], kind: 'result', ids: ['toolCallId', 'tool_call_id', 'tool_use_id', 'toolUseId', 'call_id', 'callId', 'id'] },
  { types: ['tool-call'], kind: 'call', ids: ['toolCallId', 'tool_call_id'] },
  { types: ['tool-result', 'tool-error'], kind: 'result', ids: ['toolCallId'] },
  { types: ['tool-return'], kind: 'result', ids: ['tool_call_id'] },
  { types: ['builtin-tool-call'], kind: 'call', ids: ['tool_call_id'] },
  { types: ['tool-approval-request'], kind: 'call', ids: ['approvalId'] },
  { types: ['tool-approval-response'], kind: 'result', ids: ['approvalId'] },
  { types: ['function.call'], kind: 'call', ids: ['tool_call_id', 'toolCallId'] },
  { types: ['functionCall'], kind: 'call', ids: ['functionCall.id', 'functionCall.name'] },
  { types: ['functionResponse'], kind: 'result', ids: ['functionResponse.id', 'functionResponse.name'] },
  { types: ['toolUse'], kind: 'call', ids: ['toolUse.toolUseId'] },
  { types: ['toolResult'], kind: 'result', ids: ['toolResult.toolUseId'] },
];

const quoted = (texts: readonly string[]): string => texts.map((text) => `'${text}'`).join(', ');
function field(path: string): string {
  const [outer = '', inner] = path.split('.');
  return inner === undefined ? `fastpaca_string(part, '${outer}')` : `fastpaca_string(part->'${outer}', '${inner}')`;
}
const firstOf = (...ids: readonly string[]): string => (ids.length === 1 ? field(ids[0] ?? '') : `coalesce(${ids.map(field).join(', ')})`);

/** The Agents SDK for JavaScript puts the type of OpenAI's hosted tools into `name`. */
const TYPE = `CASE WHEN part->>'type' = 'hosted_tool_call' THEN fastpaca_string(part, 'name') ELSE part->>'type' END`;
const IS_LISTED = `type IN (${quoted(RULES.flatMap(({ types }) => types))})`;
const LISTED_ID = `CASE ${RULES.map(({ types, ids }) => `WHEN type IN (${quoted(types)}) THEN ${firstOf(...ids)}`).join('\n      ')} END`;
const LISTED_KIND = `CASE WHEN type IN (${quoted(RULES.flatMap(({ types, kind }) => (kind === 'call' ? types : [])))}) THEN 'call' ELSE 'result' END`;

/** Parts of AI SDK UI messages hold a call and later its result too. Other types are recognized by their suffix. */
const IS_UI = `(type LIKE 'tool-%' OR type = 'dynamic-tool')`;
const IS_CALL = `type LIKE '%\\_call'`;
const UI_ANSWERED = `(part ? 'output' OR jsonb_typeof(part->'errorText') = 'string' OR coalesce(fastpaca_string(part, 'state'), '') LIKE 'output-%')`;
const OTHER_ID = `CASE WHEN ${IS_UI} THEN ${field('toolCallId')} WHEN ${IS_LISTED} THEN NULL
      WHEN ${IS_CALL} THEN ${firstOf('call_id', 'callId')}
      WHEN type LIKE '%\\_output' OR type LIKE '%\\_result' THEN ${firstOf('tool_use_id', 'toolUseId', 'tool_call_id', 'toolCallId', 'call_id', 'callId')}
      ELSE ${firstOf('tool_call_id', 'toolCallId')} END`;
const OTHER_KIND = `CASE WHEN ${IS_UI} THEN CASE WHEN ${UI_ANSWERED} THEN 'both' ELSE 'call' END WHEN ${IS_CALL} THEN 'call' ELSE 'result' END`;

const NAME = `coalesce(
      fastpaca_string(part, 'name'), fastpaca_string(part, 'toolName'), fastpaca_string(part, 'tool_name'),
      ${['function', 'custom', 'functionCall', 'toolUse'].map((outer) => field(`${outer}.name`)).join(', ')},
      CASE WHEN ${IS_UI} AND NOT ${IS_LISTED} THEN substr(type, 6) WHEN ${IS_CALL} THEN left(type, -5) END)`;

/** Signs of a failed tool in each layout; the last two lines match the output itself. */
const IS_ERROR = `(
      type = 'tool-error'
      OR part->>'is_error' = 'true' OR part->>'isError' = 'true'
      OR part->>'state' IN ('output-error', 'output-denied') OR jsonb_typeof(part->'errorText') = 'string'
      OR part->>'status' IN ('failed', 'error', 'incomplete')
      OR part#>>'{output,type}' IN ('error-text', 'error-json', 'execution-denied') OR part#>>'{output,isError}' = 'true'
      OR part#>>'{content,type}' LIKE '%\\_error'
      OR jsonb_path_exists(part, '$.output[*].outcome.exit_code ? (@ != 0)')
      OR coalesce(part->'error', part#>'{output,error}', 'null') NOT IN ('null', 'false', '""')
      OR coalesce(part->>'output', part->>'content', part->>'text') ~* '^\\s*error\\y')`;

const MAY_BE_TOOL = `p.part->>'type' NOT IN ('text', 'reasoning', 'thinking') OR p.part ? 'tool_call_id' OR p.part ? 'toolCallId'`;

const toolParts = ({ type, filter, isError }: Record<'type' | 'filter' | 'isError', string>): string => `SELECT context_id, seq, inserted_at, role, ordinal, type, kind, call_id, name, is_error, part
FROM (
  SELECT context_id, seq, inserted_at, role, ordinal, part, type,
    CASE WHEN listed_id IS NOT NULL THEN ${LISTED_KIND} ELSE ${OTHER_KIND} END AS kind,
    coalesce(listed_id, other_id) AS call_id, ${NAME} AS name, ${isError} AS is_error
  FROM (
    SELECT context_id, seq, inserted_at, role, ordinal, part, type, ${LISTED_ID} AS listed_id, ${OTHER_ID} AS other_id
    FROM (
      SELECT m.context_id, m.seq, m.inserted_at, m.role, p.ordinal, p.part, ${type} AS type
      FROM current_messages m CROSS JOIN LATERAL jsonb_array_elements(m.parts) WITH ORDINALITY AS p(part, ordinal)
      WHERE ${filter}) AS typed
  ) AS identified
  WHERE listed_id IS NOT NULL OR other_id IS NOT NULL
) AS classified`;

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
COMMENT ON VIEW conversations IS 'Contexts with totals of their archived messages';

CREATE VIEW tool_parts AS
${toolParts({ type: TYPE, filter: MAY_BE_TOOL, isError: IS_ERROR })};
COMMENT ON VIEW tool_parts IS 'Parts that are tool calls, results, or both in one';

CREATE VIEW tool_calls AS
WITH running AS (
  SELECT *, sum(CASE kind WHEN 'call' THEN 1 ELSE -1 END) OVER by_id AS open
  FROM tool_parts WHERE kind <> 'both'
  WINDOW by_id AS (PARTITION BY context_id, call_id ORDER BY seq, ordinal ROWS UNBOUNDED PRECEDING)
), clamped AS (
  -- A result without an open call does not count: open calls of an id are the sum above its lowest point.
  SELECT *, open - least(0, min(open) OVER (PARTITION BY context_id, call_id ORDER BY seq, ordinal ROWS UNBOUNDED PRECEDING)) AS depth
  FROM running
), levelled AS (
  SELECT *, CASE kind WHEN 'call' THEN depth ELSE coalesce(lag(depth) OVER (PARTITION BY context_id, call_id ORDER BY seq, ordinal), 0) END AS level
  FROM clamped
), paired AS (
  -- On one level calls and results alternate, so the nearest earlier unanswered call of a result is the one before it.
  SELECT *, lead(seq) OVER next_one AS next_seq, lead(kind) OVER next_one AS next_kind, lead(inserted_at) OVER next_one AS next_at,
    lead(is_error) OVER next_one AS next_error
  FROM levelled WHERE level > 0
  WINDOW next_one AS (PARTITION BY context_id, call_id, level ORDER BY seq, ordinal)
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

CREATE VIEW tool_call_stats AS
SELECT name, count(*) AS calls, count(result_seq) AS answered, count(*) FILTER (WHERE is_error) AS errors,
  round(count(*) FILTER (WHERE is_error)::numeric / nullif(count(result_seq), 0), 4) AS error_rate,
  percentile_cont(0.5) WITHIN GROUP (ORDER BY latency) AS latency_p50,
  percentile_cont(0.95) WITHIN GROUP (ORDER BY latency) AS latency_p95
FROM tool_calls GROUP BY name;
COMMENT ON VIEW tool_call_stats IS 'Calls, errors and latency by tool name';`;

const IS_PYDANTIC = `(jsonb_typeof(part->'part_kind') = 'string' AND coalesce(part->'type', part->'part_kind') = part->'part_kind')`;
const MEMBERS = ['functionCall', 'functionResponse', 'toolUse', 'toolResult'].map((name) => `WHEN jsonb_typeof(part->'${name}') = 'object' THEN '${name}'`);

const typelessParts = (isOtherError: string): string => `CREATE OR REPLACE VIEW tool_parts AS ${toolParts({
  type: `CASE WHEN part ? 'type' THEN ${TYPE} WHEN ${IS_PYDANTIC} THEN part->>'part_kind' ${MEMBERS.join(' ')} END`,
  filter: `CASE WHEN ${IS_PYDANTIC} THEN jsonb_typeof(part->'tool_name') = 'string' ELSE NOT part ? 'type' OR ${MAY_BE_TOOL} END`,
  isError: `(${IS_ERROR} OR (${IS_PYDANTIC} AND (type = 'retry-prompt' OR part->>'outcome' <> 'success')) IS TRUE${isOtherError})`,
})}`;

/** Adds the parts without a `type` (src/contexts/records/part-types.ts). */
export const TYPELESS_VIEWS = typelessParts('');

/** Adds the failed results of Bedrock and Gemini. */
export const NESTED_ERRORS = typelessParts(` OR (part#>>'{toolResult,status}' = 'error' OR part#>'{functionResponse,response,error}' NOT IN ('null', 'false', '""')) IS TRUE`);
