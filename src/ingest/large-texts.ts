/**
 * Moves the largest values of a message into attachments, until the message fits the size limit.
 * src/contexts/records/large-texts.ts has the stored form.
 */
import { hash } from 'node:crypto';
import {
  ATTACHMENT_BYTES_MAX,
  PIECE_BYTES,
  spliced,
  splicedParts,
  standInFor,
  type NewMessage,
  type Splice,
} from '../contexts/index.ts';
import { ApiError } from '../base/errors.ts';
import type { Attachment } from './attachments.ts';
import type { MessageDraft } from './messages.ts';
import { JsonScanner } from './scanner.ts';

/** Smaller values stay in the message. */
const VALUE_BYTES_MIN = 256;
/** Length of a stand-in without files, at most. */
const STAND_IN_BYTES = 90;
/**
 * An object or list keeps its structure if that leaves at most this share of it in the message.
 * Readers then see the type of a result and its files without reading its text.
 */
const STRUCTURE_SHARE = 1 / 2;
/** More structure than this moves with its values. */
const STRUCTURE_BYTES_MAX = 16 * 1024;

interface Value {
  readonly start: number;
  readonly json: Buffer;
}

/** Text that leaves a message. */
export interface MovedTexts {
  readonly attachments: readonly Attachment[];
  readonly parts: readonly Splice[];
  readonly metadata: readonly Splice[];
}

/** Null if the message fits. Throws ApiError payload_too_large. */
export function moveTexts(draft: MessageDraft, bytesMax: number): MovedTexts | null {
  if (draft.bytes <= bytesMax) return null;
  const values = [
    ...draft.parts.flatMap((part, i) =>
      movable(draft.partsText.subarray(0, part.end), part.start, draft.partPath(i)),
    ),
    ...movable(draft.metadataText, 0, `${draft.path}.metadata`).map((value) => ({
      ...value,
      isMetadata: true,
    })),
  ].toSorted((a, b) => b.json.length - a.json.length);
  let bytes = draft.bytes;
  const moved = values.filter(({ json }) => {
    if (bytes <= bytesMax) return false;
    bytes -= json.length - standInFor(json, LONGEST_LOCATION).length;
    return true;
  });
  if (bytes > bytesMax) {
    const problem = `${draft.path} has ${bytes} bytes of JSON without its files and large texts`;
    throw tooLarge(draft.path, `${problem}; the limit is ${bytesMax}. Split it.`);
  }
  const attachments: Attachment[] = [];
  const parts: Splice[] = [];
  const metadata: Splice[] = [];
  for (const group of grouped(moved)) {
    const content = Buffer.concat(group.map(({ json }) => json));
    const sha = hash('sha256', content);
    attachments.push({ sha, content });
    let offset = 0;
    for (const value of group) {
      const { start, json } = value;
      const standIn = Buffer.from(standInFor(json, { sha, offset, bytes: json.length }));
      const splice = { start, end: start + json.length, json: standIn };
      ('isMetadata' in value ? metadata : parts).push(splice);
      offset += json.length;
    }
  }
  return { attachments, parts: parts.toSorted(byStart), metadata: metadata.toSorted(byStart) };
}

export function withStandIns(message: NewMessage, moved: MovedTexts | null): NewMessage {
  if (moved === null) return message;
  const metadataText = spliced(message.metadataText, moved.metadata);
  return { ...splicedParts(message, moved.parts), metadataText };
}

const LONGEST_LOCATION = {
  sha: '0'.repeat(64),
  offset: ATTACHMENT_BYTES_MAX,
  bytes: ATTACHMENT_BYTES_MAX,
};

function byStart(a: Splice, b: Splice): number {
  return a.start - b.start;
}

function tooLarge(path: string, message: string): ApiError {
  return new ApiError('payload_too_large', message, { path });
}

/** Small values share an attachment, since each attachment costs a Raft round. `values` descend. */
function grouped<T extends Value>(values: readonly T[]): T[][] {
  const groups: T[][] = [];
  let bytes = PIECE_BYTES;
  for (const value of values) {
    if (bytes >= PIECE_BYTES) {
      groups.push([]);
      bytes = 0;
    }
    groups.at(-1)?.push(value);
    bytes += value.json.length;
  }
  return groups;
}

/** Values that may leave the object at `start`. Throws ApiError payload_too_large. */
function movable(json: Uint8Array, start: number, path: string): Value[] {
  const bytes = Buffer.from(json.buffer, json.byteOffset, json.length);
  const scanner = new JsonScanner(bytes, Number.POSITIVE_INFINITY);
  scanner.position = start;
  const values: Value[] = [];
  scanMembers(scanner, values);
  const larger = values.find((value) => value.json.length > ATTACHMENT_BYTES_MAX);
  if (larger === undefined) return values;
  const problem = `${path} has a value of ${larger.json.length} bytes of JSON`;
  const remedy = 'Shorten it, or store it elsewhere and refer to it.';
  throw tooLarge(path, `${problem}; the limit is ${ATTACHMENT_BYTES_MAX}. ${remedy}`);
}

/** Adds the movable values inside the next object or list, and returns the bytes that they save. */
function scanMembers(scanner: JsonScanner, values: Value[]): number {
  const isObject = scanner.peekIsObject();
  let saved = 0;
  scanner.open();
  while (isObject ? scanner.nextMember() : scanner.nextElement())
    saved += scanValue(scanner, values);
  return saved;
}

/** As scanMembers, but the value may move as a whole. The parser has bounded the depth. */
function scanValue(scanner: JsonScanner, values: Value[]): number {
  const [start, count] = [scanner.position, values.length];
  let saved = 0;
  if (scanner.peekIsObject() || scanner.peekIsArray()) saved = scanMembers(scanner, values);
  else scanner.skipValue();
  const bytes = scanner.position - start;
  const structureMax = Math.min(STRUCTURE_BYTES_MAX, bytes * STRUCTURE_SHARE);
  if (bytes < VALUE_BYTES_MIN || bytes - saved <= structureMax) return saved;
  values.length = count;
  values.push({ start, json: scanner.bytes.subarray(start, scanner.position) });
  return bytes - STAND_IN_BYTES;
}
