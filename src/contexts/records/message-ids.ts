/**
 * Index of the ids that clients give their messages: a 32-bit hash of each id, in the order of seqs. It is written in blocks, each
 * time 64 more messages are complete; the ids of newer ones are in their rows. A row of its own for each id would cost an append a
 * tenth more. A hash only proposes a message: its id decides.
 */
import { equalBytes } from '../../base/codec.ts';
import { decodeMessageRow } from './message.ts';
import { currentMessage } from './past-messages.ts';
import { holds } from '../../base/seq-ranges.ts';
import type { IdIndex, Rows, Write } from './tables.ts';

const BLOCK_SEQS = 1024;
const WRITTEN_EVERY = 64;
const HASH_BYTES = 4;
const CAPACITY_MIN = 64;

/** The index has every message up to here, if any has an id. Later ones must stay in hot storage. */
export function indexedSeq(lastSeq: number): number {
  return lastSeq - (lastSeq % WRITTEN_EVERY);
}

/** Hashes of one context's ids. It follows the rows, so that a cached one equals one that was just read. */
export class MessageIds implements IdIndex {
  /** By seq - 1; 0: no id. */
  #hashes = new Uint32Array(0);
  #count = 0;

  /** In bytes. */
  get size(): number {
    return this.#hashes.byteLength;
  }

  /** False if no message has this id; true if one has its hash. */
  mayHave(rows: Rows, context: string, idText: Uint8Array): boolean {
    this.#load(rows, context);
    return this.#hashes.subarray(0, this.#count).includes(hashOf(idText));
  }

  /** Seq of the current message with this id; 0 if there is none. */
  find(rows: Rows, context: string, idText: Uint8Array): number {
    this.#load(rows, context);
    const hash = hashOf(idText);
    const hashes = this.#hashes.subarray(0, this.#count);
    for (let at = hashes.lastIndexOf(hash); at >= 0; at = at === 0 ? -1 : hashes.lastIndexOf(hash, at - 1)) {
      const found = currentMessage(rows, context, at + 1);
      if (found !== null && equalBytes(found.value.subarray(found.row.idStart, found.row.idEnd), idText)) return at + 1;
    }
    return 0;
  }

  /** Blocks that change once these messages follow the last one. */
  added(rows: Rows, context: string, idTexts: readonly Uint8Array[]): Write[] {
    this.#load(rows, context);
    const first = this.#count;
    const end = indexedSeq(first + idTexts.length);
    const writes: Write[] = [];
    if (end <= first) return writes;
    const hashAt = (at: number): number => (at < first ? (this.#hashes[at] ?? 0) : hashOf(idTexts[at - first] ?? new Uint8Array()));
    for (let block = Math.floor(first / BLOCK_SEQS); block * BLOCK_SEQS < end; block++) writes.push(blockWrite(context, block, end, hashAt));
    return writes;
  }

  /** The block that changes with the id of one message, if it is written already. */
  changed(rows: Rows, context: string, seq: number, idText: Uint8Array): Write[] {
    this.#load(rows, context);
    const end = indexedSeq(this.#count);
    if (seq > end) return [];
    return [blockWrite(context, Math.floor((seq - 1) / BLOCK_SEQS), end, (at) => (at === seq - 1 ? hashOf(idText) : (this.#hashes[at] ?? 0)))];
  }

  /** Takes over the rows that a command wrote. */
  applied(writes: readonly Write[], lastSeq: number): void {
    for (const { table, key, value } of writes) {
      if (typeof key !== 'number' || value === null) continue;
      if (table === 'messageId') this.#setBlock(key, value);
      else if (table === 'message' && key > indexedSeq(lastSeq)) this.#set(key - 1, idHash(value));
    }
  }

  /** Reads what is missing up to the last message. */
  #load(rows: Rows, context: string): void {
    const { lastSeq, hasIds, trimmedSeq, untrimmed } = rows.header(context) ?? { lastSeq: 0, hasIds: false, trimmedSeq: 0, untrimmed: [] };
    const indexed = hasIds ? indexedSeq(lastSeq) : 0;
    for (let block = Math.floor(this.#count / BLOCK_SEQS); this.#count < indexed; block++) {
      const value = rows.get('messageId', context, block);
      if (value !== undefined) this.#setBlock(block, value);
      // No message of a missing block has an id.
      for (const end = Math.min(indexed, (block + 1) * BLOCK_SEQS); this.#count < end; ) this.#set(this.#count, 0);
    }
    while (this.#count < lastSeq) {
      const seq = this.#count + 1;
      // A message that was trimmed before the index had it has no id.
      const isRead = hasIds && (seq > trimmedSeq || holds(untrimmed, seq));
      const value = isRead ? rows.get('message', context, seq) : undefined;
      this.#set(this.#count, value === undefined ? 0 : idHash(value));
    }
  }

  #setBlock(block: number, value: Uint8Array): void {
    const view = new DataView(value.buffer, value.byteOffset, value.byteLength);
    for (let i = 0; i * HASH_BYTES < value.length; i++) this.#set(block * BLOCK_SEQS + i, view.getUint32(i * HASH_BYTES));
  }

  /** Leaves out what does not follow the last hash: it is read later. */
  #set(at: number, hash: number): void {
    if (at > this.#count) return;
    if (at === this.#hashes.length) {
      const grown = new Uint32Array(Math.max(CAPACITY_MIN, 2 * at));
      grown.set(this.#hashes);
      this.#hashes = grown;
    }
    this.#hashes[at] = hash;
    if (at === this.#count) this.#count++;
  }
}

/** Seq of the current message with this id; 0 if there is none. */
export function seqOfId(rows: Rows, context: string, idText: Uint8Array): number {
  return idText.length > 0 && rows.header(context)?.hasIds === true ? idsOf(rows, context).find(rows, context, idText) : 0;
}

/** The cached index, or one that reads what it needs. */
export function idsOf(rows: Rows, context: string): IdIndex {
  return rows.ids?.(context) ?? new MessageIds();
}

/** Null unless the row consists of whole hashes. */
export function validIdBlock(value: Uint8Array): Uint8Array | null {
  return value.length % HASH_BYTES === 0 ? value : null;
}

function blockWrite(context: string, block: number, end: number, hashAt: (at: number) => number): Write {
  const first = block * BLOCK_SEQS;
  const value = new Uint8Array((Math.min(end, first + BLOCK_SEQS) - first) * HASH_BYTES);
  const view = new DataView(value.buffer);
  for (let i = 0; i * HASH_BYTES < value.length; i++) view.setUint32(i * HASH_BYTES, hashAt(first + i));
  return { table: 'messageId', context, key: block, value };
}

function idHash(value: Uint8Array): number {
  const row = decodeMessageRow(value);
  return row === null ? 0 : hashOf(value.subarray(row.idStart, row.idEnd));
}

/** FNV-1a; 0 only for no id. */
function hashOf(idText: Uint8Array): number {
  if (idText.length === 0) return 0;
  let hash = 0x811c9dc5;
  for (let i = 0; i < idText.length; i++) hash = Math.imul(hash ^ (idText[i] ?? 0), 0x01000193);
  return hash >>> 0 || 1;
}
