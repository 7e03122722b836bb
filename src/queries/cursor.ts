/** Order of a listing, and cursors of pages: opaque to clients, and valid only for the query that returned them. */
import { createHash } from 'node:crypto';
import { ApiError } from '../base/errors.ts';
import type { ListSelection } from './queries.ts';

const VERSION = 1;
const CHECK_BYTES = 8;

/** Place of a context in a listing. */
export interface Position {
  /** Milliseconds since the epoch; 0 in a listing by id. */
  readonly time: number;
  readonly id: string;
}

/** Positive if `a` comes after `b`. */
export function comparePositions(a: Position, b: Position, { descending }: Pick<ListSelection, 'descending'>): number {
  const ascending = a.time - b.time || compareIds(a.id, b.id);
  return descending ? -ascending : ascending;
}

/** Compares ids by their UTF-8 bytes, as storage does. UTF-16 units differ only in that surrogates precede U+E000 to U+FFFF. */
export function compareIds(a: string, b: string): number {
  const shared = Math.min(a.length, b.length);
  for (let i = 0; i < shared; i++) {
    const x = a.charCodeAt(i);
    const y = b.charCodeAt(i);
    if (x !== y) return rank(x) - rank(y);
  }
  return a.length - b.length;
}

function rank(unit: number): number {
  if (unit < 0xd800) return unit;
  return unit < 0xe000 ? unit + 0x2000 : unit - 0x800;
}

/** A cursor that continues after `position`: base64url of version u8, check 8 bytes, position as JSON. */
export function writeCursor(position: object, query: unknown): string {
  const text = JSON.stringify(position);
  return Buffer.concat([Uint8Array.of(VERSION), checkOf(text, query), Buffer.from(text)]).toString('base64url');
}

/** The position that a cursor continues after. Throws ApiError invalid_request. */
export function readCursor<T>(cursor: string, query: unknown, isPosition: (value: unknown) => value is T, advice = 'Use the next_cursor of a page with the same filters and order, or omit it.'): T {
  if (isCursorOf(cursor, query)) {
    const position: unknown = JSON.parse(Buffer.from(cursor, 'base64url').toString('utf8', 1 + CHECK_BYTES));
    if (isPosition(position)) return position;
  }
  throw new ApiError('invalid_request', `cursor does not belong to this query. ${advice}`, { path: 'cursor' });
}

export function isCursorOf(cursor: string, query: unknown): boolean {
  const bytes = Buffer.from(cursor, 'base64url');
  const text = bytes.toString('utf8', 1 + CHECK_BYTES);
  return bytes[0] === VERSION && bytes.toString('base64url') === cursor && bytes.subarray(1, 1 + CHECK_BYTES).equals(checkOf(text, query));
}

export function isPosition(value: unknown): value is Position {
  const { time, id } = Object(value) as Record<keyof Position, unknown>;
  return typeof time === 'number' && typeof id === 'string';
}

/** Covers the position too, so that a truncated or edited cursor is refused. */
function checkOf(position: string, query: unknown): Buffer {
  return createHash('sha256').update(JSON.stringify([VERSION, query, position])).digest().subarray(0, CHECK_BYTES);
}
