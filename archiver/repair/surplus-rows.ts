/** Types of a comparison of one context with the archive. */
import type { ContextHeader } from '../../src/contexts/records/index.ts';
import type { ArchiveNode } from '../backlog.ts';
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
