/** Append-only store of texts: in memory while it is small, then in a temporary file. */
import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeFileSync } from 'node:fs';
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

  close(): void {
    if (this.#file !== null) closeSync(this.#file);
  }

  #flush(): void {
    try {
      this.#file ??= temporaryFile();
      writeFileSync(this.#file, this.#buffer.subarray(0, this.#buffered));
    } catch (error) {
      throw new CliError(
        ExitCode.refused,
        `cannot write a temporary file in ${tmpdir()}: ${messageOf(error)}. ` +
          'Set TMPDIR to a folder with room for three times the unpacked files.',
      );
    }
    this.#flushed += this.#buffered;
    this.#buffered = 0;
  }
}

/** Without a name, no conversation stays on the disk after a kill. */
function temporaryFile(): number {
  const path = join(tmpdir(), `fastpaca-import-${randomUUID()}`);
  const file = openSync(path, 'wx+', 0o600);
  unlinkSync(path);
  return file;
}

function textAt(buffer: Buffer, offset: number): string {
  const start = offset + LENGTH_BYTES;
  return buffer.toString('utf8', start, start + buffer.readUInt32LE(offset));
}
