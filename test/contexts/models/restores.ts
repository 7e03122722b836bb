/** Backups, purges and restores of context `c` in memory. */
import {
  encodeHeader,
  ERASED_TABLES,
  RESTORED_TABLES,
  type Command,
  type CommandOf,
  type Table,
} from '../../../src/contexts/index.ts';
import type { MemoryRows } from '../../support/contexts-fixture.ts';
import { decodeTracedAuthor } from '../../../src/contexts/index.ts';

export type Step = CommandOf<'restore'>;
export const PURGE: Command = { type: 'purge', context: 'c' };
export const DONE: Command = { type: 'purge_done', context: 'c' };

export function rowsOf({ stored }: MemoryRows): Step['rows'] {
  return [...stored].flatMap(([name, value]) => {
    const [table, , ...key] = name.split('|') as [Table, string, ...string[]];
    const keys = RESTORED_TABLES[table]?.keys;
    if (keys === undefined || (table === 'author' && !decodeTracedAuthor(value))) return [];
    return [{ table, key: keys === 'number' ? Number(key[0]) : key.join('|'), value }];
  });
}

/** The whole context in one step. */
export function stepOf(saved: MemoryRows, change: Partial<Step> = {}, header = saved.head): Step {
  const row = (table: Table): Uint8Array => saved.get(table, 'c', '') ?? new Uint8Array();
  const last = { header: encodeHeader(header), config: row('config'), erasures: row('purging') };
  const names = { type: 'restore', context: 'c', source: 'a', run: 1 } as const;
  return { ...names, isFirst: true, rows: rowsOf(saved), last, ...change };
}

export function completePurge(rows: MemoryRows): void {
  const left = rowsOf(rows).filter(({ table }) => ERASED_TABLES.includes(table));
  rows.run({ type: 'purge_step', context: 'c', rows: left });
  rows.run(DONE);
}

/** Ends the life of a context, and begins the next one from `step`. */
export function reborn(rows: MemoryRows, step: Step): void {
  rows.run(PURGE);
  completePurge(rows);
  rows.run(step);
}
