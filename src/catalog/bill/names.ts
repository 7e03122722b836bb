/**
 * Finds the tenants and applications of a group in its metadata index and its ledgers. Both are
 * sorted by these names, so a scan skips from one name to the next and reads no context.
 */
import { ledgerName, storedId, tenantOf } from '../../contexts/index.ts';
import type { Storage } from '../../storage/index.ts';
import { APP_TERM_START } from '../indexes/layout.ts';

const READ_ROWS = 16;
/** No term and no name of a ledger begins with it. */
const HIGHEST = '\u{10ffff}';

export interface NameSource {
  readonly rows: Pick<Storage, 'listed'>;
  readonly group: number;
  /** The result has the first so many names, and may have later ones. */
  readonly limit: number;
}

interface Scan {
  readonly table: 'metadata' | 'ledger';
  readonly start: string;
  /** Null for a key beyond the range. */
  readonly nameOf: (key: string) => string | null;
  /** A bound above all keys with the same name. */
  readonly endOf: (key: string) => string;
}

/** `after` '': from the first. */
export function tenantsIn(source: NameSource, after: string): Promise<Set<string>> {
  const scan = {
    start: after === '' ? '' : storedId(after, HIGHEST),
    nameOf: (key: string) => tenantOf(key) || null,
    endOf: (key: string) => storedId(tenantOf(key), HIGHEST),
  };
  return namesIn(source, [
    { ...scan, table: 'metadata' },
    { ...scan, table: 'ledger' },
  ]);
}

/** The names are JSON strings, which sort as their keys do. */
export function appsIn(source: NameSource, tenant: string): Promise<Set<string>> {
  return namesIn(source, [
    appScan('metadata', storedId(tenant, APP_TERM_START)),
    appScan('ledger', ledgerName(tenant)),
  ]);
}

/** The applications that have calls in the ledger `name`, which is of a tenant or of one of them. */
export async function appsInLedger(
  source: Omit<NameSource, 'limit'>,
  name: string,
): Promise<string[]> {
  const start = ledgerName(tenantOf(name));
  const all = { ...source, limit: Number.MAX_SAFE_INTEGER };
  const found =
    name === start ? await skipScan(all, appScan('ledger', start)) : [name.slice(start.length)];
  return found.map((quoted) => JSON.parse(quoted) as string);
}

function appScan(table: Scan['table'], start: string): Scan {
  return {
    table,
    start,
    nameOf: (key) => (key.startsWith(start) ? key.slice(start.length).replace(/]$/, '') : null),
    endOf: (key) => key,
  };
}

async function namesIn(source: NameSource, scans: readonly Scan[]): Promise<Set<string>> {
  const found = await Promise.all(scans.map((scan) => skipScan(source, scan)));
  return new Set(found.flat());
}

async function skipScan({ rows, group, limit }: NameSource, scan: Scan): Promise<string[]> {
  const names = new Set<string>();
  let after = scan.start;
  while (names.size < limit) {
    const keys = await rows.listed(group, scan.table, { after, limit: READ_ROWS });
    if (keys.length === 0) break;
    for (const key of keys) {
      const name = scan.nameOf(key);
      if (name === null) return [...names];
      names.add(name);
      after = scan.endOf(key);
    }
  }
  return [...names];
}
