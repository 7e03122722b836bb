/** Puts the conversations of an agent's session together, with its task first. Has no IO. */
import type { ContextEntry } from '../../sdk/src/client/types.ts';

export interface Session<Row> {
  /** Of the task; null for a conversation without a session. */
  readonly id: string | null;
  readonly rows: readonly Row[];
}

/** Each session stands where its first row stood. */
export function sessionsOf<Row extends ContextEntry>(rows: readonly Row[]): Session<Row>[] {
  const parents = new Map(rows.map((row) => [fieldOf(row, 'session_id'), parentOf(row)]));
  const rootOf = (row: Row): string | null => {
    // Follows the parents up. The loop also visits the ids that it adds, but each only once.
    const chain = new Set([parentOf(row) ?? fieldOf(row, 'session_id')]);
    for (const id of chain) chain.add(parents.get(id) ?? id);
    return [...chain].at(-1) ?? null;
  };
  const groups = Map.groupBy(rows, (row) => {
    const root = rootOf(row);
    return root === null
      ? row
      : JSON.stringify([root, row.metadata['app'], row.metadata['user_id']]);
  });
  return [...groups.values()].map((members) => ({
    id: rootOf(members[0] as Row),
    rows: taskFirst(members),
  }));
}

/** An agent may ask for a title before it begins its task. That takes a single call. */
function taskFirst<Row extends ContextEntry>(rows: readonly Row[]): Row[] {
  const ordered = rows.toSorted((a, b) => Date.parse(a.created_at) - Date.parse(b.created_at));
  const own = ordered.filter((row) => parentOf(row) === null);
  const sum = (row: Row) => row.preview?.calls?.total;
  const largest = own.toSorted((a, b) => (sum(b)?.input_tokens ?? 0) - (sum(a)?.input_tokens ?? 0));
  const task = own.find((row) => (sum(row)?.calls ?? 0) > 1) ?? largest[0];
  return task === undefined ? ordered : [task, ...ordered.filter((row) => row !== task)];
}

export function parentOf(row: ContextEntry): string | null {
  return fieldOf(row, 'parent_session_id');
}

function fieldOf({ metadata }: ContextEntry, name: string): string | null {
  const value = metadata[name];
  return typeof value === 'string' && value !== '' ? value : null;
}
