/**
 * Attachments: files inside messages, stored once per context. In the text of a message a file is a reference: the first characters
 * of its base64, an escaped control character and the SHA-256 of its content. A write that lacks only its files is refused with
 * `attachment_missing`. The files then come piece by piece, and the write again. Each attachment knows its messages, so that an erasure can tell whether it is still needed.
 *
 *   table attachment, key ''              attachments that no message refers to yet
 *   table attachment, key SHA             one attachment
 *   table attachmentPiece, key SHA/PIECE  a piece of its content; pieces are numbered from 0
 */
import { ASCENDING, BYTES, list, record, row, STRING, textOf, UINT } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import type { Command } from './commands.ts';
import { REPLACEMENT_SPAN } from './message.ts';
import type { Rows, Write } from './tables.ts';
import type { Span } from '../../base/json.ts';

/** Content in one command. A multiple of 3, so that pieces have a base64 of their own. */
export const PIECE_BYTES = 384 * 1024;
export const ATTACHMENT_BYTES_MAX = 32 * 1024 * 1024;
/** Content that stays in the message: it tells the type of the file. A multiple of 3. */
export const INLINE_BYTES = 12;
/** An attachment without a message is deleted after this time, when another one comes. */
const WAITING_MS_MAX = 3_600_000;
/** Attachments that one command deletes. */
const EXPIRED_MAX = 4;

const ATTACHMENT = record({
  /** The content that stays in messages. */
  start: BYTES,
  /** 0: only a copy of the context knows it, and its content is still to come. */
  bytes: UINT,
  /** Pieces so far. */
  pieceCount: UINT,
  /** Messages that refer to it now or did before an edit, and versions of compactions whose replacements do. */
  seqs: ASCENDING,
  versions: ASCENDING,
});
export interface Attachment extends ValueOf<typeof ATTACHMENT> {}
const { encode, decode } = row(ATTACHMENT);
const NO_CONTENT = new Uint8Array();
const WAITING = row(list(record({ sha: STRING, stampMs: UINT })));

/** Answer to a read of one piece. */
export const { encode: encodePiece, decode: decodePiece } = row(record({ bytes: UINT, content: BYTES }));

const STORED_ATTACHMENT = record({ sha: STRING, start: BYTES });
/** Answer to a read of which attachments are stored. */
export const { encode: encodeStoredAttachments, decode: decodeStoredAttachments } = row(list(STORED_ATTACHMENT));

/** Those of the attachments that can be read. */
export function storedAttachments(rows: Pick<Rows, 'get'>, context: string, shas: readonly string[]): ValueOf<typeof STORED_ATTACHMENT>[] {
  return shas.flatMap((sha) => {
    const attachment = readAttachment(rows, context, sha);
    return isReadable(attachment) ? [{ sha, start: attachment.start }] : [];
  });
}

export function readAttachment(rows: Pick<Rows, 'get'>, context: string, sha: string): Attachment | null {
  return sha === '' ? null : decode(rows.get('attachment', context, sha));
}

export function pieceKey(sha: string, piece: number): string {
  return `${sha}/${piece}`;
}

/** Whether all of the content is stored. */
export function isWhole({ bytes, pieceCount }: Attachment): boolean {
  return bytes > 0 && pieceCount * PIECE_BYTES >= bytes;
}

/** A file without a message belongs to a write that was not applied. */
export function isReadable(attachment: Attachment | null): attachment is Attachment {
  return attachment !== null && isWhole(attachment) && attachment.seqs.length + attachment.versions.length > 0;
}

export function attachmentWrite(context: string, sha: string, attachment: Attachment): Write {
  return { table: 'attachment', context, key: sha, value: encode(attachment) };
}

/** Lists an attachment that waits for its message, and deletes those that have waited too long. */
export function addWaiting(rows: Rows, context: string, sha: string, stampMs: number): Write[] {
  // An erasure may have deleted an attachment that is still listed.
  const waiting = waitingOf(rows, context).filter((each) => each.sha !== sha);
  const expired = waiting.filter((each) => each.stampMs + WAITING_MS_MAX < stampMs).slice(0, EXPIRED_MAX).map((each) => each.sha);
  const deleted = expired.flatMap((each): Write[] => [
    { table: 'attachment', context, key: each, value: null },
    ...Array.from({ length: readAttachment(rows, context, each)?.pieceCount ?? 0 }, (_, piece): Write => ({ table: 'attachmentPiece', context, key: pieceKey(each, piece), value: null })),
  ]);
  return [...deleted, waitingWrite(context, [...waiting.filter((each) => !expired.includes(each.sha)), { sha, stampMs }])];
}

type Waiting = readonly { readonly sha: string; readonly stampMs: number }[];

function waitingOf(rows: Pick<Rows, 'get'>, context: string): Waiting {
  return WAITING.decode(rows.get('attachment', context, '')) ?? [];
}

function waitingWrite(context: string, waiting: Waiting): Write {
  return { table: 'attachment', context, key: '', value: waiting.length === 0 ? null : WAITING.encode([...waiting]) };
}

/** Writes that tell attachments about the messages in `writes`; null if a message refers to one that is not there. */
export function referenceWrites(rows: Rows, { type, context }: Command, writes: readonly Write[]): Write[] | null {
  // The attachments of a copy come after its messages.
  const isCopy = type === 'copy';
  /** New messages and replacements of each attachment, which are added to its row at once: it may list many already. */
  const found = new Map<string, { readonly seqs: number[]; readonly versions: number[] }>();
  for (const write of writes) {
    const { table, key } = write;
    if ((table !== 'message' && table !== 'replacement') || write.value === null || typeof key !== 'number') continue;
    for (const { sha } of findReferences(write.value)) {
      const added = found.get(sha) ?? { seqs: [], versions: [] };
      if (table === 'message') added.seqs.push(key);
      else added.versions.push(Math.floor(key / REPLACEMENT_SPAN));
      found.set(sha, added);
    }
  }
  if (found.size === 0) return [];
  const changed: Write[] = [];
  for (const [sha, { seqs, versions }] of found) {
    const attachment = readAttachment(rows, context, sha) ?? (isCopy ? { start: NO_CONTENT, bytes: 0, pieceCount: 0, seqs: [], versions: [] } : null);
    if (attachment === null || (!isCopy && !isWhole(attachment))) return null;
    changed.push(attachmentWrite(context, sha, { ...attachment, seqs: union(attachment.seqs, seqs), versions: union(attachment.versions, versions) }));
  }
  const waiting = waitingOf(rows, context);
  const left = waiting.filter(({ sha }) => !found.has(sha));
  return left.length === waiting.length ? changed : [...changed, waitingWrite(context, left)];
}

function union(numbers: readonly number[], added: readonly number[]): readonly number[] {
  const last = numbers.at(-1) ?? 0;
  // Most are appended. A long list is sorted only for others.
  if (added.every((number, i) => number > (added[i - 1] ?? last))) return [...numbers, ...added];
  return [...new Set([...numbers, ...added])].sort((a, b) => a - b);
}

interface ErasureFilter {
  readonly message: (seq: number) => boolean;
  /** Of a compaction. */
  readonly replacement: (version: number) => boolean;
}

/** The row once messages are erased: null if no other refers to it, undefined if nothing changes. */
export function withoutErased(value: Uint8Array, isErased: ErasureFilter): Uint8Array | null | undefined {
  const attachment = decode(value);
  if (attachment === null) return undefined;
  const seqs = attachment.seqs.filter((seq) => !isErased.message(seq));
  const versions = attachment.versions.filter((version) => !isErased.replacement(version));
  if (seqs.length + versions.length === 0) return null;
  return seqs.length === attachment.seqs.length && versions.length === attachment.versions.length ? undefined : encode({ ...attachment, seqs, versions });
}

export const SHA = /^[0-9a-f]{64}$/;
const SHA_LENGTH = 64;
const BACKSLASH = 0x5c;
/** The control character as JSON text. Messages hardly ever have it, and a reference needs a SHA-256 of this context behind it. */
const ESCAPE = [BACKSLASH, 0x75, 0x30, 0x30, 0x30, 0x31];

export interface Reference extends Span {
  readonly sha: string;
}

/** Stands for the rest of the base64 in the JSON text of a message. */
export function referenceText(sha: string): string {
  return `\\u0001${sha}`;
}

/** References in JSON text, in order. */
export function findReferences(text: Uint8Array): Reference[] {
  const found: Reference[] = [];
  for (let at = text.indexOf(BACKSLASH); at >= 0; ) {
    const start = at + ESCAPE.length;
    const end = start + SHA_LENGTH;
    if (end > text.length) break;
    // All but the first two bytes of a reference are hex digits. Testing them from the end skips many escapes at once.
    let last = end - 1;
    while (last > at + 1 && isHexDigit(text[last] ?? 0)) last--;
    const isFound = last === at + 1 && ESCAPE.every((byte, i) => text[at + i] === byte) && !isEscaped(text, at);
    if (isFound) found.push({ start: at, end, sha: textOf(text.subarray(start, end)) });
    at = text.indexOf(BACKSLASH, Math.max(at + 1, last - 1));
  }
  return found;
}

function isEscaped(text: Uint8Array, at: number): boolean {
  let first = at;
  while (first > 0 && text[first - 1] === BACKSLASH) first--;
  return (at - first) % 2 === 1;
}

function isHexDigit(byte: number): boolean {
  return (byte >= 0x30 && byte <= 0x39) || (byte >= 0x61 && byte <= 0x66);
}
