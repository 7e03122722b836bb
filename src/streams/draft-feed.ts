/**
 * Reads one draft from the local replica for one stream, at the pace of its connection. A draft's own stream has each chunk as
 * an event whose id is its offset. A context's stream has frames with all chunks since the last one.
 */
import { findDraftRow, listDrafts, readDraft, readDraftChunks, type Draft, type Rows } from '../contexts/index.ts';
import { LATEST_DRAFT } from '../ingest/index.ts';
import { isTurnDraft } from '../service/index.ts';
import { ApiError } from '../base/errors.ts';
import { encodeFrame, type Encoding } from './frames.ts';
import type { DraftSelection } from './request.ts';

const LF = 0x0a;
const COMMA = 0x2c;
const DONE = Buffer.from('[DONE]');

interface Piece {
  /** Encoded frames. */
  readonly out: readonly Uint8Array[];
  /**
   * `more`: the draft goes on in storage. `current`: all its chunks were read. `ended`: it has ended, and the frames say so.
   * `gone`: it ended so long ago that chunks are missing.
   */
  readonly state: 'more' | 'current' | 'ended' | 'gone';
}

export class DraftFeed {
  readonly id: string;
  /** The draft's writer has been notified of this reader. */
  isAnnounced = false;
  /** Offset of the next chunk. */
  private offset: number;
  private readonly isOwnStream: boolean;
  /** Row of the next chunk; -1 until it is known. */
  private row = -1;

  /** `offset` Infinity: only the end of the draft. */
  constructor(id: string, { offset, isOwnStream }: { offset: number; isOwnStream: boolean }) {
    this.id = id;
    this.offset = offset;
    this.isOwnStream = isOwnStream;
  }

  /** Reads about `bytes`. `cursor`: version up to which the stream has the log; the end of a draft follows its messages. */
  next(rows: Rows, context: string, { encoding, bytes, cursor }: { encoding: Encoding; bytes: number; cursor: number }): Piece {
    const out: Uint8Array[] = [];
    const draft = rows.header(context)?.status === 'purged' ? null : readDraft(rows, context, this.id);
    // A turn that ends before its node hears of a reader leaves no draft. The reader has seen nothing of it.
    if (draft === null && this.offset === 0 && isTurnDraft(this.id)) return { out, state: 'gone' };
    if (draft === null) return { out: this.isOwnStream ? out : endFrame(this.id, null, encoding), state: 'gone' };
    if (this.row < 0) this.row = findDraftRow(rows, context, { id: this.id, draft, offset: this.offset });
    for (let read = 0; this.offset < draft.offset; this.row++) {
      if (read >= bytes) return { out, state: 'more' };
      const chunks = readDraftChunks(rows, context, this.id, this.row);
      if (chunks === null) return { out: this.isOwnStream ? out : endFrame(this.id, draft, encoding), state: 'gone' };
      read += chunks.lines.length;
      this.push(out, encoding, linesFrom(chunks.lines, this.offset - chunks.offset));
    }
    if (draft.state === 'open' || (!this.isOwnStream && cursor < draft.version)) return { out, state: 'current' };
    if (this.isOwnStream) encodeFrame(out, encoding, DONE, { version: this.offset, isLast: false });
    else out.push(...endFrame(this.id, draft, encoding));
    return { out, state: 'ended' };
  }

  private push(out: Uint8Array[], encoding: Encoding, lines: Buffer): void {
    const first = this.offset;
    const list = this.isOwnStream ? lines : Buffer.from(lines);
    for (let start = 0, end = 0; start <= lines.length; start = end + 1, this.offset++) {
      end = lines.indexOf(LF, start);
      if (end < 0) end = lines.length;
      if (this.isOwnStream) encodeFrame(out, encoding, lines.subarray(start, end), { version: this.offset, isLast: true });
      else if (end < lines.length) list[end] = COMMA;
    }
    if (this.isOwnStream) return;
    const head = Buffer.from(`{"type":"draft","draft":${JSON.stringify(this.id)},"offset":${first},"chunks":[`);
    encodeFrame(out, encoding, Buffer.concat([head, list, Buffer.from(']}')]), { version: 0, isLast: false });
  }
}

/** The lines without the first `count`. */
function linesFrom(lines: Uint8Array, count: number): Buffer {
  const text = Buffer.from(lines.buffer, lines.byteOffset, lines.length);
  let start = 0;
  for (let skipped = 0; skipped < count; skipped++) start = text.indexOf(LF, start) + 1;
  return text.subarray(start);
}

/** `draft` null: its row was deleted already. */
function endFrame(id: string, draft: Draft | null, encoding: Encoding): Uint8Array[] {
  const out: Uint8Array[] = [];
  const json = { type: 'draft_ended', draft: id, reason: draft?.state ?? 'deleted', seq: draft === null || draft.seq === 0 ? null : draft.seq };
  encodeFrame(out, encoding, Buffer.from(JSON.stringify(json)), { version: 0, isLast: false });
  return out;
}

/**
 * The draft to send and its first offset; null if there is none, or nothing is left to send. An ended draft is sent only to
 * readers that had a part of it: for others its message is in the log. Throws ApiError conflict for an offset beyond the draft.
 */
export function selectDraft(rows: Rows, context: string, { id: name, offset, isResumed }: DraftSelection): { readonly id: string; readonly offset: number } | null {
  const id = name === LATEST_DRAFT ? (listDrafts(rows, context).open.at(-1) ?? '') : name;
  const draft = readDraft(rows, context, id);
  if (draft === null) return null;
  if (offset !== null && offset > draft.offset) {
    throw new ApiError('conflict', `This draft has ${draft.offset} chunks, so it cannot be read from offset ${offset}. Read it from offset=0.`, { offset: draft.offset });
  }
  if (draft.state !== 'open' && (!isResumed || offset === draft.offset)) return null;
  return { id, offset: offset ?? draft.offset };
}
