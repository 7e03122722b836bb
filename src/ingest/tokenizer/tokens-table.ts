/**
 * The ranks of one byte pair encoding as a hash table in shared memory: byte sequence -> rank. A worker can build it, and
 * every thread of the process reads it without a copy (300 MB of Map become 8 MB).
 *
 * The hash is a polynomial over the bytes, so that merging can hash any stretch of a piece from prefix hashes in O(1).
 * A collision costs a comparison of bytes, never a wrong answer.
 */

/** Odd and large, so that every byte reaches every bit within a few steps. */
export const HASH_FACTOR = 0x01_00_01_93;
/** Keeps a leading zero byte, and length, from vanishing in the polynomial. */
export const BYTE_BIAS = 1;
/** The tokenizer's heap has 18 bits for a rank. */
const RANK_MAX = 0x3ffff;
const BASE64 = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/';
const SPACE = 0x20;
const PADDING = 0x3d;

export interface RankTable {
  /** Pairs of a hash and its rank + 1, with open addressing. */
  readonly slots: Int32Array;
  /** The number of pairs, which is a power of two, less one. */
  readonly mask: number;
  /** Start of each rank in `bytes`, then their end. A rank that the encoding leaves out is empty. */
  readonly offsets: Uint32Array;
  readonly bytes: Uint8Array;
  /** Bytes of the longest token: nothing longer needs a lookup. */
  readonly tokenBytesMax: number;
}

/** Rank of bytes[start, end), or -1. `hash` is their polynomial hash. */
export function rankIn(table: RankTable, bytes: Uint8Array, start: number, end: number, hash: number): number {
  const length = end - start;
  if (length > table.tokenBytesMax) return -1;
  const { slots, mask } = table;
  for (let slot = spread(hash) & mask; ; slot = (slot + 1) & mask) {
    const entry = slots[2 * slot + 1] as number;
    if (entry === 0) return -1;
    if (slots[2 * slot] === hash && isToken(table, entry - 1, bytes, start, length)) return entry - 1;
  }
}

function isToken({ offsets, bytes: own }: RankTable, rank: number, bytes: Uint8Array, start: number, length: number): boolean {
  const offset = offsets[rank] as number;
  if ((offsets[rank + 1] as number) - offset !== length) return false;
  for (let i = 0; i < length; i++) {
    if (own[offset + i] !== bytes[start + i]) return false;
  }
  return true;
}

/**
 * Builds the table from tiktoken's packed ranks: lines of `! OFFSET TOKEN TOKEN …`, tokens in base64, whose ranks count
 * up from OFFSET. Throws on text of any other form.
 */
export function buildRankTable(packed: string): RankTable {
  const { bytes, offsets } = unpack(packed);
  const rankCount = offsets.length - 1;
  const slotCount = 2 ** Math.ceil(Math.log2(rankCount * 2));
  const slots = new Int32Array(new SharedArrayBuffer(2 * slotCount * Int32Array.BYTES_PER_ELEMENT));
  const mask = slotCount - 1;
  let tokenBytesMax = 0;
  for (let rank = 0; rank < rankCount; rank++) {
    const start = offsets[rank] as number;
    const end = offsets[rank + 1] as number;
    if (start === end) continue;
    let hash = 0;
    for (let i = start; i < end; i++) hash = (Math.imul(hash, HASH_FACTOR) + (bytes[i] as number) + BYTE_BIAS) | 0;
    let slot = spread(hash) & mask;
    while (slots[2 * slot + 1] !== 0) slot = (slot + 1) & mask;
    slots[2 * slot] = hash;
    slots[2 * slot + 1] = rank + 1;
    if (end - start > tokenBytesMax) tokenBytesMax = end - start;
  }
  return { slots, mask, offsets, bytes, tokenBytesMax };
}

/** Decodes the base64 itself: a call of Buffer for each of 200,000 tokens doubles the time to build a table. */
function unpack(packed: string): Pick<RankTable, 'offsets' | 'bytes'> {
  const sixBits = Uint8Array.from({ length: 128 }, (_, char) => BASE64.indexOf(String.fromCharCode(char)));
  const decoded = new Uint8Array(packed.length);
  const ends = [0];
  let used = 0;
  for (const line of packed.trimEnd().split('\n')) {
    const [head = '', first] = /^! (\d+) /.exec(line) ?? [];
    if (!(Number(first) >= ends.length - 1 && Number(first) <= RANK_MAX)) throw new Error(`ranks out of order after rank ${ends.length - 1}`);
    while (ends.length <= Number(first)) ends.push(used);
    for (let at = head.length; at < line.length; at++) {
      for (let bits = 0, held = 0; at < line.length && line.charCodeAt(at) !== SPACE; at++) {
        if (line.charCodeAt(at) === PADDING) continue;
        bits = (bits << 6) | (sixBits[line.charCodeAt(at)] as number);
        held += 6;
        if (held >= 8) decoded[used++] = bits >> (held -= 8);
      }
      ends.push(used);
    }
  }
  const offsets = new Uint32Array(new SharedArrayBuffer(ends.length * Uint32Array.BYTES_PER_ELEMENT));
  const bytes = new Uint8Array(new SharedArrayBuffer(used));
  offsets.set(ends);
  bytes.set(decoded.subarray(0, used));
  return { offsets, bytes };
}

function spread(hash: number): number {
  const mixed = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d);
  return mixed ^ (mixed >>> 13);
}
