/**
 * Keeps content out of Postgres' statistics. ANALYZE copies whole values into pg_statistic, where
 * they outlast their rows. This is no numbered migration: nodes of any version work with and
 * without it, and it may have to wait for a lock or for an operator.
 */
import type { ArchiveOptions } from './options.ts';
import { StaleProof } from './positions/ports.ts';
import { errorText, isBlocked, type Queryable } from './postgres.ts';

/** Columns that an erasure empties. Context ids stay reserved, and the planner needs them. */
const CONTENT_COLUMNS = {
  contexts: ['policy', 'model', 'metadata'],
  messages: ['role', 'id', 'parts', 'metadata', 'body', 'row_head'],
  message_words: ['words'],
  model_calls: ['call_id'],
};

const NAMES = Object.entries(CONTENT_COLUMNS).flatMap(([table, columns]) =>
  columns.map((column) => `('${table}'::regclass, '${column}')`),
);

const SAMPLED = `
SELECT a.*, EXISTS (
    SELECT FROM pg_stats s WHERE (s.schemaname, s.tablename, s.attname) = (n.nspname, c.relname, a.attname)
  ) AS has_statistics
FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE (a.attrelid, a.attname) IN (${NAMES.join(', ')}) AND a.attstattarget IS DISTINCT FROM 0`;

/**
 * Only a superuser may delete from pg_statistic. The owner gets the same by giving a column the type
 * that it has, which rewrites nothing. Postgres refuses that while a view or a trigger uses the
 * column. So triggers are dropped and views select NULLs meanwhile, which keeps their grants.
 */
const RETYPE = `
FOR used IN
  SELECT DISTINCT d.classid, d.objid FROM pg_depend d
  JOIN (${SAMPLED}) a ON (d.refclassid, d.refobjid, d.refobjsubid) = ('pg_class'::regclass, a.attrelid, a.attnum)
  WHERE a.has_statistics AND d.classid IN ('pg_rewrite'::regclass, 'pg_trigger'::regclass)
LOOP
  IF used.classid = 'pg_trigger'::regclass THEN
    SELECT format('DROP TRIGGER %I ON %s', tgname, tgrelid::regclass),
      restores || pg_get_triggerdef(oid) || format('ALTER TABLE %s %s TRIGGER %I', tgrelid::regclass,
        CASE tgenabled WHEN 'D' THEN 'DISABLE' WHEN 'R' THEN 'ENABLE REPLICA' WHEN 'A' THEN 'ENABLE ALWAYS' ELSE 'ENABLE' END, tgname)
    INTO command, restores FROM pg_trigger WHERE oid = used.objid;
  ELSE
    SELECT format('CREATE OR REPLACE VIEW %s AS SELECT %s', c.oid::regclass, (
        SELECT string_agg(format('NULL::%s%s AS %I', format_type(atttypid, atttypmod),
          ' COLLATE ' || nullif(attcollation, 0)::regcollation, attname), ', ' ORDER BY attnum)
        FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0)),
      restores || format('CREATE OR REPLACE VIEW %s %s AS %s', c.oid::regclass,
        'WITH (' || array_to_string(c.reloptions, ', ') || ')', pg_get_viewdef(c.oid))
    INTO command, restores FROM pg_rewrite r JOIN pg_class c ON c.oid = r.ev_class WHERE r.oid = used.objid;
  END IF;
  EXECUTE command;
END LOOP;
FOR col IN SELECT * FROM (${SAMPLED}) a WHERE has_statistics LOOP
  command := format('ALTER TABLE %s ALTER %I ', col.attrelid::regclass, col.attname);
  EXECUTE command || 'TYPE ' || format_type(col.atttypid, col.atttypmod);
  -- A new type resets these two.
  EXECUTE command || 'SET STORAGE '
    || CASE col.attstorage WHEN 'x' THEN 'EXTENDED' WHEN 'e' THEN 'EXTERNAL' WHEN 'm' THEN 'MAIN' ELSE 'PLAIN' END;
  EXECUTE command || 'SET COMPRESSION '
    || CASE col.attcompression WHEN 'l' THEN 'lz4' WHEN 'p' THEN 'pglz' ELSE 'DEFAULT' END;
END LOOP;
FOREACH command IN ARRAY restores LOOP EXECUTE command; END LOOP`;

/**
 * One transaction, because statistics that are turned off but not deleted would stay for ever. The
 * first lock blocks no read or write, and waits long enough for autovacuum to yield. The time limit
 * also bounds the rebuild of an operator's expression index, which a new type causes.
 */
const STOP_SAMPLING = `
SET LOCAL lock_timeout = '2s';
LOCK ${Object.keys(CONTENT_COLUMNS).join(', ')} IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL statement_timeout = '3s';
SET LOCAL lock_timeout = '500ms';
DO $$
DECLARE
  col record;
  used record;
  command text;
  restores text[] := '{}';
BEGIN
  IF has_table_privilege('pg_statistic', 'DELETE') THEN
    DELETE FROM pg_statistic WHERE (starelid, staattnum) IN (SELECT attrelid, attnum FROM (${SAMPLED}) a);
  ELSE ${RETYPE};
  END IF;
  FOR col IN ${SAMPLED} LOOP
    EXECUTE format('ALTER TABLE %s ALTER %I SET STATISTICS 0', col.attrelid::regclass, col.attname);
  END LOOP;
END $$`;

/**
 * Deletes the statistics of content and turns them off, or logs why it cannot. Returns false if
 * another session was in the way, so that a later try can succeed.
 */
export async function stopSampling(
  client: Queryable,
  { migrate, log }: { readonly migrate: boolean; readonly log: ArchiveOptions['log'] },
): Promise<boolean> {
  if ((await client.query(SAMPLED)).rows.length === 0) return true;
  const warn = (reason: string): void =>
    log.warn(
      { type: 'archive_statistics_kept', reason },
      'statistics of Postgres can keep erased text; see "Postgres" in docs/retention.md',
    );
  if (!migrate) {
    warn('they are still on; start one node with MIGRATE_ON_BOOT=true');
    return true;
  }
  try {
    await client.query(STOP_SAMPLING);
    return true;
  } catch (error) {
    if (error instanceof StaleProof) throw error;
    warn(errorText(error));
    return !isBlocked(error);
  }
}
