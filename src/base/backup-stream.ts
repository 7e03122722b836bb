/**
 * Framing of a group's backup, as nodes send it and as files store it.
 *
 *   frame    = length u32, bytes
 *   snapshot = a frame for each chunk, an empty frame, END
 *   stream   = snapshot, if the request has WITHOUT_ARCHIVE_HEADER
 *            | a frame with WITH_ARCHIVED, then rounds
 *   round    = snapshot, a frame for each block of archived messages, an empty frame,
 *              a frame with RoundEnd as JSON
 *
 * The snapshot of the last round counts, with the blocks of all rounds.
 */

/** Request header that leaves out what only the archive has, cold contexts too. */
const WITHOUT_ARCHIVE_HEADER = 'fastpaca-without-archive';
export const WITH_ARCHIVED = 'with archived messages';
/** Ends a complete snapshot. A proxy may hide that a connection broke. */
export const END = 'complete';
/** The files that mark the folder of a complete backup, and of one that has begun. */
export const MANIFEST = 'manifest.json';
export const UNFINISHED = 'unfinished.json';
const LENGTH_BYTES = 4;
/** Limit on a frame, far above any row. */
const FRAME_BYTES_MAX = 128 * 1024 * 1024;

/** A conversation that a backup lacks, in whole or in part. */
export interface LostContext {
  /** The context's tenant; '' for none. */
  readonly tenant: string;
  readonly id: string;
  /**
   * What is missing. `messages`: all trimmed ones. `marked`: only what the header records as lost.
   */
  readonly lacks: 'image' | 'messages' | 'marked';
}

export type RoundEnd =
  | { readonly next: 'end' | 'round'; readonly lost?: readonly LostContext[] }
  | { readonly next: 'failure'; readonly message: string; readonly isPermanent: boolean };

export function backupHeaders(withArchive: boolean): Record<string, string> {
  return withArchive ? {} : { [WITHOUT_ARCHIVE_HEADER]: 'true' };
}

export function wantsArchive(headers: object): boolean {
  return !(WITHOUT_ARCHIVE_HEADER in headers);
}

export function frame(bytes: Uint8Array = new Uint8Array()): Uint8Array {
  const framed = new Uint8Array(LENGTH_BYTES + bytes.length);
  new DataView(framed.buffer).setUint32(0, bytes.length);
  framed.set(bytes, LENGTH_BYTES);
  return framed;
}

/** Reads the frames of a stream. Its methods throw Error if the bytes end early. */
export class FrameReader {
  readonly #parts: AsyncIterator<Uint8Array>;
  #rest: Uint8Array = new Uint8Array();

  constructor(parts: AsyncIterable<Uint8Array>) {
    this.#parts = parts[Symbol.asyncIterator]();
  }

  async hasMore(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const part = await this.#parts.next();
      if (part.done === true) return false;
      this.#rest = part.value;
    }
    return true;
  }

  async frame(): Promise<Uint8Array> {
    const length = new DataView((await this.#bytes(LENGTH_BYTES)).buffer).getUint32(0);
    if (length > FRAME_BYTES_MAX) throw new Error('the data is not that of a backup');
    return this.#bytes(length);
  }

  /** The frames before the next empty one. */
  async *frames(): AsyncGenerator<Uint8Array> {
    for (let next = await this.frame(); next.length > 0; next = await this.frame()) yield next;
  }

  /** The remaining chunks of a snapshot. */
  async *chunks(): AsyncGenerator<Uint8Array> {
    yield* this.frames();
    const end = new TextDecoder().decode(await this.#bytes(END.length));
    if (end !== END) throw new Error('the data is not that of a backup');
  }

  async close(): Promise<void> {
    await this.#parts.return?.();
  }

  async #bytes(count: number): Promise<Uint8Array<ArrayBuffer>> {
    const bytes = new Uint8Array(count);
    for (let at = 0; at < count;) {
      if (this.#rest.length === 0 && !(await this.hasMore()))
        throw new Error('the data is cut off');
      const part = this.#rest.subarray(0, count - at);
      bytes.set(part, at);
      at += part.length;
      this.#rest = this.#rest.subarray(part.length);
    }
    return bytes;
  }
}
