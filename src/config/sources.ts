/**
 * JSON documents that change while a node runs: the files of keys and applications, and a key set.
 * A document that cannot be read or is invalid leaves the last valid one in force.
 */
import { readFile, stat } from 'node:fs/promises';
import { messageOf } from '../base/errors.ts';
import { decodeText } from './text-files.ts';

/** Interval at which files are examined. */
export const RELOAD_MS = 1000;
const DOCUMENT_BYTES_MAX = 32 * 1024 * 1024;
const FETCH_MS = 4000;

export class Source<T> {
  /** The variable and its value, for messages. */
  readonly label: string;
  readonly isRemote: boolean;
  /** null until a valid document was read. */
  value: T | null = null;
  /** Why the last read failed; null after a good one. */
  problem: string | null = null;
  readonly #place: string;
  readonly #parse: (json: unknown, text: string) => T;
  #stamp = '';
  #text = '';

  /** `place`: a path or URL. `parse` throws for an invalid document. */
  constructor(variable: string, place: string, parse: (json: unknown, text: string) => T) {
    this.isRemote = /^https?:\/\//i.test(place);
    this.label = `${variable} ${this.isRemote ? place.replace(/\?.*/, '') : place}`;
    this.#place = place;
    this.#parse = parse;
  }

  /** `changed`: `value` is new. `refused`: `problem` is new. Never rejects. */
  async refresh(): Promise<'changed' | 'refused' | 'same'> {
    const known = this.problem;
    try {
      const bytes = this.isRemote ? await download(this.#place) : await this.#readChanged();
      if (bytes === null) return 'same';
      const text = decodeText(bytes);
      const isChanged = this.value === null || text !== this.#text;
      if (isChanged) this.value = this.#parse(parseJson(text), text);
      this.#text = text;
      this.problem = null;
      return isChanged ? 'changed' : 'same';
    } catch (error) {
      const cause = error instanceof TypeError && error.cause ? `: ${messageOf(error.cause)}` : '';
      this.problem = `${this.label} cannot be used: ${messageOf(error)}${cause}`;
      return this.problem === known ? 'same' : 'refused';
    }
  }

  /** null if the file is as it was at the last read. */
  async #readChanged(): Promise<Uint8Array | null> {
    const known = this.#stamp;
    this.#stamp = '';
    const { ino, size, ctimeMs } = await stat(this.#place);
    if (size > DOCUMENT_BYTES_MAX) throw tooLarge();
    const stamp = `${ino} ${size} ${ctimeMs}`;
    const bytes = stamp === known ? null : await readFile(this.#place);
    this.#stamp = stamp;
    return bytes;
  }
}

async function download(url: string): Promise<Uint8Array> {
  const response = await fetch(url, { signal: AbortSignal.timeout(FETCH_MS), redirect: 'manual' });
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of response.body ?? []) {
    chunks.push(chunk);
    if ((size += chunk.length) > DOCUMENT_BYTES_MAX) throw tooLarge();
  }
  if (response.status !== 200) throw new Error(`it answered ${response.status}`);
  return Buffer.concat(chunks);
}

function tooLarge(): Error {
  return new Error(`it has more than ${DOCUMENT_BYTES_MAX} bytes`);
}

/** The messages of JSON.parse may quote the text, which could be a secret. */
function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    const place = /\(line \d+ column \d+\)/.exec(messageOf(error))?.[0];
    const hint = 'check for comments, a last comma and curly quotes';
    const problem =
      text.trim() === '' ? 'it is empty' : `it is not JSON${place ? ` ${place}` : ''}; ${hint}`;
    throw new Error(problem, { cause: error });
  }
}
