/** Reads a context's rows as the nodes have them, or from its image. */
import type { Rows } from '../../src/contexts/records/index.ts';
import type { ArchiveNode } from '../backlog.ts';
import { ArchiveMiss, ArchivePages, isStillNeeded } from '../archive-reads.ts';
import { readImage } from '../images/queries.ts';
import type { Queryable } from '../postgres.ts';

interface Source {
  readonly db: Queryable;
  readonly node: Pick<ArchiveNode, 'rowsOf'>;
  readonly context: string;
  /** Pages that earlier reads have fetched. */
  readonly pages?: ArchivePages;
}

/** Null if the context's image is lost. */
export async function readOwn<T>(
  { db, node, context, pages = new ArchivePages() }: Source,
  read: (rows: Rows) => T,
): Promise<T | null> {
  for (;;) {
    try {
      return read(pages.over(node.rowsOf(context)));
    } catch (error) {
      if (!(error instanceof ArchiveMiss) || error.need.what !== 'image') throw error;
      const { need } = error;
      const part = await readImage(db, need, need);
      if (part !== null) pages.image.add(need.digest, need.from, part);
      else if (isStillNeeded(node.rowsOf(context), context, need)) return null;
    }
  }
}
