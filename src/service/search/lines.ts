/** Parser of the slices that a scan gives to its thread. A line is one of `renderMessage`. */
import { parseExactly } from '../../base/message-texts.ts';
import type { TimeRange } from '../queries.ts';

const TIME_KEY = '"inserted_at":"';

export interface Slice {
  /** One message a line, oldest first. */
  readonly lines: Uint8Array;
  readonly range?: TimeRange | undefined;
}

export interface StoredMessage {
  readonly seq: number;
  readonly role: string;
  readonly inserted_at: string;
  readonly parts: readonly unknown[];
}

/** The lines within the range. Each is decoded alone, so that ASCII stays one byte a letter. */
export function linesOf({ lines, range }: Slice): string[] {
  const bytes = Buffer.from(lines.buffer, lines.byteOffset, lines.length);
  const all: string[] = [];
  for (let start = 0, end; (end = bytes.indexOf(0x0a, start)) !== -1; start = end + 1) {
    all.push(bytes.toString('utf8', start, end));
  }
  const { since = null, until = null } = range ?? {};
  if (since === null && until === null) return all;
  return all.filter((line) => timeOf(line) >= (since ?? 0) && timeOf(line) < (until ?? Infinity));
}

export function messageOf(line: string): StoredMessage {
  return parseExactly(line) as StoredMessage;
}

/** The message's own time follows all text of clients. */
export function timeOf(line: string): number {
  const start = line.lastIndexOf(TIME_KEY) + TIME_KEY.length;
  return Date.parse(line.slice(start, line.indexOf('"', start)));
}

/** The JSON of the parts, and perhaps some of the metadata. */
export function partsOf(line: string): string {
  return line.slice(
    line.indexOf('"parts":') + '"parts":'.length,
    line.lastIndexOf('"token_count":'),
  );
}
