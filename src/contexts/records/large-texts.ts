/**
 * Large texts: JSON values that are stored in attachments, so that their message fits the size
 * limit. In place of the value, the row has a stand-in: the JSON string `"\u0001SHA:OFFSET:BYTES"`,
 * which names a byte range of an attachment. The references to the files inside the value follow in
 * the same string, so erasures and forks find all attachments of a message in its row. Clients
 * never see a stand-in.
 */
import { findReferences, PIECE_BYTES, pieceKey, referenceText } from './attachments.ts';
import { readUtf8 } from '../../base/codec.ts';
import type { Span } from '../../base/json.ts';
import { decodeMessageRow, encodeMessageRow, messageOf, rowLinks } from './message.ts';
import type { MessageRow, NewMessage } from './message.ts';
import type { Rows } from './tables.ts';

const QUOTE = 0x22;
const BYTE_RANGE = /^:(\d+):(\d+)/;

/** A range of an attachment. */
export interface TextLocation {
  readonly sha: string;
  readonly offset: number;
  readonly bytes: number;
}

/** The span is that of the stand-in, quotes included. */
export interface LargeText extends Span, TextLocation {}

/** Replacement of a span of JSON text by `json`. */
export interface Splice extends Span {
  readonly json: Uint8Array;
}

export function standInFor(value: Uint8Array, { sha, offset, bytes }: TextLocation): string {
  const files = new Set(findReferences(value).map((file) => ` ${referenceText(file.sha)}`));
  return `"${referenceText(sha)}:${offset}:${bytes}${[...files].join('')}"`;
}

/**
 * Finds the stand-ins in stored JSON text, in order. A stand-in begins its JSON string, which a
 * reference to a file never does.
 */
export function findLargeTexts(json: Uint8Array): LargeText[] {
  return findReferences(json).flatMap(({ start, end, sha }) => {
    if (json[start - 1] !== QUOTE) return [];
    const close = json.indexOf(QUOTE, end);
    const [, offset, bytes] =
      BYTE_RANGE.exec(readUtf8(json, end, Math.max(end, close)) ?? '') ?? [];
    if (bytes === undefined) return [];
    return { start: start - 1, end: close + 1, sha, offset: Number(offset), bytes: Number(bytes) };
  });
}

/** Length of a span of stored JSON text with its large texts in place. */
export function wholeBytes(json: Uint8Array, { start, end }: Span): number {
  const texts = findLargeTexts(json.subarray(start, end));
  return texts.reduce((sum, text) => sum + text.bytes - (text.end - text.start), end - start);
}

/** The attachment pieces that hold a text, each with the text's byte range within that piece. */
export function piecesOf({ offset, bytes }: TextLocation): (Span & { readonly piece: number })[] {
  const pieces = [];
  for (let at = offset; at < offset + bytes;) {
    const start = at % PIECE_BYTES;
    const end = Math.min(PIECE_BYTES, start + offset + bytes - at);
    pieces.push({ piece: Math.floor(at / PIECE_BYTES), start, end });
    at += end - start;
  }
  return pieces;
}

/** Reader of the large texts of one context. Errors from reading rows propagate to the caller. */
export class LargeTexts {
  /** Bytes of text that were read. */
  bytesRead = 0;
  readonly #rows: Pick<Rows, 'get' | 'header'>;
  #mayHaveAny: boolean | undefined;
  readonly #context: string;
  /** Cache of the piece read last, because several small texts often lie in the same piece. */
  #last: { readonly key: string; readonly content: Uint8Array | undefined } | null = null;

  constructor(rows: Pick<Rows, 'get' | 'header'>, context: string) {
    this.#rows = rows;
    this.#context = context;
  }

  find(json: Uint8Array): LargeText[] {
    return this.#isEmpty ? [] : findLargeTexts(json);
  }

  get #isEmpty(): boolean {
    return !(this.#mayHaveAny ??= this.#rows.header(this.#context)?.mayHaveAttachments === true);
  }

  /** Null if the attachment was erased. */
  read(location: TextLocation): Uint8Array | null {
    const json = new Uint8Array(location.bytes);
    let at = 0;
    for (const { piece, start, end } of piecesOf(location)) {
      const key = pieceKey(location.sha, piece);
      if (this.#last?.key !== key) {
        this.#last = { key, content: this.#rows.get('attachmentPiece', this.#context, key) };
      }
      if (this.#last.content === undefined) return null;
      json.set(this.#last.content.subarray(start, end), at);
      at += end - start;
    }
    this.bytesRead += at;
    return json;
  }

  /** Stored JSON text with its large texts in place. */
  inline(json: Uint8Array): Uint8Array {
    if (this.#isEmpty) return json;
    return spliced(
      json,
      this.#splices(json, () => true),
    );
  }

  /** The row with the stand-ins in its parts replaced by their texts, where `isWanted` says so. */
  inlineParts(row: MessageRow, isWanted: (text: LargeText) => boolean): MessageRow {
    if (this.#isEmpty) return row;
    const partsText = row.bytes.subarray(row.partsStart, row.partsEnd);
    return splicedRow(row, this.#splices(partsText, isWanted));
  }

  #splices(json: Uint8Array, isWanted: (text: LargeText) => boolean): Splice[] {
    return this.find(json).flatMap((text) => {
      const value = isWanted(text) ? this.read(text) : null;
      return value === null ? [] : { start: text.start, end: text.end, json: value };
    });
  }
}

/** `splices` ascend and do not overlap. */
export function spliced(json: Uint8Array, splices: readonly Splice[]): Uint8Array {
  if (splices.length === 0) return json;
  const result = new Uint8Array(splices.reduce((sum, each) => sum + growthOf(each), json.length));
  let copied = 0;
  let shift = 0;
  for (const splice of splices) {
    result.set(json.subarray(copied, splice.start), copied + shift);
    result.set(splice.json, splice.start + shift);
    copied = splice.end;
    shift += growthOf(splice);
  }
  result.set(json.subarray(copied), copied + shift);
  return result;
}

/** Applies splices to a message's parts, and shifts their offsets. Spans are within `partsText`. */
export function splicedParts(message: NewMessage, splices: readonly Splice[]): NewMessage {
  let next = 0;
  let shift = 0;
  const parts = message.parts.map((part) => {
    const start = part.start + shift;
    for (let splice; (splice = splices[next]) !== undefined && splice.end <= part.end; next++) {
      shift += growthOf(splice);
    }
    return { ...part, start, end: part.end + shift };
  });
  return { ...message, parts, partsText: spliced(message.partsText, splices) };
}

export function splicedRow(row: MessageRow, splices: readonly Splice[]): MessageRow {
  if (splices.length === 0) return row;
  const stored = { ...row, links: rowLinks(row) };
  return decodeMessageRow(encodeMessageRow(splicedParts(messageOf(row), splices), stored)) ?? row;
}

function growthOf({ start, end, json }: Splice): number {
  return json.length - (end - start);
}
