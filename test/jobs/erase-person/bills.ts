/** Compares the bill by user, in the API and in SQL, with the oracle's payers and callers. */
import type { PostgresServer } from '../../support/postgres/postgres.ts';
import { NOBODY, type Conversation } from './rules.ts';
import type { Site } from './site.ts';

interface Call {
  readonly id: string;
  readonly app: string;
  readonly payer: string;
  readonly author: string;
}

interface Bill {
  /** Calls by key. */
  readonly rows: ReadonlyMap<string | null, number>;
  readonly total: number;
}

async function billOf(site: Site, query: string): Promise<Bill> {
  const { rows, total } = JSON.parse((await site.ok(`GET /costs?limit=10000&${query}`)).text);
  const pairs = rows.map((row: { key: string | null; calls: number }) => [row.key, row.calls]);
  return { rows: new Map(pairs), total: total.calls };
}

async function callsIn(postgres: PostgresServer): Promise<Call[]> {
  const sql = 'SELECT context_id, app, user_id, author FROM calls WHERE NOT refused';
  return (await postgres.query(sql)).map((row) => ({
    id: String(row['context_id']),
    app: String(row['app']),
    payer: String(row['user_id'] ?? NOBODY),
    author: String(row['author'] ?? NOBODY),
  }));
}

function differ(what: string, actual: number, expected: number): string[] {
  return actual === expected ? [] : [`${what}: ${actual} calls, not ${expected}`];
}

function callsBy(person: string, conversations: readonly Conversation[]): number {
  return conversations.flatMap(({ callers }) => callers).filter((each) => each === person).length;
}

/** The oracle does not count the store's summaries, which are calls without an author. */
function faultsInSql(conversation: Conversation, calls: Call[], people: readonly string[]) {
  const { id, payers } = conversation;
  const own = calls.filter((call) => call.id === id);
  const allowed = payers.map((payer) => (people.includes(payer) ? payer : NOBODY));
  const faults = [...new Set(own.map(({ payer }) => payer))]
    .filter((payer) => !allowed.includes(payer))
    .map((payer) => `SQL bills ${id} to "${payer}", not to one of ${JSON.stringify(allowed)}`);
  for (const person of people) {
    const made = own.filter(({ author }) => author === person).length;
    // A call has no author unless its person has a message there.
    if (made > callsBy(person, [conversation]))
      faults.push(`${id} has another's call as ${person}'s`);
  }
  const isErased = conversation.owner !== NOBODY && !people.includes(conversation.owner);
  const madeInAll = conversation.callers.length;
  if (!isErased && own.length < madeInAll)
    faults.push(`SQL has ${own.length} of the ${madeInAll} calls in ${id}`);
  return faults;
}

/** `people`: those who are not erased. Each must have the same calls in the API as in SQL. */
export async function faultsInBills(
  site: Site,
  postgres: PostgresServer,
  people: readonly string[],
): Promise<string[]> {
  const calls = await callsIn(postgres);
  const faults = site.conversations.flatMap((each) => faultsInSql(each, calls, people));
  const byUser = await billOf(site, 'by=metadata.user_id');
  const sum = [...byUser.rows.values()].reduce((a, b) => a + b, 0);
  faults.push(...differ('the sum of all users', sum, byUser.total));
  for (const person of site.people) {
    const paid = calls.filter(({ payer }) => payer === person);
    faults.push(...differ(`the row of ${person}`, byUser.rows.get(person) ?? 0, paid.length));
    const { rows } = await billOf(site, `by=context&metadata.user_id=${person}`);
    for (const id of new Set([...rows.keys(), ...paid.map((call) => call.id)])) {
      const inSql = paid.filter((call) => call.id === id).length;
      faults.push(...differ(`${id} in the bill of ${person}`, rows.get(id) ?? 0, inSql));
    }
    const inApp = paid.filter(({ app, author }) => app === site.name && author === person).length;
    const expected = people.includes(person) ? callsBy(person, site.chats) : 0;
    faults.push(...differ(`${person} in the application`, inApp, expected));
  }
  return faults;
}
