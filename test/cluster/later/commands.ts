/** The next command format: a new last field, which a reader of the present format refuses. */
import {
  COMMAND_FORMAT as PRESENT_FORMAT,
  decodeCommand as decodePresent,
  encodeCommand as encodePresent,
  formatOf,
} from '../../../src/contexts/records/commands.ts';
import type { Command } from '../../../src/contexts/index.ts';

export * from '../../../src/contexts/records/commands.ts';
export const COMMAND_FORMAT = PRESENT_FORMAT + 1;
const FIELD = Buffer.from('field of the next format');

export function encodeCommand(command: Command, format: number): Uint8Array {
  const bytes = encodePresent(command, format);
  if (format < COMMAND_FORMAT) return bytes;
  const extended = Buffer.concat([bytes, FIELD]);
  extended[0] = COMMAND_FORMAT;
  return extended;
}

export function decodeCommand(bytes: Uint8Array): Command | null {
  if (formatOf(bytes) < COMMAND_FORMAT) return decodePresent(bytes);
  if (!FIELD.equals(bytes.subarray(-FIELD.length))) return null;
  // A copy: `bytes` belongs to the log.
  const earlier = Uint8Array.from(bytes.subarray(0, -FIELD.length));
  earlier[0] = PRESENT_FORMAT;
  return decodePresent(earlier);
}
