/**
 * The people who have written in a context that is not theirs, or have edited others' messages. Each
 * has a row in the table `author` and a term in the index (metadata-index.ts). Both stay on the
 * nodes when the context is cold.
 */
import { ASCENDING, BOOL, list, record, row, STRING, UINT } from '../../../base/codec.ts';
import { withTrailing, type ValueOf } from '../../../base/codec.ts';
import { parseOr } from '../../../base/json.ts';
import { union } from '../../../base/seq-ranges.ts';
import { authorTerm, termAddition, termRemoval } from '../metadata-index.ts';
import type { RowKey, Rows, Write } from '../tables.ts';

/** Bounds of the ranges in `edited`. Beyond it, one range covers them all. */
const EDITED_BOUNDS_MAX = 128;

/** The ways in which her words may be outside her own messages. */
const TRACES = record({
  /** She created it or asked first, so a title or a system prompt may repeat her. */
  isOpener: BOOL,
  hasSetMetadata: BOOL,
  /** Ranges of the others' messages that she has edited or voted on. */
  edited: ASCENDING,
});
export interface Traces extends ValueOf<typeof TRACES> {}
export const NO_TRACES: Traces = { isOpener: false, hasSetMetadata: false, edited: [] };

const BASE_AUTHOR = record({
  /** The versions between which she has written. */
  firstVersion: UINT,
  lastVersion: UINT,
  /** Her drafts and model calls that may still be open. */
  drafts: list(STRING),
});
/** `traces`: from ROOM_FORMAT on. */
const AUTHOR = withTrailing(BASE_AUTHOR, 'traces', TRACES);
export interface Author extends ValueOf<typeof AUTHOR> {}
const AUTHOR_ROW = row(AUTHOR);

type Source = Pick<Rows, 'get'>;

/** JSON leaves no control characters, which storage keys cannot hold. */
function keyOf(person: string): string {
  return JSON.stringify(person);
}

export function readAuthor(rows: Source, context: string, person: string): Author | null {
  return AUTHOR_ROW.decode(rows.get('author', context, keyOf(person)));
}

/** '' if the row is no person's (leftovers.ts). */
export function personInKey(key: RowKey): string {
  const person = parseOr(String(key), null);
  return typeof person === 'string' ? person : '';
}

/** Before ROOM_FORMAT, a former owner and a first speaker got the first version. */
export function tracesOf(author: Author | null): Traces {
  return author?.traces ?? { ...NO_TRACES, isOpener: author?.firstVersion === 1 };
}

export function withTraces(earlier: Traces, later: Traces): Traces {
  const edited = union(earlier.edited, later.edited);
  return {
    isOpener: earlier.isOpener || later.isOpener,
    hasSetMetadata: earlier.hasSetMetadata || later.hasSetMetadata,
    edited: edited.length > EDITED_BOUNDS_MAX ? [edited[0] ?? 0, edited.at(-1) ?? 0] : edited,
  };
}

/** Null unless the row has traces. A restore derives any other from the messages. */
export function decodeTracedAuthor(bytes: Uint8Array): Author | null {
  const author = AUTHOR_ROW.decode(bytes);
  return author?.traces === undefined ? null : author;
}

export function authorWrites(
  rows: Source,
  { context, person }: { readonly context: string; readonly person: string },
  author: Author,
): Write[] {
  return authorRowWrites(rows, { context, key: keyOf(person) }, author);
}

export function authorRowWrites(
  rows: Source,
  { context, key }: { readonly context: string; readonly key: string },
  author: Author,
): Write[] {
  const write: Write = { table: 'author', context, key, value: AUTHOR_ROW.encode(author) };
  return [write, ...authorRowIndexing(rows, context, key)];
}

/** The term of a row that is about to be written, unless the row exists. */
export function authorRowIndexing(rows: Source, context: string, key: RowKey): Write[] {
  if (rows.get('author', context, key) !== undefined) return [];
  return termAddition(rows, authorTerm(context, String(key)), context);
}

export function authorRemoval(rows: Source, context: string, person: string): Write[] {
  return authorRowRemoval(rows, context, keyOf(person));
}

export function authorRowRemoval(rows: Source, context: string, key: RowKey): Write[] {
  if (rows.get('author', context, key) === undefined) return [];
  const term = authorTerm(context, String(key));
  return [{ table: 'author', context, key, value: null }, ...termRemoval(rows, term, context)];
}
