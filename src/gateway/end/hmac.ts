/** HMAC-SHA-256 for stored digests, keyed by a context's `checksum_key` or an Idempotency-Key. */
import { createHmac } from 'node:crypto';

export function hmac(key: string, data: Uint8Array | string): Buffer {
  return createHmac('sha256', key).update(data).digest();
}
