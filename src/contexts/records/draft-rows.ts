/**
 * Stored rows of drafts, and how readers find chunks in them.
 *
 *   table draft, key ''            the context's drafts by state
 *   table draft, key ID            one draft
 *   table draft, key /aside        the open drafts of calls aside, which readers do not see (calls.ts)
 *   table draftChunk, key ID/ROW   the chunks of one add; rows are numbered from 0
 */
import { firstWhere } from '../../base/binary-search.ts';
import { BOOL, BYTES, list, oneOf, record, row, STRING, UINT, withOptional } from '../../base/codec.ts';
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
/** `asked`: the log that ends with the draft's question (commands/withdrawn-questions.ts). Needs ROOM_FORMAT. */
const ASKED_DRAFT = withOptional(CALL_DRAFT, 'asked', ASKED, 1);
/** `hasAuthor`: the request that opened it named a person. Needs TURN_FORMAT. */
const DRAFT = withOptional(ASKED_DRAFT, 'hasAuthor', BOOL, 2);
export interface Draft extends ValueOf<typeof DRAFT> {}
export const { encode: encodeDraft, decode: decodeDraft } = row(DRAFT);

const DRAFTS = record({ open: list(STRING), ended: list(STRING) });
export interface Drafts extends ValueOf<typeof DRAFTS> {}
export const { encode: encodeDrafts, decode: decodeDrafts } = row(DRAFTS);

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
  return decodeDrafts(rows.get('draft', context, '')) ?? { open: [], ended: [] };
}

export function listAside(rows: Pick<Rows, 'get'>, context: string): readonly string[] {
  return ASIDE_ROW.decode(rows.get('draft', context, ASIDE_KEY)) ?? [];
}

export function asideWrite(context: string, ids: readonly string[]): Write {
  return { table: 'draft', context, key: ASIDE_KEY, value: ids.length === 0 ? null : ASIDE_ROW.encode(ids) };
}

export function readDraft(rows: Pick<Rows, 'get'>, context: string, id: string): Draft | null {
  return id === '' ? null : decodeDraft(rows.get('draft', context, id));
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
  const list = withOpen || open.length === 0 ? null : encodeDrafts({ open, ended: [] });
  const deleted = discarded.map((key): Write => ({ table: 'draft', context, key, value: null }));
  return { writes: [...deleted, { table: 'draft', context, key: '', value: list }], events: discarded.map((draft) => ({ type: 'draft', context, draft })) };
}
