/** Writes one context again while its group's erasures go on. */
import { erasedSeqs } from '../../src/contexts/records/index.ts';
import type { ArchiveNode } from '../backlog.ts';
import type { ArchiveOptions } from '../options.ts';
import type { GroupWriter } from '../positions/group-writer.ts';
import { StaleProof } from '../positions/ports.ts';
import type { Queryable } from '../postgres.ts';
import type { PostgresWriters } from '../proved-client.ts';
import { ContextRepair } from './context-repair.ts';

export interface RewriteOptions extends Pick<ArchiveOptions, 'log'> {
  readonly node: ArchiveNode;
  readonly writers: Pick<PostgresWriters, 'transact'>;
}

/**
 * An erasure finds no missing row, so text that was read before it must not be written after it.
 * Transactions of groups run one at a time, and each of these checks that no erasure has begun.
 * Throws StaleProof if one has, and errors of Postgres.
 */
export function rewrite(
  context: string,
  writer: GroupWriter,
  options: RewriteOptions,
): AsyncIterable<void> {
  const rows = options.node.rowsOf(context);
  const erased = (): string => erasedSeqs(rows, context).join();
  const before = rows.header(context)?.erasing === true ? null : erased();
  const client: Queryable = {
    query: (text, values) =>
      options.writers.transact([writer], (db) => {
        if (erased() !== before) throw new StaleProof('an erasure has overtaken the rewrite');
        return db.query(text, values);
      }),
  };
  return new ContextRepair(client, context, options).run();
}
