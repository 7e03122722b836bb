/** Command format 4: a new last field, which a reader of format 3 refuses. */
import { decodeCommand as decodeFormat3, encodeCommand as encodeFormat3, formatOf } from '../../../src/contexts/commands.ts';
import type { Command } from '../../../src/contexts/index.ts';

export * from '../../../src/contexts/commands.ts';
export const COMMAND_FORMAT = 4;
const FIELD = Buffer.from('field of format 4');

export function encodeCommand(command: Command, format = 1): Uint8Array {
  const bytes = encodeFormat3(command, format);
  if (format < 4) return bytes;
  const extended = Buffer.concat([bytes, FIELD]);
  extended[0] = 4;
  return extended;
}

export function decodeCommand(bytes: Uint8Array): Command | null {
  if (formatOf(bytes) < 4) return decodeFormat3(bytes);
  if (!FIELD.equals(bytes.subarray(-FIELD.length))) return null;
  // A copy: `bytes` belongs to the log.
  const earlier = Uint8Array.from(bytes.subarray(0, -FIELD.length));
  earlier[0] = 3;
  return decodeFormat3(earlier);
}
