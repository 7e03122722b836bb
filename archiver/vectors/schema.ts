/**
 * The tables of recall by meaning. They need pgvector, so they are no numbered migration: a node with
 * an embedding model creates them. Triggers then keep them true, whichever node or release writes:
 *
 *   1. A vector goes in the transaction that edits, removes, erases or deletes its message.
 *   2. A message that lacks its vectors is in `fastpaca_unembedded`, or comes after the place in
 *      `fastpaca_embedding`.
 *   3. Each change of a message voids its ticket, and vectors are stored only for a valid ticket.
 */
import { grantToWriters } from '../facts/schema.ts';

const TABLES = ['message_vectors', 'fastpaca_unembedded', 'fastpaca_embedding'];

/** Always true. It makes a trigger depend on the tables, so that it cannot outlive one and fail every flush. */
const HAS_TABLES = TABLES.map((table) => `'${table}'::regclass IS NOT NULL`).join(' AND ');

/** Only messages without content have an empty role. */
export const isCurrent = (row: string): string =>
  `${row}.replaced_at_version IS NULL AND ${row}.role IS DISTINCT FROM ''`;

export interface FoundSchema {
  /** The schema of pgvector, which need not be in the search_path. */
  readonly extension: string | null;
  /** The statement that lets this role use that schema. Null if it needs none. */
  readonly missingGrant: string | null;
  readonly hasTables: boolean;
}

export const FIND_SCHEMA = `
SELECT (SELECT extnamespace::regnamespace::text FROM pg_extension WHERE extname = 'vector') AS extension,
  (SELECT format('GRANT USAGE ON SCHEMA %s TO %I', extnamespace::regnamespace, current_user) FROM pg_extension
    WHERE extname = 'vector' AND NOT has_schema_privilege(extnamespace, 'USAGE')) AS "missingGrant",
  EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('messages') AND tgname = 'outdate_vectors')
    AND EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('contexts') AND tgname = 'list_undeleted')
    AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass('message_vectors') AND attname = 'embedding') AS "hasTables"`;

/** In the archive's own schema, pgvector would keep a plain role from restoring a dump. */
export const CREATE_EXTENSION = `
DO $$ BEGIN
  IF has_schema_privilege(to_regnamespace('public'), 'CREATE') THEN
    CREATE EXTENSION IF NOT EXISTS vector SCHEMA public;
  ELSE
    CREATE EXTENSION IF NOT EXISTS vector;
  END IF;
END $$`;

const tables = (extension: string): string => `
CREATE TABLE message_vectors (
  seq bigint NOT NULL,
  inserted_at timestamptz NOT NULL,
  hash bigint NOT NULL,
  dimensions integer NOT NULL,
  context_id text COLLATE "C" NOT NULL,
  model text COLLATE "C" NOT NULL,
  embedding ${extension}.vector NOT NULL,
  PRIMARY KEY (context_id, seq, hash),
  FOREIGN KEY (context_id, seq) REFERENCES messages ON DELETE CASCADE
) WITH (toast_tuple_target = 8160);
ALTER TABLE message_vectors ALTER embedding SET STATISTICS 0, ALTER hash SET STATISTICS 0;
COMMENT ON TABLE message_vectors IS 'One vector for each piece of a current message, for recall. Goes with the message';
COMMENT ON COLUMN message_vectors.hash IS 'CRC-32 of the piece';

CREATE TABLE fastpaca_unembedded (
  seq bigint NOT NULL,
  priority timestamptz NOT NULL,
  ticket uuid NOT NULL DEFAULT gen_random_uuid(),
  context_id text COLLATE "C" NOT NULL,
  PRIMARY KEY (context_id, seq),
  FOREIGN KEY (context_id, seq) REFERENCES messages ON DELETE CASCADE
);
CREATE INDEX fastpaca_unembedded_priority ON fastpaca_unembedded (priority);
COMMENT ON TABLE fastpaca_unembedded IS 'Messages that wait for their vectors';

CREATE TABLE fastpaca_embedding (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  model text NOT NULL,
  dimensions integer NOT NULL,
  context_id text COLLATE "C" DEFAULT '',
  seq bigint DEFAULT 0
);
COMMENT ON TABLE fastpaca_embedding IS 'The embedding model, and the last message that was listed for it. NULL once all are'`;

const TRIGGERS = `
CREATE OR REPLACE FUNCTION fastpaca_outdate_vectors() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF TG_OP = 'UPDATE' THEN
    DELETE FROM fastpaca_unembedded WHERE context_id = OLD.context_id AND seq = OLD.seq;
    DELETE FROM message_vectors WHERE context_id = OLD.context_id AND seq = OLD.seq;
  END IF;
  IF ${isCurrent('NEW')} THEN
    INSERT INTO fastpaca_unembedded (context_id, seq, priority) VALUES (NEW.context_id, NEW.seq, NEW.inserted_at)
    ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER list_unembedded AFTER INSERT ON messages
  FOR EACH ROW WHEN (${HAS_TABLES}) EXECUTE FUNCTION fastpaca_outdate_vectors();
-- A vote changes only the metadata, and keeps the vectors. Where parts are NULL, only the body has the text.
-- An edit counts even with equal parts: the vectors can be of a text in between, which only the store had.
CREATE TRIGGER outdate_vectors AFTER UPDATE OF body, replaced_at_version ON messages
  FOR EACH ROW WHEN (${HAS_TABLES} AND (NEW.parts IS NULL
    OR (NEW.role, NEW.parts, NEW.edited_at, NEW.replaced_at_version) IS DISTINCT FROM (OLD.role, OLD.parts, OLD.edited_at, OLD.replaced_at_version)))
  EXECUTE FUNCTION fastpaca_outdate_vectors();

CREATE OR REPLACE FUNCTION fastpaca_list_undeleted() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO fastpaca_unembedded (context_id, seq, priority)
  SELECT context_id, seq, inserted_at FROM messages m WHERE context_id = NEW.id AND ${isCurrent('m')}
  ON CONFLICT (context_id, seq) DO UPDATE SET ticket = excluded.ticket;
  RETURN NULL;
END $$;
CREATE TRIGGER list_undeleted AFTER UPDATE ON contexts
  FOR EACH ROW WHEN (${HAS_TABLES} AND OLD.status = 'tombstoned' AND NEW.status = 'active')
  EXECUTE FUNCTION fastpaca_list_undeleted();

CREATE OR REPLACE FUNCTION fastpaca_embed_again() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE format('DELETE FROM %I.fastpaca_embedding', TG_TABLE_SCHEMA);
  RETURN NULL;
END $$;
CREATE TRIGGER embed_again AFTER TRUNCATE ON message_vectors EXECUTE FUNCTION fastpaca_embed_again();
CREATE TRIGGER embed_again AFTER TRUNCATE ON fastpaca_unembedded EXECUTE FUNCTION fastpaca_embed_again()`;

/** In the order of a flush, which waits behind them. */
export const LOCK_SOURCES = `
SET LOCAL lock_timeout = '2s';
LOCK contexts, messages IN SHARE ROW EXCLUSIVE MODE`;

/** Remains of the tables go first: without the triggers, they may have vectors of erased text. */
export function createTables(extension: string): string {
  const names = TABLES.join(', ');
  const drop = `DROP TABLE IF EXISTS ${names} CASCADE`;
  return [drop, tables(extension), TRIGGERS, grantToWriters(names)].join(';');
}
