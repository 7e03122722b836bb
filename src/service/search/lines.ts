/** Parser of the slices that a scan gives to its thread. */
import { parseExactly } from '../../base/message-texts.ts';
import type { TimeRange } from '../queries.ts';

export interface Slice {
  /** One message a line, oldest first. */
  readonly lines: Uint8Array;
  readonly range?: TimeRange;
}

export interface StoredMessage {
  readonly seq: number;
  readonly role: string;
  readonly inserted_at: string;
  readonly parts: readonly unknown[];
}

export function linesOf(lines: Uint8Array): string[] {
  return new TextDecoder().decode(lines).split('\n').slice(0, -1);
}

/** Null for a message outside the range. */
export function messageOf(line: string, range?: TimeRange): StoredMessage | null {
  const message = parseExactly(line) as StoredMessage;
  if (range === undefined || (range.since === null && range.until === null)) return message;
  const time = Date.parse(message.inserted_at);
  return time >= (range.since ?? -Infinity) && time < (range.until ?? Infinity) ? message : null;
}
