/**
 * Encrypts checksums of texts with their context's `checksum_key`. A plain one would give a short
 * text away after its erasure, which deletes that key. The cipher is XTEA, because the console may
 * be served over HTTP, where browsers have no Web Crypto.
 */

export const CHECKSUM_KEY_BYTES = 16;
const CYCLES = 32;
const DELTA = 0x9e3779b9;

/** Of 32 bits. Its value for 0 identifies the keys. */
export type KeyedSum = (sum: number) => number;

/** `keys` are in hex. The result depends on each of them. */
export function keyedSum(keys: readonly string[]): KeyedSum {
  const parsed = keys.map((key) => (key.match(/.{8}/g) ?? []).map((word) => parseInt(word, 16)));
  return (sum) => parsed.reduce(encrypt, sum);
}

/** Returns the first half of the encrypted block (sum, 0). */
function encrypt(sum: number, key: readonly number[]): number {
  let left = sum;
  let right = 0;
  let counter = 0;
  for (let cycle = 0; cycle < CYCLES; cycle++) {
    left = (left + (mix(right) ^ (counter + (key[counter & 3] ?? 0)))) >>> 0;
    counter = (counter + DELTA) >>> 0;
    right = (right + (mix(left) ^ (counter + (key[(counter >>> 11) & 3] ?? 0)))) >>> 0;
  }
  return left;
}

function mix(half: number): number {
  return ((half << 4) ^ (half >>> 5)) + half;
}
