/**
 * Migration 11: the authors of messages. A column without a default rewrites no table, and a view
 * that gains a last column keeps its grants and the views on it. Earlier releases leave the column
 * NULL, which is right: no message has an author until they have left the cluster.
 */
import { TRANSCRIPTS } from './views.ts';

/**
 * The first lock blocks no read or write, and waits long enough for autovacuum to yield. The others
 * give up before Postgres would end somebody's statement as a deadlock.
 */
export const AUTHORS_SCHEMA = `
SET LOCAL lock_timeout = '2s';
LOCK messages IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL lock_timeout = '500ms';
ALTER TABLE messages ADD author text COLLATE "C";
ALTER TABLE messages ALTER author SET STATISTICS 0;
COMMENT ON COLUMN messages.author IS 'The person whom its request named. NULL if it named nobody, or is erased';
CREATE OR REPLACE VIEW transcripts AS
SELECT ${TRANSCRIPTS.columns}, m.author
FROM ${TRANSCRIPTS.rows};
COMMENT ON VIEW context_labels IS 'Whose each context is, also where its metadata no longer says so';
COMMENT ON COLUMN context_labels.user_id IS 'The owner. NULL if several people share the context'`;
