/** Types of a comparison of one context with the archive, and reads of the nodes' side. */
import type { ContextHeader, Rows } from '../../src/contexts/records/index.ts';
import type { ArchiveNode } from '../backlog.ts';
import { ColdMiss, ColdPages } from '../cold-reads.ts';
import { readImage } from '../images/queries.ts';
import type { Queryable } from '../postgres.ts';

export type SurplusNode = Pick<ArchiveNode, 'groupOf' | 'rowsOf' | 'renderMessage'>;

/** Rows of the archive, by kind. */
export interface Surplus {
  contexts: number;
  messages: number;
  compactions: number;
  calls: number;
  images: number;
}

export interface Change {
  readonly deletes: Partial<Surplus>;
  apply(client: Queryable): Promise<unknown>;
}

export interface Compared {
  readonly db: Queryable;
  readonly node: SurplusNode;
  readonly context: string;
  readonly header: ContextHeader;
  /** The nodes have archived the messages up to `seq`, and the changes up to `version`. */
  readonly seq: number;
  readonly version: number;
  /** No row under this id belongs to the nodes' context. */
  readonly isForeign: boolean;
}

export function statement(sql: string, values: unknown[], deletes: Partial<Surplus> = {}): Change {
  return { deletes, apply: (client) => client.query(sql, values) };
}

/** Runs `read` on the rows of the nodes, or of the context's image. Null if that image is lost. */
export async function readOwn<T>(
  { db, node, context }: Pick<Compared, 'db' | 'node' | 'context'>,
  read: (rows: Rows) => T,
): Promise<T | null> {
  const pages = new ColdPages();
  for (;;) {
    try {
      return read(pages.over(node.rowsOf(context)));
    } catch (error) {
      if (!(error instanceof ColdMiss) || error.need.what !== 'image') throw error;
      const { need } = error;
      const part = await readImage(db, need, need);
      if (part === null) return null;
      pages.image.add(need.digest, need.from, part);
    }
  }
}
