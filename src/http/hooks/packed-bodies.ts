/**
 * Unpacks the compressed bodies of calls for a model. Their size is unknown, so each attempt first
 * reserves a multiple of the last attempt's space, and stops when that space is full.
 */
import { promisify } from 'node:util';
import zlib from 'node:zlib';
import type { FastifyRequest } from 'fastify';
import { ApiError } from '../../base/errors.ts';
import { FairQueue, type ClientName } from '../../base/fair-queue.ts';
import { invalid } from '../../base/validation.ts';
import { SMALL_BYTES } from './body-place.ts';
import { callsModel } from './rights.ts';

/** Few requests shrink more. */
export const PACKING_RATIO = 6;
/** A decoder has a window of its own, and takes a thread from LevelDB. Connections bound the waiters. */
const TURNS = { running: 2, runningPerClient: 1, waiting: Infinity, waitingPerClient: Infinity };
const CHUNK_BYTES_MAX = 1024 * 1024;

type Decoder = (packed: Buffer, options: { maxOutputLength: number }) => Promise<Buffer>;

const DECODERS = new Map<string, Decoder>([
  ['gzip', promisify(zlib.gunzip)],
  ['x-gzip', promisify(zlib.gunzip)],
  ['deflate', promisify(zlib.inflate)],
  ['br', promisify(zlib.brotliDecompress)],
  ['zstd', promisify(zlib.zstdDecompress)],
]);

function encodingOf({ headers }: FastifyRequest): string {
  return headers['content-encoding']?.toLowerCase() ?? 'identity';
}

export function isPacked(request: FastifyRequest): boolean {
  return DECODERS.has(encodingOf(request)) && callsModel(request);
}

export function hasKnownEncoding(request: FastifyRequest): boolean {
  return encodingOf(request) === 'identity' || isPacked(request);
}

export class Unpacker {
  readonly #turns = new FairQueue({ what: 'compressed bodies', ...TURNS });
  readonly #bytesMax: number;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Replaces the request's body. Throws ApiError: invalid_request, payload_too_large, overloaded. */
  async unpack(request: FastifyRequest, client: ClientName): Promise<void> {
    const { body: packed, bodyPlace } = request;
    if (!Buffer.isBuffer(packed)) return;
    let room = packed.length;
    do {
      room = Math.min(this.#bytesMax, Math.max(SMALL_BYTES, PACKING_RATIO * room));
      await bodyPlace?.grow(room);
      request.body = await this.#turns.run(client, () => decode(packed, encodingOf(request), room));
      if (request.body !== null) return;
    } while (room < this.#bytesMax);
    throw new ApiError(
      'payload_too_large',
      `The unpacked body is larger than ${this.#bytesMax} bytes, the limit of this call.`,
    );
  }
}

/** Null if the result is larger than `room`. */
async function decode(packed: Buffer, encoding: string, room: number): Promise<Buffer | null> {
  const options = { maxOutputLength: room, chunkSize: Math.min(room, CHUNK_BYTES_MAX) };
  try {
    return (await DECODERS.get(encoding)?.(packed, options)) ?? packed;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE') return null;
    throw invalid('Content-Encoding', `The body is not valid ${encoding}. Check Content-Encoding.`);
  }
}
