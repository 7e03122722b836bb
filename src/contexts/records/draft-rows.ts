/**
 * Stored rows of drafts, and how readers find chunks in them.
 *
 *   table draft, key ''            the context's drafts by state, and the open draft of a turn
 *   table draft, key ID            any other draft
 *   table draft, key /aside        the open drafts of calls aside, which readers do not see (calls.ts)
 *   table draftChunk, key ID/ROW   the chunks of one add; rows are numbered from 0
 */
import { firstWhere } from '../../base/binary-search.ts';
import { BOOL, BYTES, list, oneOf, record, row, STRING, UINT, withOptional, withTrailing } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import { USAGE } from './budget.ts';
import type { DraftEnd, Outcome } from './outcome.ts';
import type { RowKey, Rows, Write } from './tables.ts';

/** Time that an ended draft can still be read. */
const KEPT_MS = 60_000;
/** No slash, which separates the id from the row number in keys, and no `.` or `..`, which clients remove from paths. */
const ID = /^(?!\.{1,2}$)[A-Za-z0-9._:-]{1,128}$/;

const BASE_DRAFT = record({
  state: oneOf<'open' | DraftEnd>('open', 'finished', 'deleted', 'expired', 'stopped'),
  /** Chunks so far: the offset of the next one. */
  offset: UINT,
  rowCount: UINT,
  bytes: UINT,
  bytesMax: UINT,
  ttlSeconds: UINT,
  /** JSON object text. */
  metadataText: BYTES,
  /** Time of the last chunk, or of the end. */
  updatedAt: UINT,
  /** The writer was asked to stop. */
  isStopped: BOOL,
  /** First final message, and the version that the context had then; 0 unless finished. */
  seq: UINT,
  version: UINT,
});
/** `call`: the draft belongs to a call of a model, which gets this record if it does not end by itself. */
const CALL_DRAFT = withOptional(BASE_DRAFT, 'call', USAGE);
const ASKED = record({ version: UINT, lastSeq: UINT });
export interface Asked extends ValueOf<typeof ASKED> {}
/** `asked`: the log that ends with the draft's question (commands/consequences/withdrawn-questions.ts). Needs ROOM_FORMAT. */
const ASKED_DRAFT = withOptional(CALL_DRAFT, 'asked', ASKED, 1);
/** `hasAuthor`: the request that opened it named a person. Needs TURN_FORMAT. */
const DRAFT = withOptional(ASKED_DRAFT, 'hasAuthor', BOOL, 2);
export interface Draft extends ValueOf<typeof DRAFT> {}
const { encode: encodeDraft, decode: decodeDraft } = row(DRAFT);

const DRAFTS = record({ open: list(STRING), ended: list(STRING) });
export interface Drafts extends ValueOf<typeof DRAFTS> {}
/**
 * `first`: the encoded draft of `open[0]`, which then has no row of its own. Most model calls thus write and delete one row
 * instead of two. Needs TURN_FORMAT.
 */
const LIST_ROW = row(withTrailing(DRAFTS, 'first', BYTES));
type DraftList = Drafts & { readonly first?: Uint8Array };

/** The rows of one context. */
interface Place {
  readonly rows: Pick<Rows, 'get'>;
  readonly context: string;
}

const ASIDE_KEY = '/aside';
const ASIDE_ROW = row(list(STRING));

const CHUNKS = record({
  /** Offset of the first chunk. */
  offset: UINT,
  /** JSON texts without line breaks, separated by them. */
  lines: BYTES,
});
export interface DraftChunks extends ValueOf<typeof CHUNKS> {}
export const { encode: encodeChunks, decode: decodeChunks } = row(CHUNKS);

export function isDraftId(id: string): boolean {
  return ID.test(id);
}

/** Ids of the context's drafts, in the order of opening and of ending. */
export function listDrafts(rows: Pick<Rows, 'get'>, context: string): Drafts {
  const { open, ended } = readList({ rows, context });
  return { open, ended };
}

function readList({ rows, context }: Place): DraftList {
  return LIST_ROW.decode(rows.get('draft', context, '')) ?? { open: [], ended: [] };
}

/** The encoded draft, if the list has it. */
function draftIn({ open, first }: DraftList, id: string | undefined): Uint8Array | undefined {
  return open[0] === id ? first : undefined;
}

function listWrite(context: string, list: DraftList): Write {
  const isEmpty = list.open.length + list.ended.length === 0;
  return { table: 'draft', context, key: '', value: isEmpty ? null : LIST_ROW.encode(list) };
}

/** Replaces the list. A draft in the list stays there as long as it is open. */
export function draftsWrite(place: Place, { open, ended }: Drafts): Write {
  const first = draftIn(readList(place), open[0]);
  return listWrite(place.context, first === undefined ? { open, ended } : { open, ended, first });
}

/** Stores the draft of a turn in the list, as the only open one. */
export function turnDraftWrite({ rows, context }: Place, id: string, draft: Draft): Write {
  return listWrite(context, { open: [id], ended: listDrafts(rows, context).ended, first: encodeDraft(draft) });
}

/** Stores a draft where it is. One that ends leaves the list for a row of its own, so `draftsWrite` must follow. */
export function draftWrite(place: Place, id: string, draft: Draft): Write {
  const { context } = place;
  const list = readList(place);
  const value = encodeDraft(draft);
  const staysInList = draft.state === 'open' && draftIn(list, id) !== undefined;
  return staysInList ? listWrite(context, { ...list, first: value }) : { table: 'draft', context, key: id, value };
}

/** Deletes the draft's own row, if it has one. */
export function draftDeletions(place: Place, id: string): Write[] {
  return draftIn(readList(place), id) === undefined ? [{ table: 'draft', context: place.context, key: id, value: null }] : [];
}

export function listAside(rows: Pick<Rows, 'get'>, context: string): readonly string[] {
  return ASIDE_ROW.decode(rows.get('draft', context, ASIDE_KEY)) ?? [];
}

export function asideWrite(context: string, ids: readonly string[]): Write {
  return { table: 'draft', context, key: ASIDE_KEY, value: ids.length === 0 ? null : ASIDE_ROW.encode(ids) };
}

export function readDraft(rows: Pick<Rows, 'get'>, context: string, id: string): Draft | null {
  return id === '' ? null : decodeDraft(draftIn(readList({ rows, context }), id) ?? rows.get('draft', context, id));
}

export function readDraftChunks(rows: Pick<Rows, 'get'>, context: string, id: string, rowNumber: number): DraftChunks | null {
  return decodeChunks(rows.get('draftChunk', context, `${id}/${rowNumber}`));
}

/** Whether a chunk row belongs to no draft: those were discarded. */
export function isChunkLeft(rows: Pick<Rows, 'get'>, context: string, key: RowKey): boolean {
  const [id = '', rowNumber] = String(key).split('/');
  return Number(rowNumber) >= (readDraft(rows, context, id)?.rowCount ?? 0);
}

/** Number of the row that holds the chunk at `offset`; rowCount at the end of the draft. */
export function findDraftRow(rows: Pick<Rows, 'get'>, context: string, { id, draft, offset }: { id: string; draft: Draft; offset: number }): number {
  if (offset >= draft.offset) return draft.rowCount;
  return firstWhere(1, draft.rowCount, (number) => (readDraftChunks(rows, context, id, number)?.offset ?? 0) > offset) - 1;
}

/** Time at which `draft_end` has something to do: the draft expires, or its rows are deleted. */
export function draftDueAt({ state, updatedAt, ttlSeconds }: Draft): number {
  return updatedAt + (state === 'open' ? ttlSeconds * 1000 : KEPT_MS);
}

/** Whether a draft of the context is open and has not expired. */
export function isDrafting(rows: Rows, context: string, stampMs: number): boolean {
  return listDrafts(rows, context).open.some((id) => {
    const draft = readDraft(rows, context, id);
    return draft !== null && draftDueAt(draft) > stampMs;
  });
}

/** Deletes ended drafts, and on demand the open ones. An erasure deletes their chunks. */
export function discardDrafts(rows: Rows, context: string, { withOpen }: { withOpen: boolean }): Pick<Outcome, 'writes' | 'events'> {
  const { open, ended } = listDrafts(rows, context);
  const discarded = withOpen ? [...open, ...ended] : ended;
  if (discarded.length === 0) return { writes: [], events: [] };
  const list = draftsWrite({ rows, context }, { open: withOpen ? [] : open, ended: [] });
  const deleted = discarded.map((key): Write => ({ table: 'draft', context, key, value: null }));
  return { writes: [...deleted, list], events: discarded.map((draft) => ({ type: 'draft', context, draft })) };
}
