/**
 * The people who have written in a context that is not theirs. Each has a row in the table `author`
 * and a term in the index (metadata-index.ts). Both stay on the nodes when the context is cold.
 */
import { list, record, row, STRING, UINT, type ValueOf } from '../../../base/codec.ts';
import { authorTerm, termAddition, termRemoval } from '../metadata-index.ts';
import { namesIn, ownershipOf, type Labels } from './ownership.ts';
import type { RowKey, Rows, Write } from '../tables.ts';

const AUTHOR = record({
  /** The versions between which she has written. */
  firstVersion: UINT,
  lastVersion: UINT,
  /** Her drafts and model calls that may still be open. */
  drafts: list(STRING),
});
export interface Author extends ValueOf<typeof AUTHOR> {}
const AUTHOR_ROW = row(AUTHOR);

type Source = Pick<Rows, 'get'>;

/** How much of a context an erasure or an export of a person takes. */
export type Share = 'whole' | 'part' | 'none';

/** The one rule for listings, erasures and exports. `config`: null if the context is purged. */
export function shareOf(
  rows: Source,
  { context, config }: { readonly context: string; readonly config: Labels | null },
  person: string,
): Share {
  if (config === null) return 'none';
  if (ownershipOf(config).owner === person) return 'whole';
  const isNamed = namesIn(config.metadataText).user === person;
  return isNamed || readAuthor(rows, context, person) !== null ? 'part' : 'none';
}

/** JSON leaves no control characters, which storage keys cannot hold. */
function keyOf(person: string): string {
  return JSON.stringify(person);
}

export function readAuthor(rows: Source, context: string, person: string): Author | null {
  return AUTHOR_ROW.decode(rows.get('author', context, keyOf(person)));
}

export function authorWrites(
  rows: Source,
  { context, person }: { readonly context: string; readonly person: string },
  author: Author,
): Write[] {
  const key = keyOf(person);
  const write: Write = { table: 'author', context, key, value: AUTHOR_ROW.encode(author) };
  if (rows.get('author', context, key) !== undefined) return [write];
  return [write, ...termAddition(rows, authorTerm(context, key), context)];
}

export function authorRemoval(rows: Source, context: string, person: string): Write[] {
  return authorRowRemoval(rows, context, keyOf(person));
}

export function authorRowRemoval(rows: Source, context: string, key: RowKey): Write[] {
  if (rows.get('author', context, key) === undefined) return [];
  const term = authorTerm(context, String(key));
  return [{ table: 'author', context, key, value: null }, ...termRemoval(rows, term, context)];
}
