/**
 * Keeps the archive from roles that stand for any visitor. Hosts with a REST API over Postgres grant
 * them every new table by default. The schema may have the operator's own tables, which stay as they are.
 */

/** Of Supabase, Neon and PostgREST's guide. */
const ROLES = ['anon', 'authenticated', 'anonymous', 'web_anon'];

/** The tables and views whose names do not begin with `fastpaca_`. */
const RELATIONS = `calls compactions context_labels contexts conversations current_messages
  message_vectors message_words messages model_call_messages model_calls tool_call_stats tool_calls
  tool_parts transcripts usage_daily`.split(/\s+/);

/** Run it in the transaction that creates a table or view. Only their owner can revoke. */
export const REVOKE_ANONYMOUS = `
DO $$
DECLARE
  statement text;
BEGIN
  FOR statement IN
    SELECT DISTINCT format('REVOKE ALL ON %s FROM %s CASCADE', c.oid::regclass,
      CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM pg_class c, aclexplode(relacl)
    WHERE relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = 'fastpaca_archive'::regclass)
      AND (starts_with(relname, 'fastpaca_') OR relname = ANY ('{${RELATIONS.join()}}'))
      AND (grantee = 0 OR pg_get_userbyid(grantee) = ANY ('{${ROLES.join()}}'))
      AND grantee <> relowner AND pg_has_role(relowner, 'USAGE')
  LOOP
    EXECUTE statement;
  END LOOP;
END $$`;
