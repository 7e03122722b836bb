/**
 * Keyed checksums: the first 32 bits of the HMAC-SHA-256 of a text's CRC-32, under its context's
 * `checksum_key`. A plain checksum would give a short text away after its erasure, which deletes
 * that key. The caller supplies the HMAC, because a console served over HTTP has no Web Crypto.
 */

export const CHECKSUM_KEY_BYTES = 16;

export type Hmac = (key: string, data: Uint8Array) => Uint8Array;

/** Maps a CRC-32 to its keyed checksum. The value for 0 identifies the keys and the algorithm. */
export type KeyedSum = (crc: number) => number;

/** The result depends on each of the keys. */
export function keyedSum(keys: readonly string[], hmac: Hmac): KeyedSum {
  const key = keys.join('');
  const input = new Uint8Array(4);
  const view = new DataView(input.buffer);
  return (crc) => {
    view.setUint32(0, crc);
    const mac = hmac(key, input);
    return new DataView(mac.buffer, mac.byteOffset).getUint32(0);
  };
}
