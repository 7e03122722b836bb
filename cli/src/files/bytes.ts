/** Repeatable reads of a file, a pipe or standard input, and decompression. */
import { randomUUID } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { open, stat, unlink, type FileHandle } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline, Readable } from 'node:stream';
import zlib from 'node:zlib';
import { CliError, ExitCode } from '../errors.ts';
import { MIB, reasonOf, refusal, type Chunks } from './records.ts';

const CHUNK_BYTES = 256 * 1024;
/** A longer pipe goes to a temporary file. */
const PIPE_MEMORY_BYTES = 32 * MIB;

export interface Bytes {
  /** Fixed at opening, so that all passes over a growing log read the same. */
  readonly size: number;
  read(start: number, end: number): AsyncIterable<Buffer>;
  close(): Promise<void>;
}

/** Of standard input, it reads little more than `bytesMax`. */
export async function openBytes(file: string, label: string, bytesMax = Infinity): Promise<Bytes> {
  try {
    if (file === '-') return await spool(process.stdin, label, bytesMax);
    const found = await stat(file);
    if (found.isFile()) return regularFile(file, found.size);
    if (!found.isDirectory()) return await spool(createReadStream(file), label);
  } catch (error) {
    throw unreadable(label, error);
  }
  const example = join(file, '*.json');
  throw new CliError(ExitCode.usage, `${file} is a folder: name its files, such as ${example}`);
}

function unreadable(label: string, error: unknown): CliError {
  if (error instanceof CliError) return error;
  return new CliError(ExitCode.usage, `cannot read ${label}: ${reasonOf(error)}`);
}

/** Holds no descriptor between reads: an import may name thousands of files. */
function regularFile(file: string, size: number): Bytes {
  async function* read(start: number, end: number): AsyncGenerator<Buffer, void> {
    let handle: FileHandle | undefined;
    try {
      handle = await open(file);
      yield* readRange(handle, start, Math.min(end, size));
    } catch (error) {
      throw unreadable(file, error);
    } finally {
      await handle?.close();
    }
  }
  return { size, read, close: () => Promise.resolve() };
}

async function* readRange(handle: FileHandle, start: number, end: number): AsyncGenerator<Buffer> {
  for (let at = start; at < end;) {
    const buffer = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, end - at));
    const { bytesRead } = await handle.read(buffer, 0, buffer.length, at);
    if (bytesRead === 0) throw new Error('it became shorter while it was read');
    at += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

export function chunksOf(buffer: Buffer): AsyncIterable<Buffer> {
  const length = Math.ceil(buffer.length / CHUNK_BYTES);
  const starts = Array.from({ length }, (_, index) => index * CHUNK_BYTES);
  return Readable.from(starts.map((start) => buffer.subarray(start, start + CHUNK_BYTES)));
}

async function spool(
  pipe: AsyncIterable<Buffer>,
  label: string,
  bytesMax = Infinity,
): Promise<Bytes> {
  const pending: Buffer[] = [];
  let handle: FileHandle | undefined;
  let size = 0;
  for await (const chunk of pipe) {
    pending.push(chunk);
    size += chunk.length;
    if (size <= PIPE_MEMORY_BYTES) continue;
    try {
      handle ??= await temporaryFile();
      await handle.appendFile(Buffer.concat(pending.splice(0)));
    } catch (error) {
      await handle?.close();
      throw refusal(
        `cannot copy ${label} to a temporary file: ${reasonOf(error)}. ` +
          'Name a file instead, or set TMPDIR to a folder with free space.',
      );
    }
    if (size > bytesMax) break;
  }
  const buffer = Buffer.concat(pending.splice(0));
  return {
    size,
    read: (start, end) =>
      handle ? readRange(handle, start, end) : chunksOf(buffer.subarray(start, end)),
    close: async () => await handle?.close(),
  };
}

/** Unlinked at once, so that a killed import leaves no conversations behind. */
async function temporaryFile(): Promise<FileHandle> {
  const path = join(tmpdir(), `fastpaca-${randomUUID()}`);
  const handle = await open(path, 'wx+', 0o600);
  await unlink(path);
  return handle;
}

export async function headOf(chunks: Chunks, length = 4096): Promise<Buffer> {
  const head: Buffer[] = [];
  let size = 0;
  for await (const chunk of chunks()) {
    head.push(chunk);
    size += chunk.length;
    if (size >= length) break;
  }
  return Buffer.concat(head, Math.min(size, length));
}

export function decompress(chunks: Chunks, method: 'gzip' | 'zstd', label: string): Chunks {
  if (method === 'zstd' && !hasReliableZstd()) {
    throw refusal(
      `${label} is compressed with zstd, which Node.js ${process.versions.node} cannot read. ` +
        "Unpack it first: 'zstd -d FILE'.",
    );
  }
  const create = method === 'gzip' ? zlib.createGunzip : zlib.createZstdDecompress;
  return async function* () {
    try {
      // Errors of both streams reach the reader of the last one.
      yield* pipeline(Readable.from(chunks()), create({ chunkSize: CHUNK_BYTES }), () => {});
    } catch (error) {
      if ((error as { code?: unknown }).code === 'ZSTD_error_frameParameter_windowTooLarge') {
        throw refusal(
          `${label} has a zstd window above 128 MiB. Unpack it first: 'zstd -d --long=31 FILE'.`,
        );
      }
      throw damaged(label, method, error);
    }
  };
}

/** Node.js 20 lacks zstd. Node.js 22 drops all frames but the first, and accepts truncated ones. */
function hasReliableZstd(): boolean {
  if (typeof zlib.zstdCompressSync !== 'function') return false;
  const frame = zlib.zstdCompressSync('probe');
  try {
    zlib.zstdDecompressSync(Buffer.concat([frame, frame.subarray(0, -1)]));
    return false;
  } catch {
    return true;
  }
}

export function damaged(label: string, method: string, error: unknown): CliError {
  if (error instanceof CliError) return error;
  return refusal(
    `${label}: the ${method} data is truncated or damaged (${reasonOf(error)}). ` +
      'Download or export it again.',
  );
}
