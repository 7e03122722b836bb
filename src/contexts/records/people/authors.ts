/**
 * Index of the people who have written in a context that they do not own, or have edited other
 * people's messages. Each has a row in the table `author` and a term in the metadata index
 * (../metadata-index.ts). Both stay on the nodes when the context is cold.
 */
import { ASCENDING, BOOL, list, record, row, STRING, UINT } from '../../../base/codec.ts';
import { withTrailing, type ValueOf } from '../../../base/codec.ts';
import { parseOr } from '../../../base/json.ts';
import { union } from '../../../base/seq-ranges.ts';
import { authorTerm, termAddition, termRemoval } from '../metadata-index.ts';
import type { RowKey, Rows, Write } from '../tables.ts';

/** Limit on the range bounds (two per range) in `edited`. Above it, the ranges merge into one. */
const EDITED_BOUNDS_MAX = 128;

/**
 * Traces: the ways in which a person's words may have got outside that person's own messages, to
 * places that store no writer. From CHOICE_FORMAT on, metadata and edits store theirs
 * (contributions.ts).
 */
const TRACES = record({
  /** The person created the context or asked first, so a title or system prompt may quote them. */
  isOpener: BOOL,
  /** The person has set metadata without a writer, or the instructions for summaries. */
  hasSetMetadata: BOOL,
  /** Seq ranges of other people's messages that the person has edited or voted on. */
  edited: ASCENDING,
});
export interface Traces extends ValueOf<typeof TRACES> {}
export const NO_TRACES: Traces = { isOpener: false, hasSetMetadata: false, edited: [] };

const BASE_AUTHOR = record({
  /** The first and the last context version at which the person has written. */
  firstVersion: UINT,
  lastVersion: UINT,
  /** Ids of the person's drafts and model calls that may still be open. */
  drafts: list(STRING),
});
/** `traces`: from ROOM_FORMAT on. */
const AUTHOR = withTrailing(BASE_AUTHOR, 'traces', TRACES);
export interface Author extends ValueOf<typeof AUTHOR> {}
const AUTHOR_ROW = row(AUTHOR);

/** The `firstVersion` of a person who has written no message: higher than any real version. */
export const NEVER = Number.MAX_SAFE_INTEGER;

/** False for a person who has only sent a command such as a vote. */
export function hasWritten(author: Author | null): boolean {
  return author !== null && author.firstVersion !== NEVER;
}

type Source = Pick<Rows, 'get'>;

/** The person's id as a JSON string. That escapes control characters, which keys cannot contain. */
export function authorKey(person: string): string {
  return JSON.stringify(person);
}

export function readAuthor(rows: Source, context: string, person: string): Author | null {
  return AUTHOR_ROW.decode(rows.get('author', context, authorKey(person)));
}

/** The person id in an `author` key; '' for the key of a leftovers row (leftovers.ts). */
export function personInKey(key: RowKey): string {
  const person = parseOr(String(key), null);
  return typeof person === 'string' ? person : '';
}

/**
 * The author's traces. Rows from before ROOM_FORMAT have none. In those, `firstVersion` 1 marks a
 * former owner or the first speaker, who counts as the opener.
 */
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

/**
 * Decodes an author row from a backup. Null unless it has traces: a restore does not copy rows
 * without traces, but derives them from the messages.
 */
export function decodeTracedAuthor(bytes: Uint8Array): Author | null {
  const author = AUTHOR_ROW.decode(bytes);
  return author?.traces === undefined ? null : author;
}

/** An author row of any release, in the form that a restore copies. */
export function tracedAuthorRow(bytes: Uint8Array): Uint8Array {
  const author = AUTHOR_ROW.decode(bytes);
  return author === null ? bytes : AUTHOR_ROW.encode({ ...author, traces: tracesOf(author) });
}

export function authorWrites(
  rows: Source,
  { context, person }: { readonly context: string; readonly person: string },
  author: Author,
): Write[] {
  return authorRowWrites(rows, { context, key: authorKey(person) }, author);
}

export function authorRowWrites(
  rows: Source,
  { context, key }: { readonly context: string; readonly key: string },
  author: Author,
): Write[] {
  const write: Write = { table: 'author', context, key, value: AUTHOR_ROW.encode(author) };
  return [write, ...authorRowIndexing(rows, context, key)];
}

/** The index writes for an author row that is about to be written; none if the row exists. */
export function authorRowIndexing(rows: Source, context: string, key: RowKey): Write[] {
  if (rows.get('author', context, key) !== undefined) return [];
  return termAddition(rows, authorTerm(context, String(key)), context);
}

export function authorRemoval(rows: Source, context: string, person: string): Write[] {
  return authorRowRemoval(rows, context, authorKey(person));
}

export function authorRowRemoval(rows: Source, context: string, key: RowKey): Write[] {
  if (rows.get('author', context, key) === undefined) return [];
  const term = authorTerm(context, String(key));
  return [{ table: 'author', context, key, value: null }, ...termRemoval(rows, term, context)];
}
