/** Ids of contexts: which are valid, and which Raft group has each. */
import { crc32 } from 'node:zlib';
import { GROUP_COUNT } from './constants.ts';
import { ApiError } from './errors.ts';

/** Data group of a context: CRC-32 (as in zlib) of the id's UTF-8 bytes, modulo GROUP_COUNT. Clients may compute it too. */
export function groupOf(contextId: string): number {
  // Without the tenant (contexts/records/tenants.ts), which a client need not know.
  const hasTenant = contextId[0] === '\x1f';
  const plainId = hasTenant ? contextId.slice(contextId.indexOf('\x1f', 1) + 1) : contextId;
  return crc32(plainId) % GROUP_COUNT;
}

export const CONTEXT_ID_BYTES_MAX = 256;

/** Returns `id` if it is 1 to 256 bytes of UTF-8 without control characters. Throws ApiError invalid_context_id. */
export function checkContextId(id: string): string {
  if (id === '') throw new ApiError('invalid_context_id', 'The context id is empty.');
  if (/\p{Cc}/u.test(id))
    throw new ApiError('invalid_context_id', 'The context id contains a control character.');
  const bytes = Buffer.byteLength(id);
  if (bytes > CONTEXT_ID_BYTES_MAX)
    throw new ApiError(
      'invalid_context_id',
      `The context id has ${bytes} bytes; the limit is ${CONTEXT_ID_BYTES_MAX}.`,
    );
  return id;
}
