/**
 * Migration 13: the index of words heals. Triggers list the messages whose words somebody has
 * deleted in `fastpaca_unindexed`, and nodes of any release index them as they do new ones.
 *
 * The triggers run as the deleting role. If it may not write to `fastpaca_unindexed`, the deletion
 * fails. The words of a deleted or erased message go inside another trigger, and list nothing.
 */
import { WRITES_FACTS } from '../facts/schema.ts';
import { RANGE_MESSAGES } from '../search.ts';

/** Ranges are indexed in the order of their ids, so new messages do not wait for the later ones. */
const LATE_IDS = 2n ** 62n;
/** The migration looks for a loss among so many messages. */
const SAMPLED_MESSAGES = 1000;
/** Listing more could take longer than the migration may. */
const MIGRATED_CONTEXTS_MAX = 1_000_000;

const LIST_ALL = `
    DELETE FROM fastpaca_unindexed WHERE id > ${LATE_IDS};
    INSERT INTO fastpaca_unindexed (id, context_id, from_seq, to_seq) OVERRIDING SYSTEM VALUE
    SELECT ${LATE_IDS} + row_number() OVER (), id, seq, least(seq + ${RANGE_MESSAGES - 1}, last_seq)
    FROM contexts, generate_series(1, last_seq, ${RANGE_MESSAGES}) AS seq WHERE status <> 'purged'`;

/** The triggers are created in the order in which the indexing locks their tables. */
const TRIGGERS = `
SET LOCAL lock_timeout = '2s';
CREATE FUNCTION fastpaca_list_lost_words() RETURNS trigger LANGUAGE plpgsql SET search_path = '' AS $$
DECLARE
  writes_facts constant text := current_setting('${WRITES_FACTS}', true);
BEGIN
  PERFORM set_config('search_path', quote_ident(TG_TABLE_SCHEMA), true);
  -- The messages still have their facts.
  PERFORM set_config('${WRITES_FACTS}', 'on', true);
  IF TG_OP = 'TRUNCATE' THEN${LIST_ALL};
  ELSIF EXISTS (SELECT FROM deleted) THEN
    INSERT INTO fastpaca_unindexed (context_id, from_seq, to_seq)
    SELECT context_id, min(seq), max(seq) FROM deleted GROUP BY context_id, seq / ${RANGE_MESSAGES};
  END IF;
  PERFORM set_config('${WRITES_FACTS}', coalesce(writes_facts, ''), true);
  RETURN NULL;
END $$;
CREATE TRIGGER list_truncated AFTER TRUNCATE ON fastpaca_unindexed EXECUTE FUNCTION fastpaca_list_lost_words();
CREATE TRIGGER list_truncated AFTER TRUNCATE ON message_words EXECUTE FUNCTION fastpaca_list_lost_words();
CREATE TRIGGER list_deleted AFTER DELETE ON message_words REFERENCING OLD TABLE AS deleted
  FOR EACH STATEMENT WHEN (pg_trigger_depth() = 0) EXECUTE FUNCTION fastpaca_list_lost_words()`;

const EARLIER_LOSS = `
DO $$
BEGIN
  IF EXISTS (
    SELECT FROM (SELECT context_id, seq, parts FROM messages ORDER BY context_id, seq LIMIT ${SAMPLED_MESSAGES}) AS m
    WHERE NOT EXISTS (SELECT FROM message_words w WHERE w.context_id = m.context_id AND w.seq = m.seq)
      AND NOT EXISTS (SELECT FROM fastpaca_unindexed u WHERE u.context_id = m.context_id AND m.seq BETWEEN from_seq AND to_seq)
      AND fastpaca_texts(parts) IS NOT NULL
  ) AND NOT EXISTS (SELECT FROM contexts OFFSET ${MIGRATED_CONTEXTS_MAX}) THEN
    PERFORM set_config('${WRITES_FACTS}', 'on', true);${LIST_ALL};
  END IF;
END $$`;

export const LOST_WORDS = `${TRIGGERS};${EARLIER_LOSS}`;
