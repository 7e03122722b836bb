/** A client of Postgres that runs each statement in a transaction with its own proof. */
import type { GroupWriter } from './positions/group-writer.ts';
import type { Writers } from './positions/writers.ts';
import type { Queryable } from './postgres.ts';

export type PostgresWriters = Writers<Queryable>;

/** Without `groups` it proves only the database: for rows that Postgres derives from its own. */
export function provedClient(
  writers: PostgresWriters,
  groups: readonly GroupWriter[] = [],
): Queryable {
  return {
    query: (text, values) => writers.transact(groups, (client) => client.query(text, values)),
  };
}
