/** Finds purged contexts by their stage, and the rows that they have left. */
import type { GroupId } from '../../raft/types.ts';
import { incarnationOf, PURGE_STEP_ROWS_MAX } from '../contexts/index.ts';
import type { CommandOf, RowKey, Table } from '../contexts/index.ts';
import { headerOf, keyPages, listedPages, type Storage } from '../storage/index.ts';

const PAGE_CONTEXTS = 128;

export interface Purged {
  readonly context: string;
  /** The time of the purge. A command that names it spares a later life of the id. */
  readonly incarnation: number;
}

export async function* listPurged(
  storage: Pick<Storage, 'listed' | 'get'>,
  group: GroupId,
  table: 'expired' | 'uncleaned' | 'reserved',
): AsyncGenerator<Purged> {
  for await (const page of listedPages(storage, { group, table, limit: PAGE_CONTEXTS })) {
    for (const context of page) {
      // It may have moved on since the page was read.
      if (storage.get(group, table, context, '') === undefined) continue;
      const header = headerOf(storage, group, context);
      if (header?.status === 'purged') yield { context, incarnation: incarnationOf(header) };
    }
  }
}

/** The commands that delete the context's rows in these tables. Most contexts need one. */
export async function* purgeSteps(
  storage: Pick<Storage, 'keys'>,
  { context, incarnation }: Purged,
  { group, tables }: { readonly group: GroupId; readonly tables: readonly Table[] },
): AsyncGenerator<CommandOf<'purge_step'>> {
  const step = { type: 'purge_step', context, incarnation } as const;
  const limit = PURGE_STEP_ROWS_MAX;
  const rows: { table: Table; key: RowKey }[] = [];
  for (const table of tables) {
    for await (const keys of keyPages(storage, { group, table, context, after: null, limit })) {
      rows.push(...keys.map((key) => ({ table, key })));
      while (rows.length >= limit) yield { ...step, rows: rows.splice(0, limit) };
    }
  }
  if (rows.length > 0) yield { ...step, rows };
}
