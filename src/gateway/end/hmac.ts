/** HMAC-SHA-256 for the digests that the gateway stores under a context's `checksum_key`. */
import { createHmac } from 'node:crypto';

export function hmac(key: string, data: Uint8Array | string): Buffer {
  return createHmac('sha256', key).update(data).digest();
}
