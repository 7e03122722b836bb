-- Queries for the archive. docs/archive.md describes the tables and views.

-- Messages and tokens by day
SELECT day, sum(messages) AS messages, sum(tokens) AS tokens
FROM usage_daily GROUP BY day ORDER BY day;

-- Tokens by role
SELECT role, sum(messages) AS messages, sum(tokens) AS tokens,
  round(sum(tokens) / sum(messages), 1) AS tokens_per_message
FROM usage_daily GROUP BY role ORDER BY tokens DESC;

-- The longest conversations
SELECT id, messages, user_messages, duration FROM conversations ORDER BY messages DESC LIMIT 20;

-- Cost by channel, which is in the context's metadata
SELECT coalesce(metadata->>'channel', 'none') AS channel, count(*) AS conversations,
  sum(tokens) AS tokens
FROM conversations GROUP BY channel ORDER BY tokens DESC;

-- Distribution of conversation lengths
SELECT percentile_disc(ARRAY[0.5, 0.9, 0.99]) WITHIN GROUP (ORDER BY messages)
    AS messages_p50_p90_p99,
  percentile_disc(ARRAY[0.5, 0.9, 0.99]) WITHIN GROUP (ORDER BY tokens) AS tokens_p50_p90_p99
FROM conversations;

-- Active conversations by hour, last week
SELECT date_trunc('hour', inserted_at) AS hour, count(DISTINCT context_id) AS conversations
FROM current_messages WHERE inserted_at > now() - interval '7 days' GROUP BY hour ORDER BY hour;

-- Estimated cost of the last 30 days at $2.50 (input) and $10 (output) a million tokens, each
-- message read once
SELECT round(sum(tokens) FILTER (WHERE role = 'assistant') * 10.0 / 1e6
  + sum(tokens) FILTER (WHERE role <> 'assistant') * 2.5 / 1e6, 4) AS dollars
FROM usage_daily WHERE day > current_date - 30;

-- Calls that failed most recently, with their input
SELECT context_id, seq, result_seq, name,
  coalesce(call->'input', call->'arguments', call->'function'->'arguments') AS input, answered_at
FROM tool_calls WHERE is_error ORDER BY answered_at DESC LIMIT 20;

-- Calls that never got a result
SELECT context_id, seq, name, called_at
FROM tool_calls WHERE result_seq IS NULL ORDER BY called_at DESC LIMIT 20;

-- Latency by tool, today and before
SELECT name, percentile_cont(0.95) WITHIN GROUP (ORDER BY latency)
    FILTER (WHERE called_at > now() - interval '1 day') AS today,
  percentile_cont(0.95) WITHIN GROUP (ORDER BY latency)
    FILTER (WHERE called_at <= now() - interval '1 day') AS before
FROM tool_calls GROUP BY name ORDER BY name;

-- Conversations with the most tool calls
SELECT context_id, count(*) AS calls, count(DISTINCT name) AS tools,
  count(*) FILTER (WHERE is_error) AS errors
FROM tool_calls GROUP BY context_id ORDER BY calls DESC LIMIT 20;

-- Tokens saved by compact calls
SELECT count(*) AS compactions, count(DISTINCT context_id) AS conversations,
  sum(tokens_before - tokens_after) AS tokens_saved,
  round(avg(tokens_after::numeric / nullif(tokens_before, 0)), 3) AS share_kept
FROM compactions;

-- One conversation as text
SELECT seq, role,
  coalesce(string_agg(part->>'text', E'\n' ORDER BY ordinal)
    FILTER (WHERE part->>'type' = 'text'), '') AS text
FROM current_messages
  CROSS JOIN LATERAL jsonb_array_elements(parts) WITH ORDINALITY AS p(part, ordinal)
WHERE context_id = 'bike-shop-1' GROUP BY seq, role ORDER BY seq;

-- Full-text search, as GET /v1/search does it
SELECT context_id, seq, role FROM current_messages JOIN message_words USING (context_id, seq)
WHERE words @@ fastpaca_query(ARRAY['workshop', 'calendar']) ORDER BY inserted_at DESC LIMIT 20;

-- One conversation as the API returns it, one message a line
SELECT convert_from(body, 'UTF8') AS line
FROM current_messages WHERE context_id = 'bike-shop-1' ORDER BY seq;

-- Messages without parts or metadata, because jsonb refused them
SELECT context_id, seq, role, octet_length(body) AS bytes
FROM messages WHERE parts IS NULL OR metadata IS NULL ORDER BY inserted_at DESC LIMIT 20;
