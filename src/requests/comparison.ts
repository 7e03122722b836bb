/** Compares the pieces of a request with those of the previous one, by their hashes. */
import { hash } from 'node:crypto';
import type { ByteSlices } from '../base/pause.ts';
import { REQUEST_MEMBERS, Slot, type CallApi, type RequestOutline } from '../contexts/index.ts';
import { objectPieces, splitMessages } from '../ingest/index.ts';
import type { Labels } from './labels.ts';

const HASH_BYTES = 12;
const NO_PIECE = Buffer.alloc(0);
const NO_HASH = '\0'.repeat(HASH_BYTES);
const LIST = /^\[\s*[^\s\]]/;
const LIST_OR_TEXT = /^(?:"|\[\s*[^\s\]])/;
const [OPEN, CLOSE, COMMA] = [0x5b, 0x5d, 0x2c];

export interface SentRequest {
  readonly api: CallApi;
  readonly labels: Labels;
  /** The JSON of each member, as the upstream got it. */
  readonly members: ReadonlyMap<string, Buffer>;
}

/** Keeps `count` pieces of the previous request from the position `from` on, then adds new ones. */
interface Step {
  readonly from: number;
  count: number;
  readonly added: { readonly position: number; readonly json: Buffer }[];
}

/** The difference of a request to the previous one, piece by piece. */
export class Comparison {
  readonly steps: Step[] = [];
  /** HASH_BYTES characters for each piece so far. */
  hashes = '';
  readonly #before: string;
  /** The last position of each of the previous request's messages, by its hash. */
  #positions: Map<string, number> | undefined;

  constructor(before: RequestOutline | null) {
    this.#before = before === null ? '' : latin1(before.hashes);
  }

  get length(): number {
    return this.hashes.length / HASH_BYTES;
  }

  /** The number of the previous request's pieces. */
  get lengthBefore(): number {
    return this.#before.length / HASH_BYTES;
  }

  /** Whether both requests have the same pieces at the positions from `from` up to `end`. */
  isSame(from: number, end: number): boolean {
    const own = this.hashes.slice(from * HASH_BYTES, end * HASH_BYTES);
    return end <= this.length && this.#before.startsWith(own, from * HASH_BYTES);
  }

  /** Appends `count` pieces of the previous request, from its position `from` on. */
  keep(from: number, count: number): void {
    const last = this.steps.at(-1);
    if (last?.added.length === 0 && last.from + last.count === from) last.count += count;
    else this.steps.push({ from, count, added: [] });
    this.hashes += this.#before.slice(from * HASH_BYTES, (from + count) * HASH_BYTES);
  }

  /** Appends a piece as new, without looking for it in the previous request. */
  add(json: Buffer, pieceHash = hashOf(json)): void {
    if (this.steps.length === 0) this.steps.push({ from: 0, count: 0, added: [] });
    this.steps.at(-1)?.added.push({ position: this.length, json });
    this.hashes += pieceHash;
  }

  /** Appends a piece: as a reference if the previous request has it, and else as new. */
  next(json: Buffer): void {
    const pieceHash = hashOf(json);
    const position = this.#positionOf(pieceHash);
    if (position === undefined) this.add(json, pieceHash);
    else this.keep(position, 1);
  }

  #positionOf(pieceHash: string): number | undefined {
    const isAt = (at: number) => this.#before.startsWith(pieceHash, at * HASH_BYTES);
    if (this.length <= Slot.messages && isAt(this.length)) return this.length;
    if (this.length < Slot.messages) return undefined;
    // A message may occur several times. Prefer the position that extends the current step, because
    // that needs no new step in the row.
    const { from = 0, count = 0, added = [] } = this.steps.at(-1) ?? {};
    const likely = [from + count, from + count + added.length];
    const found = likely.find((at) => at >= Slot.messages && isAt(at));
    if (found !== undefined) return found;
    this.#positions ??= new Map(
      Array.from({ length: Math.max(0, this.lengthBefore - Slot.messages) }, (_, i) => {
        const at = (Slot.messages + i) * HASH_BYTES;
        return [this.#before.slice(at, at + HASH_BYTES), Slot.messages + i];
      }),
    );
    return this.#positions.get(pieceHash);
  }
}

export function labelsPiece(labels: Labels): Buffer {
  return Object.keys(labels).length === 0 ? NO_PIECE : Buffer.from(JSON.stringify(labels));
}

/** The pieces before the messages, and the JSON of the messages: a list, a string, or nothing. */
export function piecesOf({ api, labels, members }: SentRequest) {
  const names = REQUEST_MEMBERS[api];
  const others = new Map(members);
  const take = (name: string | null): Buffer => {
    const json = name === null ? undefined : others.get(name);
    // Any other value, such as null or [], stays among the parameters.
    if (
      json === undefined ||
      !(name === 'tools' ? LIST : LIST_OR_TEXT).test(json.toString('latin1', 0, 256))
    )
      return NO_PIECE;
    others.delete(name ?? '');
    return json;
  };
  const [tools, system, list] = [take('tools'), take(names.system), take(names.messages)];
  return { front: [labelsPiece(labels), Buffer.concat(objectPieces(others)), tools, system], list };
}

/**
 * Splits the JSON of a request's messages. Most requests begin with all messages of the previous
 * one, and one hash shows that. Then `continues` is true, and `messages` has only the further ones.
 */
export async function messagesIn(list: Buffer, before: RequestOutline | null, slices: ByteSlices) {
  if (list[0] !== OPEN) {
    const messages = list.length === 0 ? [] : [list];
    return { continues: false, messages, listBytes: 0, listHash: NO_PIECE };
  }
  const listBytes = list.length - 1;
  const known = Math.min(before?.listBytes ?? 0, listBytes);
  const continues =
    known > 0 &&
    (list[known] === COMMA || list[known] === CLOSE) &&
    hashOf(list.subarray(0, known)) === latin1(before?.listHash ?? NO_PIECE);
  await slices.spend(known);
  const listHash = Buffer.from(hashOf(list.subarray(0, listBytes)), 'latin1');
  await slices.spend(listBytes);
  const rest = list.subarray(Math.min(known + 1, listBytes));
  const further = continues ? Buffer.concat([Buffer.of(OPEN), rest]) : list;
  return {
    continues,
    messages: splitMessages(further).map(({ json }) => json),
    listBytes,
    listHash,
  };
}

function hashOf(json: Buffer): string {
  return json.length === 0 ? NO_HASH : hash('sha256', json, 'latin1').slice(0, HASH_BYTES);
}

function latin1(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
}
