/** Append-only store of texts: in memory while it is small, then in a temporary file. */
import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '../../../src/base/errors.ts';
import { CliError, ExitCode } from '../errors.ts';

const MEMORY_BYTES = 64 * 1024 * 1024;
const LENGTH_BYTES = 4;
/** One read of this size gets most texts together with their length. */
const BLOCK_BYTES = 2048;

export class Spool {
  /** Texts after those in the file. */
  #buffer: Buffer;
  #buffered = 0;
  #file: number | null = null;
  #flushed = 0;
  readonly #block = Buffer.allocUnsafe(BLOCK_BYTES);

  constructor(memoryBytes = MEMORY_BYTES) {
    this.#buffer = Buffer.allocUnsafe(memoryBytes);
  }

  /** Returns the offset by which `read` finds the text. Offsets ascend. */
  add(text: string): number {
    const length = Buffer.byteLength(text);
    const size = LENGTH_BYTES + length;
    if (this.#buffered + size > this.#buffer.length) this.#flush();
    if (size > this.#buffer.length) this.#buffer = Buffer.allocUnsafe(size);
    const start = this.#buffered;
    this.#buffer.write(text, this.#buffer.writeUInt32LE(length, start), length);
    this.#buffered += size;
    return this.#flushed + start;
  }

  read(offset: number): string {
    if (this.#file === null || offset >= this.#flushed) {
      return textAt(this.#buffer, offset - this.#flushed);
    }
    readSync(this.#file, this.#block, 0, BLOCK_BYTES, offset);
    const size = LENGTH_BYTES + this.#block.readUInt32LE(0);
    if (size <= BLOCK_BYTES) return textAt(this.#block, 0);
    const whole = Buffer.allocUnsafe(size);
    if (readSync(this.#file, whole, 0, size, offset) !== size) {
      throw new Error('the spool file is truncated');
    }
    return textAt(whole, 0);
  }

  *texts(): Generator<string, void> {
    for (let offset = 0; offset < this.#flushed + this.#buffered;) {
      const text = this.read(offset);
      yield text;
      offset += LENGTH_BYTES + Buffer.byteLength(text);
    }
  }

  close(): void {
    if (this.#file !== null) closeSync(this.#file);
  }

  #flush(): void {
    this.#file = writeTemporary(
      this.#file,
      this.#buffer.subarray(0, this.#buffered),
      this.#flushed,
    );
    this.#flushed += this.#buffered;
    this.#buffered = 0;
  }
}

/** Returns the file, which it creates for null. Throws CliError. */
export function writeTemporary(opened: number | null, bytes: Buffer, position: number): number {
  try {
    let file = opened;
    if (file === null) {
      const path = join(tmpdir(), `fastpaca-import-${randomUUID()}`);
      file = openSync(path, 'wx+', 0o600);
      // Without a name, no conversation stays on the disk after a kill.
      unlinkSync(path);
    }
    for (let at = 0; at < bytes.length;)
      at += writeSync(file, bytes, at, bytes.length - at, position + at);
    return file;
  } catch (error) {
    throw new CliError(
      ExitCode.refused,
      `cannot write a temporary file in ${tmpdir()}: ${messageOf(error)}. ` +
        'Set TMPDIR to a folder with room for three times the unpacked files.',
    );
  }
}

function textAt(buffer: Buffer, offset: number): string {
  const start = offset + LENGTH_BYTES;
  return buffer.toString('utf8', start, start + buffer.readUInt32LE(offset));
}
