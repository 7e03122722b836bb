/** Folds the contexts that the list shows as one row: a family, or calls that left no message. Has no IO. */
import type { ContextEntry } from '../../sdk/src/client/types.ts';

export interface Fold<Row> {
  /** It stands for all: the longest, and of those the first. */
  readonly head: Row;
  readonly members: readonly Row[];
  /** The id of a family's first context, which the rows may lack; else null. */
  readonly root: string | null;
}

/** Each fold stands where its first row stood. */
export function foldsOf<Row extends ContextEntry>(rows: readonly Row[]): Fold<Row>[] {
  const roots = new Set(rows.map(rootOf));
  const familyOf = (row: Row) => rootOf(row) ?? (roots.has(row.id) ? row.id : null);
  const groups = Map.groupBy(rows, (row) => {
    const {
      app,
      user_id: user,
      session_id: session,
    } = { ...row.metadata, ...row.retained } as Row['metadata'];
    const family = familyOf(row);
    if (family !== null) return JSON.stringify({ family, app, user });
    const last = row.preview?.calls?.last;
    if (row.message_count > 0 || last === undefined || app === undefined) return row;
    return JSON.stringify({ app, user, session, status: last.status, error: last.error?.code });
  });
  return [...groups.values()].map((members) => {
    const head = members.reduce((a, b) => (b.message_count > a.message_count ? b : a));
    return { head, members, root: familyOf(head) };
  });
}

/** Whether later pages may have more of a family. None is older than its first context. */
export function mayGoOn({ members, root }: Fold<ContextEntry>, lastListed: ContextEntry): boolean {
  const first = members.find(({ id }) => id === root);
  const listedSince = lastListed.last_message_at;
  return first === undefined || listedSince === undefined || first.created_at <= listedSince;
}

function rootOf({ metadata }: ContextEntry): string | null {
  const root = metadata['root_context'];
  return typeof root === 'string' && root !== '' ? root : null;
}
