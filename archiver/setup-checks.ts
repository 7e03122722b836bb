/** Checks for settings of the connection that do less than an operator expects. */
import type { Client } from 'pg';
import { parseDatabase, type DatabaseConfig } from './connections/database-url.ts';
import type { ArchiveOptions } from './options.ts';
import { ArchiveSetupError, errorText } from './postgres.ts';
import { PostgresTls } from './connections/tls.ts';

interface Warning {
  readonly type: 'archive_tls_unverified' | 'archive_setting_ignored' | 'archive_unusable';
  readonly message: string;
}

/** Reads the TLS files and does not connect. */
export function connectionWarnings(config: DatabaseConfig): Warning[] {
  const settings = parseDatabase(config);
  const tls = new PostgresTls(settings);
  const warnings = settings.ignored.map((name): Warning => ({
    type: 'archive_setting_ignored',
    message: `the parameter ${JSON.stringify(name)} in the URL of the archive is not supported and has no effect`,
  }));
  const weakness = tls.weakness();
  if (weakness !== null) warnings.push({ type: 'archive_tls_unverified', message: weakness });
  try {
    if (tls.transports.includes('tls')) tls.options();
  } catch (error) {
    warnings.push({ type: 'archive_unusable', message: errorText(error) });
  }
  return warnings;
}

const SEARCH_PATH = `
SELECT current_setting('search_path') AS path, current_schema() AS schema,
  to_regclass('fastpaca_archive') IS NOT NULL AS "hasArchive"`;

/**
 * Keeps tables out of the wrong schema when a pooler drops the search_path of the URL. An archive
 * that is there already stays in use: it may hold trimmed messages. Throws ArchiveSetupError.
 */
export async function checkSearchPath(
  client: Client,
  wanted: string,
  log: ArchiveOptions['log'],
): Promise<void> {
  const {
    rows: [found],
  } = await client.query<{ path: string; schema: string | null; hasArchive: boolean }>(SEARCH_PATH);
  if (found === undefined) throw new Error('the query for the search_path returned no row');
  if ([firstSchema(found.path), found.schema].includes(firstSchema(wanted))) return;
  const problem = `the option search_path=${wanted} does not reach Postgres, probably because of a pooler`;
  if (!found.hasArchive)
    throw new ArchiveSetupError(`${problem}; use ALTER ROLE … SET search_path = ${wanted}`);
  log.warn(
    { type: 'archive_setting_ignored', schema: found.schema },
    `${problem}; the tables are in another schema, so remove the option`,
  );
}

function firstSchema(searchPath: string): string {
  const first = searchPath.split(',', 1)[0]?.trim() ?? '';
  return first.startsWith('"') ? first.slice(1, -1) : first.toLowerCase();
}

const NOT_DURABLE = `
SELECT name, current_setting('neon.tenant_id', true) IS NOT NULL AS "isNeon" FROM pg_settings
WHERE name IN ('fsync', 'full_page_writes') AND setting = 'off'`;

/** Neon turns both off, because its storage makes commits durable and not the disk of Postgres. */
export async function checkDurability(client: Client, log: ArchiveOptions['log']): Promise<void> {
  const { rows } = await client.query<{ name: string; isNeon: boolean }>(NOT_DURABLE);
  for (const { name } of rows.filter(({ isNeon }) => !isNeon)) {
    log.warn(
      { type: 'archive_not_durable', setting: name },
      `Postgres of the archive runs with ${name}=off: a crash can damage it, unless its storage makes commits durable, as that of Neon does`,
    );
  }
}
