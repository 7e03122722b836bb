/**
 * Readers of one group's rows: single rows, and ranges in pages. Each page is one asynchronous read,
 * so the event loop runs between pages. A page continues after the last row of the one before.
 */
import type { GroupId } from '../../raft/types.ts';
import { pages } from '../base/pages.ts';
import { decodeConfig, decodeHeader } from '../contexts/index.ts';
import type { ContextHeader, RowKey, Rows, Table } from '../contexts/index.ts';
import type { ContextRow, ListTable } from './row-scans.ts';
import type { Storage } from './storage.ts';

interface Paging {
  readonly group: GroupId;
  /** Rows of a page. */
  readonly limit: number;
}

/** Bypasses the cache of contexts, so that background reads do not fill it with idle ones. */
export function rowsOf(storage: Pick<Storage, 'get'>, group: GroupId): Rows {
  return {
    get: (table, context, key) => storage.get(group, table, context, key),
    header: (context) => headerOf(storage, group, context) ?? undefined,
    config: (context) => decodeConfig(storage.get(group, 'config', context, '')) ?? undefined,
  };
}

export function headerOf(
  storage: Pick<Storage, 'get'>,
  group: GroupId,
  context: string,
): ContextHeader | null {
  return decodeHeader(storage.get(group, 'header', context, ''));
}

/** All contexts with their headers, in id order. */
export function contextPages(storage: Pick<Storage, 'contexts'>, { group, limit }: Paging) {
  return pages<ContextRow>(limit, (last) =>
    storage.contexts(group, last === undefined ? { limit } : { after: last.context, limit }),
  );
}

/** Ids in a table that has one row for a context, in id order. */
export function listedPages(
  storage: Pick<Storage, 'listed'>,
  {
    group,
    table,
    limit,
  }: Paging & { readonly table: Exclude<ListTable, 'draft' | 'metadata' | 'ledger'> },
) {
  return pages<string>(limit, (after) =>
    storage.listed(group, table, after === undefined ? { limit } : { after, limit }),
  );
}

/** Row keys of one context in a table, in order. `after` null: from the first. */
export function keyPages(
  storage: Pick<Storage, 'keys'>,
  {
    group,
    table,
    context,
    after,
    limit,
  }: Paging & { table: Table; context: string; after: RowKey | null },
) {
  return pages<RowKey>(limit, (last) =>
    storage.keys(group, table, context, { after: last ?? after, limit }),
  );
}
