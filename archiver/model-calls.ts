/** Model calls in the archive: their table and view, and the calls that it lacks of a context. */
import {
  chargeOf,
  CostRows,
  hourTokensOf,
  isMeasured,
  isRefused,
  lacksCalls,
  unarchivedCallKey,
  type ArchiveAck,
  type ModelCall,
  type Rows,
} from '../src/contexts/records/index.ts';
import { columnsOf, textOfLiteral } from './parameters.ts';

/** Calls of one context in a flush. They are read in one turn, because a late report moves them. */
const CALLS_MAX = 1000;

/** Anthropic, Gemini, Bedrock and Pydantic AI put tool results into messages of the user. */
const isQuestion = (table: string): string => `${table}.role IN ('user', 'human')
    AND ${table}.parts @? '$[*] ? (@.type == "tool_result" || exists(@.functionResponse) || exists(@.toolResult)
      || @.part_kind == "tool-return" || @.part_kind == "retry-prompt")' IS NOT TRUE`;

/**
 * The view joins by equal keys only, so that it stays fast over the views of a tenant. `late` is a
 * question that was saved after its call, together with the answer.
 */
const callsView = (model: string, more: string): string => `VIEW model_call_messages AS
SELECT k.context_id, k.version, k.ordinal, k.step, k.called_at, (k.called_at AT TIME ZONE 'UTC')::date AS day,
  ${model}, k.input_tokens, k.cached_tokens, k.cache_write_tokens, k.output_tokens,
  c.metadata, q.seq AS question_seq, q.parts AS question, a.seq AS answer_seq, a.parts AS answer${more}
FROM model_calls k
JOIN contexts c ON c.id = k.context_id
LEFT JOIN (
  SELECT context_id, seq, max(seq) FILTER (WHERE ${isQuestion('messages')}) OVER (PARTITION BY context_id ORDER BY seq) AS question_seq
  FROM messages) AS asked ON asked.context_id = k.context_id AND asked.seq = k.last_seq
LEFT JOIN messages late ON late.context_id = k.context_id AND late.seq = k.last_seq + 1
  AND asked.question_seq IS DISTINCT FROM k.last_seq AND ${isQuestion('late')}
LEFT JOIN messages q ON q.context_id = k.context_id AND q.seq = coalesce(late.seq, asked.question_seq)
LEFT JOIN messages a ON a.context_id = k.context_id AND a.seq = coalesce(late.seq, k.last_seq) + 1
  AND a.role IN ('assistant', 'model', 'ai', 'bot')`;

export const CALLS_SCHEMA = `
CREATE TABLE model_calls (
  version bigint NOT NULL,
  ordinal bigint NOT NULL,
  called_at timestamptz NOT NULL,
  last_seq bigint NOT NULL,
  step bigint NOT NULL,
  input_tokens bigint NOT NULL,
  cached_tokens bigint NOT NULL,
  cache_write_tokens bigint NOT NULL,
  output_tokens bigint NOT NULL,
  context_id text COLLATE "C" NOT NULL,
  model text,
  PRIMARY KEY (context_id, version, ordinal)
);
ALTER TABLE model_calls ALTER model SET STATISTICS 0;
CREATE INDEX model_calls_called ON model_calls USING brin (called_at);
COMMENT ON TABLE model_calls IS 'Calls of models, as reported with usage';
COMMENT ON COLUMN model_calls.ordinal IS 'Position among the reports of its version, from 1';
COMMENT ON COLUMN model_calls.last_seq IS 'The newest message at that version';
COMMENT ON COLUMN model_calls.model IS 'Of the report, else of the context at that version';

CREATE ${callsView('coalesce(k.model, c.model) AS model', '')};
COMMENT ON VIEW model_call_messages IS 'Each call with its question and the first message of its answer, removed or not'`;

const SOURCES = ', k.call_id, k.provider, k.service_tier, k.cache_write_1h_tokens, k.unmeasured';

export const CALL_SOURCES = `
ALTER TABLE model_calls ADD call_id text, ADD provider text, ADD service_tier text,
  ADD cache_write_1h_tokens bigint, ADD unmeasured boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN model_calls.cache_write_1h_tokens IS 'Among cache_write_tokens. Null if the report does not say';
COMMENT ON COLUMN model_calls.unmeasured IS 'The size of the call is unknown, and its counts are 0';
CREATE OR REPLACE ${callsView('k.model', SOURCES)}`;

export const CALL_CHARGES = `
ALTER TABLE model_calls ADD charged_usd numeric;
COMMENT ON COLUMN model_calls.charged_usd IS 'As the upstream of the gateway said. Null if it did not';
CREATE OR REPLACE ${callsView('k.model', `${SOURCES}, k.charged_usd`)}`;

/** The columns that a later report with the same id replaces. */
const REPORTED =
  'model, step, input_tokens, cached_tokens, cache_write_tokens, output_tokens, call_id, provider, service_tier, cache_write_1h_tokens, unmeasured, charged_usd';

/** Part of the writer's statement, whose `touched` has the contexts that are not purged. */
export const INSERT_CALLS = `
  INSERT INTO model_calls AS old (context_id, version, ordinal, called_at, last_seq, ${REPORTED})
  SELECT k.context_id, k.version, k.ordinal, to_timestamp(k.stamp_ms / 1000.0), k.last_seq,
    k.model, k.step, k.input, k.cached, k.written, k.output, k.call_id, k.provider, k.tier, nullif(k.hour, -1), k.measured = 0,
    trim_scale(nullif(k.nanos, -1) * 0.000000001)
  FROM unnest($38::text[], $39::text[], $40::int8[], $41::int8[], $42::int8[], $43::int8[], $44::int8[], $45::int8[], $46::int8[], $47::int8[], $48::int8[],
      $49::text[], $50::text[], $51::text[], $52::int8[], $53::int8[], $54::int8[])
    AS k(context_id, model, version, ordinal, stamp_ms, last_seq, step, input, cached, written, output, call_id, provider, tier, hour, measured, nanos)
  JOIN touched ON touched.id = k.context_id
  ON CONFLICT (context_id, version, ordinal) DO UPDATE SET (${REPORTED}) = (${REPORTED.replaceAll(/\w+/g, 'excluded.$&')})
  WHERE excluded.input_tokens + excluded.output_tokens > old.input_tokens + old.output_tokens`;

interface ArchiveCall extends ModelCall {
  readonly context: string;
  /** '': unknown. */
  readonly model: string;
  readonly ordinal: number;
}

export interface CallSlice {
  readonly rows: readonly ArchiveCall[];
  readonly ack: NonNullable<ArchiveAck['calls']>;
}

/** The first calls that the archive may lack; undefined if it has all. */
export function unarchivedCalls(rows: Rows, context: string): CallSlice | undefined {
  const header = rows.header(context);
  if (header === undefined || !lacksCalls(header)) return undefined;
  const stored = new CostRows(rows, context);
  const from = unarchivedCallKey(header);
  const upto = Math.min(stored.end, from + CALLS_MAX);
  const calls: ArchiveCall[] = [];
  for (let key = from; key < upto; key++) {
    const call = stored.at(key)?.call;
    // The row passed its checksum, so this is a bug.
    if (call === undefined) throw new Error('a row of a model call does not decode');
    const { version } = call.usage;
    const last = calls.at(-1);
    const inVersion = last?.usage.version === version ? last.ordinal : 0;
    const before = last === undefined ? key - stored.keyOf(version) : inVersion;
    calls.push({ ...call, context, model: stored.modelOf(call), ordinal: before + 1 });
  }
  return { rows: calls, ack: { upto, end: stored.end + (header.callMarks?.corrected ?? 0) } };
}

/** Parameters of INSERT_CALLS. Refused calls are left out, so that no sum in SQL counts them. */
export function callColumns(calls: readonly ArchiveCall[]): Buffer[] {
  const { texts, integers } = columnsOf(calls.filter(({ usage }) => !isRefused(usage)));
  return [
    texts(({ context }) => Buffer.from(context)),
    texts(({ model }) => nameOf(model)),
    integers(({ usage }) => usage.version),
    integers(({ ordinal }) => ordinal),
    integers(({ stampMs }) => stampMs),
    integers(({ lastSeq }) => lastSeq),
    integers(({ usage }) => usage.details?.step ?? 0),
    integers(({ usage }) => usage.inputTokens),
    integers(({ usage }) => usage.cachedTokens),
    integers(({ usage }) => usage.details?.cacheWriteTokens ?? 0),
    integers(({ usage }) => usage.outputTokens),
    texts(({ usage }) => nameOf(usage.details?.billing?.id)),
    texts(({ usage }) => nameOf(usage.details?.billing?.provider)),
    texts(({ usage }) => nameOf(usage.details?.billing?.tier)),
    integers(({ usage }) => hourTokensOf(usage) ?? -1),
    integers(({ usage }) => Number(isMeasured(usage))),
    integers(({ usage }) => chargeOf(usage) ?? -1),
  ];
}

function nameOf(name = ''): Uint8Array | null {
  return name === '' ? null : textOfLiteral(Buffer.from(JSON.stringify(name)));
}
