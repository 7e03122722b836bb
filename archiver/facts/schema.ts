/**
 * Migration 8: tables for the facts that nodes write beside messages and calls, so that SQL derives
 * nothing from JSON. They begin empty, so the migration takes no longer for a large archive.
 *
 *   1. Stored facts are never stale. Triggers delete them when any client changes their source row.
 *   2. A fact that is missing is listed in `fastpaca_unfilled`, or its context comes after
 *      `fastpaca_backfill.listed_upto`. backfill.ts adds it.
 *   3. Views of facts raise an error while facts are missing (`fastpaca_filled`).
 *
 * New columns in `contexts` or `model_calls`, such as `user_id` or `status`, would make queries
 * ambiguous that work today. Columns with content have no statistics: see ../no-content-in-statistics.ts.
 */

/** A transaction sets it to `on` if it writes the facts of its rows. */
export const WRITES_FACTS = 'fastpaca.writes_facts';

/** In an order that no statement of a node crosses. Reads wait behind a lock that is asked for. */
const LOCKS = `
SET LOCAL lock_timeout = '2s';
LOCK contexts, fastpaca_unindexed IN SHARE ROW EXCLUSIVE MODE;
LOCK message_words, messages`;

const COPIES = `
ALTER TABLE messages ADD is_copy boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN messages.is_copy IS 'A fork or the gateway has copied it from another context'`;

const TOOLS = `
CREATE TABLE fastpaca_tools (
  seq bigint NOT NULL,
  ordinal bigint NOT NULL,
  inserted_at timestamptz NOT NULL,
  call_seq bigint,
  call_ordinal bigint,
  is_current boolean NOT NULL,
  is_copy boolean NOT NULL,
  is_error boolean NOT NULL,
  shares_id boolean NOT NULL,
  context_id text COLLATE "C" NOT NULL,
  kind text NOT NULL,
  type text,
  call_id text COLLATE "C" NOT NULL,
  name text,
  PRIMARY KEY (context_id, seq, ordinal),
  FOREIGN KEY (context_id, seq) REFERENCES messages ON DELETE CASCADE
);
ALTER TABLE fastpaca_tools ALTER type SET STATISTICS 0, ALTER call_id SET STATISTICS 0, ALTER name SET STATISTICS 0;
CREATE INDEX fastpaca_tools_called ON fastpaca_tools (inserted_at) WHERE kind <> 'result';
CREATE INDEX fastpaca_tools_results ON fastpaca_tools (context_id, call_id, seq, ordinal) WHERE kind = 'result';
COMMENT ON TABLE fastpaca_tools IS 'Tool calls and results, as the nodes read them. Query tool_calls instead';

CREATE FUNCTION fastpaca_outdate_tools() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  -- Each edit and erasure changes the head.
  IF NEW.row_head <> OLD.row_head THEN
    DELETE FROM fastpaca_tools WHERE context_id = OLD.context_id AND seq = OLD.seq;
  ELSE
    UPDATE fastpaca_tools SET is_current = NEW.replaced_at_version IS NULL, is_copy = NEW.is_copy
    WHERE context_id = OLD.context_id AND seq = OLD.seq;
  END IF;
  RETURN NEW;
END $$;
-- BEFORE, because the same statement may go on to insert the new facts.
CREATE TRIGGER outdate_tools BEFORE UPDATE ON messages FOR EACH ROW EXECUTE FUNCTION fastpaca_outdate_tools()`;

const LABELS = `
CREATE TABLE fastpaca_labels (
  context_id text COLLATE "C" PRIMARY KEY REFERENCES contexts ON DELETE CASCADE,
  tenant text COLLATE "C",
  app text COLLATE "C",
  user_id text COLLATE "C",
  session_id text COLLATE "C",
  continues text COLLATE "C",
  plain_id text COLLATE "C" NOT NULL,
  incarnation bigint NOT NULL,
  config_revision bigint NOT NULL,
  version bigint NOT NULL,
  branches int8multirange
) WITH (fillfactor = 90);
ALTER TABLE fastpaca_labels ALTER app SET STATISTICS 0, ALTER user_id SET STATISTICS 0, ALTER session_id SET STATISTICS 0,
  ALTER continues SET STATISTICS 0;
CREATE INDEX fastpaca_labels_user ON fastpaca_labels (user_id) WHERE user_id IS NOT NULL;
CREATE INDEX fastpaca_labels_session ON fastpaca_labels (session_id) WHERE session_id IS NOT NULL;
CREATE INDEX fastpaca_labels_beside ON fastpaca_labels (context_id) INCLUDE (continues) WHERE continues IS NOT NULL;
CREATE INDEX fastpaca_labels_id ON fastpaca_labels (plain_id);
COMMENT ON TABLE fastpaca_labels IS 'Query context_labels instead'`;

const CALLS = `
CREATE TABLE fastpaca_calls (
  version bigint NOT NULL,
  ordinal bigint NOT NULL,
  called_at timestamptz NOT NULL,
  last_seq bigint NOT NULL,
  step bigint NOT NULL,
  input_tokens bigint NOT NULL,
  cached_tokens bigint NOT NULL,
  cache_write_tokens bigint NOT NULL,
  cache_write_1h_tokens bigint,
  output_tokens bigint NOT NULL,
  first_token_ms bigint,
  duration_ms bigint,
  day date GENERATED ALWAYS AS ((called_at AT TIME ZONE 'UTC')::date) STORED,
  unmeasured boolean NOT NULL,
  refused boolean NOT NULL,
  context_id text COLLATE "C" NOT NULL,
  call_id text,
  provider text,
  model text,
  service_tier text,
  charged_usd numeric,
  usd numeric,
  status text,
  error jsonb,
  PRIMARY KEY (context_id, version, ordinal)
);
ALTER TABLE fastpaca_calls ALTER call_id SET STATISTICS 0, ALTER model SET STATISTICS 0, ALTER error SET STATISTICS 0;
CREATE INDEX fastpaca_calls_called ON fastpaca_calls (called_at);
CREATE INDEX fastpaca_calls_day ON fastpaca_calls (day);
COMMENT ON TABLE fastpaca_calls IS 'Model calls with their price and result, refused ones too. Query calls instead';

CREATE FUNCTION fastpaca_purge_facts() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  DELETE FROM fastpaca_labels WHERE context_id = NEW.id;
  DELETE FROM fastpaca_calls WHERE context_id = NEW.id;
  RETURN NULL;
END $$;
CREATE TRIGGER purge_facts AFTER UPDATE ON contexts FOR EACH ROW WHEN (NEW.status = 'purged') EXECUTE FUNCTION fastpaca_purge_facts()`;

const LACKS_FACTS = `current_setting('${WRITES_FACTS}', true) IS DISTINCT FROM 'on'`;

/** Each flush of an earlier release writes its rows of `contexts`, and lists its messages for the search. */
const BACKFILL = `
CREATE TABLE fastpaca_backfill (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  listed_upto text COLLATE "C",
  has_old_views boolean NOT NULL DEFAULT true
);
INSERT INTO fastpaca_backfill (listed_upto) SELECT CASE WHEN EXISTS (SELECT FROM contexts) THEN '' END;
COMMENT ON COLUMN fastpaca_backfill.listed_upto IS 'Later contexts are not in fastpaca_unfilled yet. NULL once all are';

CREATE TABLE fastpaca_unfilled (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  from_seq bigint NOT NULL,
  to_seq bigint NOT NULL,
  due_at timestamptz NOT NULL DEFAULT now() + interval '1 minute',
  context_id text COLLATE "C" NOT NULL
);
COMMENT ON TABLE fastpaca_unfilled IS 'Messages that lack their facts. The seq 0 stands for labels and calls';
COMMENT ON COLUMN fastpaca_unfilled.due_at IS 'Until then, the gap is part of the archive''s usual lag';

CREATE FUNCTION fastpaca_list_unfilled() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF TG_TABLE_NAME = 'fastpaca_unindexed' THEN
    INSERT INTO fastpaca_unfilled (context_id, from_seq, to_seq) VALUES (NEW.context_id, NEW.from_seq, NEW.to_seq);
  ELSE
    INSERT INTO fastpaca_unfilled (context_id, from_seq, to_seq) VALUES (NEW.id, 0, 0);
  END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER list_unfilled AFTER INSERT OR UPDATE OF version ON contexts
  FOR EACH ROW WHEN (NEW.status <> 'purged' AND ${LACKS_FACTS}) EXECUTE FUNCTION fastpaca_list_unfilled();
CREATE TRIGGER list_unfilled AFTER INSERT ON fastpaca_unindexed
  FOR EACH ROW WHEN (${LACKS_FACTS}) EXECUTE FUNCTION fastpaca_list_unfilled();

CREATE FUNCTION fastpaca_assert_filled(is_filled boolean) RETURNS boolean LANGUAGE plpgsql STABLE PARALLEL SAFE AS $$
BEGIN
  IF is_filled THEN RETURN true; END IF;
  RAISE 'this view is incomplete: the nodes are still reading what an earlier release has archived'
    USING ERRCODE = 'object_not_in_prerequisite_state',
      HINT = 'Upgrade all nodes, and try again later. SELECT count(*) FROM fastpaca_unfilled shows the progress.';
END $$;
CREATE VIEW fastpaca_filled AS SELECT fastpaca_assert_filled(
  NOT EXISTS (SELECT FROM fastpaca_backfill WHERE listed_upto IS NOT NULL)
  AND NOT EXISTS (SELECT FROM fastpaca_unfilled WHERE due_at < now())) AS is_filled`;

/** Nodes that do not own the archive go on writing, and the triggers run with their rights. */
export const grantToWriters = (tables: string): string => `
DO $$
DECLARE
  writer text;
BEGIN
  FOR writer IN
    SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
    FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
    WHERE oid = 'messages'::regclass AND privilege_type = 'INSERT'
  LOOP
    EXECUTE 'GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON ${tables} TO ' || writer;
  END LOOP;
END $$`;

const GRANTS = grantToWriters(
  'fastpaca_tools, fastpaca_calls, fastpaca_labels, fastpaca_backfill, fastpaca_unfilled, fastpaca_filled',
);

export const FACTS_SCHEMA = [LOCKS, COPIES, TOOLS, LABELS, CALLS, BACKFILL, GRANTS].join(';');
