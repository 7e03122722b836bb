/** Constants of the stored data and of the protocol between nodes. Existing disks cannot be read with other values. */
import { crc32 } from 'node:zlib';
import manifest from '../../package.json' with { type: 'json' };
import { ApiError } from './errors.ts';

/** Number of data groups. */
export const GROUP_COUNT = 256;
/** Data group of a context: CRC-32 (as in zlib) of the id's UTF-8 bytes, modulo GROUP_COUNT. Clients may compute it too. */
export function groupOf(contextId: string): number {
  // Without the tenant (contexts/tenants.ts), which a client need not know.
  return crc32(contextId[0] === '\x1f' ? contextId.slice(contextId.indexOf('\x1f', 1) + 1) : contextId) % GROUP_COUNT;
}

export const CONTEXT_ID_BYTES_MAX = 256;
/** Metadata filters of one call. */
export const FILTERS_MAX = 8;

/** Returns `id` if it is 1 to 256 bytes of UTF-8 without control characters. Throws ApiError invalid_context_id. */
export function checkContextId(id: string): string {
  if (id === '') throw new ApiError('invalid_context_id', 'The context id is empty.');
  if (/\p{Cc}/u.test(id)) throw new ApiError('invalid_context_id', 'The context id contains a control character.');
  const bytes = Buffer.byteLength(id);
  if (bytes > CONTEXT_ID_BYTES_MAX) throw new ApiError('invalid_context_id', `The context id has ${bytes} bytes; the limit is ${CONTEXT_ID_BYTES_MAX}.`);
  return id;
}

/** Raft group of the cluster topology: nodes, placement and format versions. */
export const TOPOLOGY_GROUP = 256;
/** Format of the LevelDB keys and values. A node does not start on a disk with a newer one. */
export const DISK_FORMAT = 1;
/** Newest and oldest supported format of frames between nodes. */
export const WIRE_FORMAT = 1;
export const WIRE_FORMAT_MIN = 1;
/** Upgrade header of connections between nodes. Changes with the handshake that negotiates the wire format. */
export const PEER_PROTOCOL = 'fastpaca-peer';

/** Version of this program. */
export const PROGRAM_VERSION = manifest.version;

/** Time that a stopping node gives the gateway's answers. */
export const MODEL_ANSWERS_MS = 45_000;
