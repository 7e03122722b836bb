/** Keyed checksums of older records: truncated XTEA. Used only to recognise stored values. */
import type { KeyedSum } from './keyed-sums.ts';

const CYCLES = 32;
const DELTA = 0x9e3779b9;

/** `keys` are in hex. The result depends on each of them. */
export function xteaSum(keys: readonly string[]): KeyedSum {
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
