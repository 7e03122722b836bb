/** Identifies prefixes of a buffer: cheaply by a label, and exactly by a digest. */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';

/** A label covers so many of a prefix's last bytes. */
const LABEL_BYTES = 256;

export class Prefixes {
  /** Of the prefixes that are worth looking up, longest first. */
  readonly lengths: readonly number[];
  readonly #bytes: Buffer;
  #hash = createHash('sha256');
  #hashedBytes = 0;

  constructor(bytes: Buffer, lengths: readonly number[]) {
    this.#bytes = bytes;
    this.lengths = lengths;
  }

  /** Equal prefixes have equal labels. Others may too. */
  label(length: number): string {
    return `${length} ${crc32(this.#bytes.subarray(Math.max(0, length - LABEL_BYTES), length))}`;
  }

  /** SHA-256 in hex. Calls with ascending lengths hash each byte once. */
  digest(length = this.#bytes.length): string {
    if (length < this.#hashedBytes) {
      this.#hash = createHash('sha256');
      this.#hashedBytes = 0;
    }
    this.#hash.update(this.#bytes.subarray(this.#hashedBytes, length));
    this.#hashedBytes = length;
    return this.#hash.copy().digest('hex');
  }
}
