/** Command format 6: a new last field, which a reader of format 5 refuses. */
import { decodeCommand as decodeFormat5, encodeCommand as encodeFormat5, formatOf } from '../../../src/contexts/records/commands.ts';
import type { Command } from '../../../src/contexts/index.ts';

export * from '../../../src/contexts/records/commands.ts';
export const COMMAND_FORMAT = 6;
const FIELD = Buffer.from('field of format 6');

export function encodeCommand(command: Command, format = 1): Uint8Array {
  const bytes = encodeFormat5(command, format);
  if (format < 6) return bytes;
  const extended = Buffer.concat([bytes, FIELD]);
  extended[0] = 6;
  return extended;
}

export function decodeCommand(bytes: Uint8Array): Command | null {
  if (formatOf(bytes) < 6) return decodeFormat5(bytes);
  if (!FIELD.equals(bytes.subarray(-FIELD.length))) return null;
  // A copy: `bytes` belongs to the log.
  const earlier = Uint8Array.from(bytes.subarray(0, -FIELD.length));
  earlier[0] = 5;
  return decodeFormat5(earlier);
}
