/**
 * Conversion between stored message rows and archived messages. The archive keeps the body that clients read and the
 * binary head of the row: row = head + the body's texts.
 */
import { holds } from '../src/base/seq-ranges.ts';
import { decodeMessageHead, decodeMessageRow, erasedRow, erasedSeqs, erasuresOf, messageTextLengths, pendingKeeps, skeletonOf, type MessageRow, type Rows } from '../src/contexts/records/index.ts';

/** A message as reads get it back from the archive. */
export interface ArchivedMessage {
  readonly seq: number;
  readonly version: number;
  /** The message as the API returns it, byte for byte. */
  readonly body: Uint8Array;
  readonly rowHead: Uint8Array;
}

/** A message on its way into the archive. The texts are JSON as the client sent it. */
export interface ArchiveMessage extends ArchivedMessage {
  readonly stampMs: number;
  readonly tokens: number;
  /** Latest edit; version 0 where there was none. */
  readonly editedVersion: number;
  readonly editedMs: number;
  /** The version that removed it; 0 while it is current. */
  readonly removedVersion: number;
  /** '': none. */
  readonly author: string;
  readonly roleText: Uint8Array;
  /** Empty where the client gave no id. */
  readonly idText: Uint8Array;
  readonly partsText: Uint8Array;
  readonly metadataText: Uint8Array;
}

/** Splits a stored row. The texts are views of `bytes`. */
export function splitRow(seq: number, bytes: Uint8Array, renderBody: (seq: number, row: MessageRow) => Uint8Array, removedVersion = 0): ArchiveMessage {
  const row = decodeMessageRow(bytes);
  // The row passed its checksum, so this is a bug.
  if (row === null) throw new Error(`message row ${seq} does not decode`);
  return {
    seq,
    version: row.version,
    stampMs: row.stampMs,
    tokens: row.tokens,
    editedVersion: row.edit?.version ?? 0,
    editedMs: row.edit?.stampMs ?? 0,
    removedVersion,
    author: row.author,
    roleText: bytes.subarray(row.roleStart, row.roleEnd),
    idText: bytes.subarray(row.idStart, row.idEnd),
    partsText: bytes.subarray(row.partsStart, row.partsEnd),
    metadataText: bytes.subarray(row.metadataStart, row.metadataEnd),
    body: renderBody(seq, row),
    rowHead: bytes.subarray(0, row.roleStart),
  };
}

/** Restores the stored row of an archived message, byte for byte. */
export function joinRow({ seq, version, body, rowHead }: ArchivedMessage): Uint8Array {
  const lengths = messageTextLengths(rowHead);
  if (lengths === null) throw new Error(`archived message ${seq} has an invalid row head`);
  const bytes = Buffer.from(body.buffer, body.byteOffset, body.length);
  let at = 0;
  let isValid = true;
  const skip = (name: string): void => {
    isValid &&= bytes.toString('latin1', at, at + name.length) === name;
    at += name.length;
  };
  const text = (name: string, length: number): Uint8Array => {
    skip(name);
    at += length;
    return bytes.subarray(at - length, at);
  };
  skip(`{"seq":${seq},"version":${version}`);
  const id = lengths.id === 0 ? bytes.subarray(0, 0) : text(',"id":', lengths.id);
  const role = text(',"role":', lengths.role);
  const parts = text(',"parts":', lengths.parts);
  skip(',"token_count":');
  // The head does not tell how many digits the count has.
  at = Math.max(at, bytes.indexOf(',', at));
  const metadata = text(',"metadata":', lengths.metadata);
  const row = Buffer.concat([rowHead, role, id, parts, metadata]);
  if (!isValid || decodeMessageRow(row) === null) throw new Error(`archived message ${seq} has an unknown format`);
  return row;
}

/** The messages, with a row without content for each that the nodes know to be erased. */
export function withoutErased(node: { rowsOf(context: string): Rows; renderMessage(seq: number, row: MessageRow): Uint8Array }, context: string, messages: ArchivedMessage[]): ArchivedMessage[] {
  const erased = erasedSeqs(node.rowsOf(context), context);
  if (erased.length === 0) return messages;
  const pending = erasuresOf(node.rowsOf(context), context);
  return messages.map((message) => {
    const head = holds(erased, message.seq) ? decodeMessageHead(message.rowHead) : null;
    if (head === null || head.isErased === true) return message;
    // Her erasure must find her question, also before the archive has erased it.
    const skeleton = skeletonOf(decodeMessageRow(joinRow(message)) ?? head, pendingKeeps(pending, message.seq));
    return splitRow(message.seq, erasedRow(head, skeleton), node.renderMessage);
  });
}
