/** Command format 7: a new last field, which a reader of format 6 refuses. */
import { decodeCommand as decodeFormat6, encodeCommand as encodeFormat6, formatOf } from '../../../src/contexts/records/commands.ts';
import type { Command } from '../../../src/contexts/index.ts';

export * from '../../../src/contexts/records/commands.ts';
export const COMMAND_FORMAT = 7;
const FIELD = Buffer.from('field of format 7');

export function encodeCommand(command: Command, format = 1): Uint8Array {
  const bytes = encodeFormat6(command, format);
  if (format < 7) return bytes;
  const extended = Buffer.concat([bytes, FIELD]);
  extended[0] = 7;
  return extended;
}

export function decodeCommand(bytes: Uint8Array): Command | null {
  if (formatOf(bytes) < 7) return decodeFormat6(bytes);
  if (!FIELD.equals(bytes.subarray(-FIELD.length))) return null;
  // A copy: `bytes` belongs to the log.
  const earlier = Uint8Array.from(bytes.subarray(0, -FIELD.length));
  earlier[0] = 6;
  return decodeFormat6(earlier);
}
