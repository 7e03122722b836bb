/**
 * Migration 13: `calls.author`. A call refers to a message of its person
 * (src/contexts/records/people/callers.ts). Postgres reads it only for a query that uses the column.
 */
import { CALLS } from './views.ts';

/** The locks are those of authors.ts. A view that gains a last column keeps its grants. */
export const CALL_AUTHORS = `
SET LOCAL lock_timeout = '2s';
LOCK fastpaca_calls IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL lock_timeout = '500ms';
ALTER TABLE fastpaca_calls ADD author_seq bigint;
CREATE OR REPLACE VIEW calls AS
SELECT ${CALLS.columns},
  (SELECT m.author FROM messages m WHERE m.context_id = k.context_id AND m.seq = k.author_seq) AS author
FROM ${CALLS.rows};
COMMENT ON COLUMN calls.author IS 'The person whom its request named. NULL once her messages are erased'`;
