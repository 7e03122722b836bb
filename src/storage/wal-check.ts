/**
 * Checks LevelDB's write-ahead logs before LevelDB opens them: it silently skips a damaged record, and with it batches that
 * were acknowledged. Format: LevelDB's doc/log_format.md.
 *
 * One synced batch is in flight at a time, so a batch followed by another one was acknowledged. A bad fragment before a
 * later record is damage; without one it is the unacknowledged end of a crash.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DamageError } from './disk-format.ts';

const BLOCK_BYTES = 32 * 1024;
const HEADER_BYTES = 7;
const RecordType = { full: 1, first: 2, last: 4 } as const;

/** Throws DamageError if acknowledged batches are damaged. */
export async function checkWriteAheadLogs(directory: string): Promise<void> {
  const names = (await readdir(directory)).filter((name) => /^\d+\.log$/.test(name)).sort();
  for (const name of names) {
    const offset = findDamage(await readFile(join(directory, name)));
    if (offset !== -1) {
      throw new DamageError(null, `${join(directory, name)} is damaged at byte ${offset}, before later records: acknowledged writes are lost, do not use this data directory`);
    }
  }
}

/** Offset of the first bad record before a good one; -1 if there is none. */
export function findDamage(log: Uint8Array): number {
  const view = new DataView(log.buffer, log.byteOffset, log.byteLength);
  let bad = -1;
  for (let block = 0; block < log.length; block += BLOCK_BYTES) {
    const end = Math.min(block + BLOCK_BYTES, log.length);
    let at = block;
    // A block ends in padding if a header does not fit.
    while (at + HEADER_BYTES <= end) {
      const length = view.getUint16(at + 4, true);
      const type = view.getUint8(at + 6);
      const next = at + HEADER_BYTES + length;
      const valid = type >= RecordType.full && type <= RecordType.last && next <= end && unmasked(view.getUint32(at, true)) === crc32c(log, at + 6, next);
      if (!valid) {
        if (bad === -1) bad = at;
        // The length may be wrong too. Follow it; if it leads nowhere, go on with the next block.
        if (length === 0 || next + HEADER_BYTES > end) break;
      } else if (bad !== -1 && (type === RecordType.full || type === RecordType.first)) {
        return bad;
      }
      at = next;
    }
  }
  return -1;
}

/** LevelDB stores checksums rotated and shifted. */
function unmasked(masked: number): number {
  const rotated = (masked - 0xa282ead8) >>> 0;
  return ((rotated >>> 17) | (rotated << 15)) >>> 0;
}

const CRC_OF_BYTE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  return crc;
});

/** CRC-32C (Castagnoli) of log[from, to); Node's zlib has only the other polynomial. */
export function crc32c(log: Uint8Array, from: number, to: number): number {
  let crc = -1;
  for (let at = from; at < to; at++) crc = (CRC_OF_BYTE[(crc ^ (log[at] ?? 0)) & 255] ?? 0) ^ (crc >>> 8);
  return ~crc >>> 0;
}
