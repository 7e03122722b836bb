/** Decides whether two conversations with the same id are copies of each other. */
import { isDeepStrictEqual } from 'node:util';
import { idOf, knownRole, readParts, type ForeignMessage, type Json } from '../formats/index.ts';
import { originalPart } from './unknown-parts.ts';
import type { Slot } from './order.ts';

const OWNER_FIELD = /^(user|customer|owner|account)[_-]?(id|uuid)?$/i;

interface Compared extends ForeignMessage {
  readonly inserted_at?: string | undefined;
}

/** Whether the metadata of two conversations name different people. */
export function haveOtherOwners(a: Json = {}, b: Json = {}): boolean {
  return Object.keys(a).some((key) => OWNER_FIELD.test(key) && differ(idOf(a[key]), idOf(b[key])));
}

/** Whether two databases cannot both have this id: it has a UUID, or a long random run. */
export function isUniqueId(id: string): boolean {
  // A name with a counter.
  if (/^\D*\d+$/.test(id)) return false;
  return /[\da-f]{8}(-[\da-f]{4}){3}-|(?=[a-z]{0,19}\d)[a-z\d]{20}/i.test(id);
}

/** Whether the rows of each file take up the numbering where those of another end. */
export function continuesSeq(rows: readonly Slot[]): boolean {
  if (rows.some(({ seq }) => seq === undefined)) return false;
  const sorted = rows.toSorted((a, b) => Number(a.seq) - Number(b.seq));
  return sorted.every(({ seq, file }, index) => {
    const before = sorted[index - 1];
    return before === undefined || before.file === file || Number(before.seq) + 1 === seq;
  });
}

/** Role and parts are equal, and so are id and time where both have one. */
export function isSameMessage(a: Compared, b: Compared): boolean {
  // A system prompt may have the time of the last request.
  if (roleOf(a) !== 'system' && differ(a.inserted_at, b.inserted_at)) return false;
  return hasSameHead(a, b) && haveSameParts(a, b);
}

/**
 * For a stored message without the mark of an import, whose time may be that of its write. Version
 * 0.1.0 translated fewer parts, and left out calls and files that stand beside the content.
 */
export function isSameContent(stored: Compared, expected: Compared): boolean {
  if (!hasSameHead(stored, expected)) return false;
  if (haveSameParts(stored, expected)) return true;
  const [had, has] = [comparable(stored), comparable(expected)];
  const isAdded = (part: string): boolean =>
    /"type":"(function|tool_call|dynamic-tool|file)"|"text":""/.test(part);
  return (
    had.filter((part) => !part.includes('"text":""')).join() ===
    has.filter((part) => !isAdded(part)).join()
  );
}

/** The first comparison makes no copy of a large text. */
function haveSameParts(a: Compared, b: Compared): boolean {
  return isDeepStrictEqual(a.parts, b.parts) || isDeepStrictEqual(comparable(a), comparable(b));
}

function hasSameHead(a: Compared, b: Compared): boolean {
  return roleOf(a) === roleOf(b) && !differ(a.id, b.id);
}

function roleOf({ role }: Compared): string {
  return knownRole(role) ?? role;
}

function differ(a: string | undefined, b: string | undefined): boolean {
  return a !== undefined && b !== undefined && a !== b;
}

/** Parts without the ids that an import may add, and with numbers as the client reads them. */
function comparable({ parts }: ForeignMessage): string[] {
  return readParts(JSON.parse(JSON.stringify(parts.map(originalPart)))).map(
    ({ id: _id, tool_call_id: _call, tool_use_id: _use, ...part }) => JSON.stringify(part),
  );
}
