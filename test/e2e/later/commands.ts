/** Command format 5: a new last field, which a reader of format 4 refuses. */
import { decodeCommand as decodeFormat4, encodeCommand as encodeFormat4, formatOf } from '../../../src/contexts/commands.ts';
import type { Command } from '../../../src/contexts/index.ts';

export * from '../../../src/contexts/commands.ts';
export const COMMAND_FORMAT = 5;
const FIELD = Buffer.from('field of format 5');

export function encodeCommand(command: Command, format = 1): Uint8Array {
  const bytes = encodeFormat4(command, format);
  if (format < 5) return bytes;
  const extended = Buffer.concat([bytes, FIELD]);
  extended[0] = 5;
  return extended;
}

export function decodeCommand(bytes: Uint8Array): Command | null {
  if (formatOf(bytes) < 5) return decodeFormat4(bytes);
  if (!FIELD.equals(bytes.subarray(-FIELD.length))) return null;
  // A copy: `bytes` belongs to the log.
  const earlier = Uint8Array.from(bytes.subarray(0, -FIELD.length));
  earlier[0] = 4;
  return decodeFormat4(earlier);
}
