/**
 * Codec of frames: what one node sends another at once, with messages of many groups.
 *
 *   frame    = version u8, section*
 *   section  = kind u8, body
 *   message  = group, type u8, present u8, to, from, term, [index] [logTerm] [commit] [rejectHint] [context] [entries]
 *   entries  = count, (term, type u8, length, bytes)*          indexes follow from message.index
 *   list     = stream u8, slot u8, session, epoch, count, (group, from, to, term, commit)*
 *   listUse, listAck, listNeed = stream u8, slot u8, session, epoch
 *
 * Numbers without a width are LEB128 varints of at most 2^53 - 1. Decoded entries are views into the received frame.
 */
import type { Entry, GroupId, Message } from './types.ts';
import { EntryType, MessageType } from './types.ts';

/** A frame of another version is refused. */
export const FRAME_VERSION = 1;

const Section = { message: 1, list: 2, listUse: 3, listAck: 4, listNeed: 5 } as const;

/** Bits of a message's `present` byte. A field without its bit is 0; an index may also be -1. */
const Present = { reject: 1, logTerm: 2, commit: 4, rejectHint: 8, context: 16, entries: 32, index: 64, indexNone: 128 } as const;

/** The two heartbeat lists of a peer: heartbeats it sends as leader, and its responses as follower. */
export const ListStream = { heartbeat: 0, response: 1 } as const;
export type ListStream = (typeof ListStream)[keyof typeof ListStream];

/** One list per slot: heartbeats due at different ticks do not replace each other's lists. */
export const LIST_SLOTS = 16;

/** Names one full list of one sender. `session` is random per link, so that epochs of two links never match. */
export interface ListName {
  readonly stream: ListStream;
  readonly slot: number;
  readonly session: number;
  readonly epoch: number;
}

/** Numbers per item of a heartbeat list: group, from, to, term, commit. */
export const LIST_STRIDE = 5;

export interface GroupMessage {
  readonly group: GroupId;
  readonly message: Message;
}

/** Sections of a frame by kind, each in the order in which it was written. */
export interface Frame {
  readonly messages: GroupMessage[];
  /** `items` holds LIST_STRIDE numbers per heartbeat. */
  readonly lists: { readonly name: ListName; readonly items: readonly number[] }[];
  readonly listUses: ListName[];
  readonly listAcks: ListName[];
  readonly listNeeds: ListName[];
}

const VARINT_BYTES_MAX = 8;
/** kind, type, present and nine numbers: a message without its entries. */
const MESSAGE_BYTES_MAX = 3 + 9 * VARINT_BYTES_MAX;
const ENTRY_BYTES_MAX = 1 + 2 * VARINT_BYTES_MAX;
const LIST_BYTES_MAX = 3 + 3 * VARINT_BYTES_MAX;
const NO_ENTRIES: readonly Entry[] = [];
const CHUNK_BYTES = 64 * 1024;

/** Encodes frames, one after another. They share a chunk of memory until it is full; a finished frame is never overwritten. */
export class FrameWriter {
  /** The rest of the chunk, from the start of the current frame. */
  #bytes: Uint8Array = new Uint8Array(0);
  #at = 0;
  readonly #chunkBytes: number;

  constructor(chunkBytes = CHUNK_BYTES) {
    this.#chunkBytes = chunkBytes;
  }

  /** Bytes written since the last `finish`; 0 while the frame is empty. */
  get size(): number {
    return this.#at;
  }

  message(group: GroupId, message: Message): void {
    let bound = MESSAGE_BYTES_MAX;
    for (const entry of message.entries) bound += ENTRY_BYTES_MAX + entry.data.length;
    this.#reserve(bound);
    this.#u8(Section.message);
    this.#varint(group);
    this.#u8(message.type);
    this.#u8(presence(message));
    this.#varint(message.to);
    this.#varint(message.from);
    this.#varint(message.term);
    if (message.index > 0) this.#varint(message.index);
    if (message.logTerm !== 0) this.#varint(message.logTerm);
    if (message.commit !== 0) this.#varint(message.commit);
    if (message.rejectHint !== 0) this.#varint(message.rejectHint);
    if (message.context !== 0) this.#varint(message.context);
    if (message.entries.length !== 0) this.#entries(message.index, message.entries);
  }

  list(name: ListName, items: readonly number[]): void {
    this.#reserve(LIST_BYTES_MAX + VARINT_BYTES_MAX * (items.length + 1));
    this.#name(Section.list, name);
    this.#varint(items.length / LIST_STRIDE);
    for (const item of items) this.#varint(item);
  }

  listUse(name: ListName): void {
    this.#reserve(LIST_BYTES_MAX);
    this.#name(Section.listUse, name);
  }

  listAck(name: ListName): void {
    this.#reserve(LIST_BYTES_MAX);
    this.#name(Section.listAck, name);
  }

  listNeed(name: ListName): void {
    this.#reserve(LIST_BYTES_MAX);
    this.#name(Section.listNeed, name);
  }

  /** Returns the frame and starts the next one. */
  finish(): Uint8Array {
    const frame = this.#bytes.subarray(0, this.#at);
    // Memory that grew for a large frame is not kept.
    this.#bytes = frame.buffer.byteLength > this.#chunkBytes ? new Uint8Array(0) : this.#bytes.subarray(this.#at);
    this.#at = 0;
    return frame;
  }

  #entries(previous: number, entries: readonly Entry[]): void {
    this.#varint(entries.length);
    let index = previous;
    for (const entry of entries) {
      index += 1;
      // The index is not in the frame: a gap here would change the entries there.
      if (entry.index !== index) throw new RangeError(`entry ${entry.index} where ${index} must follow`);
      this.#varint(entry.term);
      this.#u8(entry.type);
      this.#varint(entry.data.length);
      this.#bytes.set(entry.data, this.#at);
      this.#at += entry.data.length;
    }
  }

  #name(section: number, name: ListName): void {
    this.#u8(section);
    this.#u8(name.stream);
    this.#u8(name.slot);
    this.#varint(name.session);
    this.#varint(name.epoch);
  }

  #reserve(bytes: number): void {
    const needed = this.#at + bytes + 1;
    if (needed > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(needed, this.#at * 2, this.#chunkBytes));
      grown.set(this.#bytes.subarray(0, this.#at));
      this.#bytes = grown;
    }
    if (this.#at === 0) this.#u8(FRAME_VERSION);
  }

  #u8(value: number): void {
    this.#bytes[this.#at++] = value;
  }

  #varint(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) throw new RangeError(`not a frame number: ${value}`);
    let rest = value;
    // Bit operations reach 32 bits only.
    while (rest > 0x7fffffff) {
      this.#bytes[this.#at++] = (rest % 128) | 0x80;
      rest = Math.floor(rest / 128);
    }
    while (rest > 0x7f) {
      this.#bytes[this.#at++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    this.#bytes[this.#at++] = rest;
  }
}

function presence(message: Message): number {
  let present = 0;
  if (message.reject) present |= Present.reject;
  if (message.logTerm !== 0) present |= Present.logTerm;
  if (message.commit !== 0) present |= Present.commit;
  if (message.rejectHint !== 0) present |= Present.rejectHint;
  if (message.context !== 0) present |= Present.context;
  if (message.entries.length !== 0) present |= Present.entries;
  if (message.index > 0) present |= Present.index;
  if (message.index === -1) present |= Present.indexNone;
  return present;
}

/** The decoded frame, or what is wrong with it. Never throws for any bytes. */
export function decodeFrame(bytes: Uint8Array): Frame | string {
  const frame: Frame = { messages: [], lists: [], listUses: [], listAcks: [], listNeeds: [] };
  const cursor = new Cursor(bytes);
  if (cursor.u8() !== FRAME_VERSION) return 'unknown frame version';
  while (cursor.fault === null && cursor.at < bytes.length) {
    switch (cursor.u8()) {
      case Section.message:
        decodeMessage(cursor, frame);
        break;
      case Section.list:
        decodeList(cursor, frame);
        break;
      case Section.listUse:
        frame.listUses.push(decodeName(cursor));
        break;
      case Section.listAck:
        frame.listAcks.push(decodeName(cursor));
        break;
      case Section.listNeed:
        frame.listNeeds.push(decodeName(cursor));
        break;
      default:
        cursor.fail('unknown section');
    }
  }
  return cursor.fault ?? frame;
}

function decodeMessage(cursor: Cursor, frame: Frame): void {
  const group = cursor.varint();
  const type = messageType(cursor.u8());
  if (type === undefined) return cursor.fail('unknown message type');
  const present = cursor.u8();
  const to = cursor.varint();
  const from = cursor.varint();
  const term = cursor.varint();
  const index = present & Present.index ? cursor.varint() : present & Present.indexNone ? -1 : 0;
  const logTerm = present & Present.logTerm ? cursor.varint() : 0;
  const commit = present & Present.commit ? cursor.varint() : 0;
  const rejectHint = present & Present.rejectHint ? cursor.varint() : 0;
  const context = present & Present.context ? cursor.varint() : 0;
  const entries = present & Present.entries ? decodeEntries(cursor, index) : NO_ENTRIES;
  const reject = (present & Present.reject) !== 0;
  frame.messages.push({ group, message: { type, to, from, term, index, logTerm, commit, entries, reject, rejectHint, context } });
}

function decodeEntries(cursor: Cursor, previous: number): readonly Entry[] {
  const count = cursor.varint();
  // An entry takes at least three bytes: refuse an impossible count before allocating for it.
  if (count === 0 || count > cursor.left / 3 || previous < 0 || previous + count > Number.MAX_SAFE_INTEGER) {
    cursor.fail('impossible entry count');
    return NO_ENTRIES;
  }
  const entries: Entry[] = [];
  for (let i = 1; i <= count; i++) {
    const term = cursor.varint();
    const type = cursor.u8();
    const data = cursor.take(cursor.varint());
    if (type !== EntryType.normal && type !== EntryType.confChange) cursor.fail('unknown entry type');
    if (cursor.fault !== null) return NO_ENTRIES;
    entries.push({ term, index: previous + i, type: type === EntryType.normal ? EntryType.normal : EntryType.confChange, data });
  }
  return entries;
}

function decodeList(cursor: Cursor, frame: Frame): void {
  const name = decodeName(cursor);
  const count = cursor.varint();
  if (count > cursor.left / LIST_STRIDE) return cursor.fail('impossible list count');
  const items: number[] = [];
  for (let i = 0; i < count * LIST_STRIDE; i++) items.push(cursor.varint());
  frame.lists.push({ name, items });
}

function decodeName(cursor: Cursor): ListName {
  const stream = cursor.u8();
  const slot = cursor.u8();
  if (stream !== ListStream.heartbeat && stream !== ListStream.response) cursor.fail('unknown list stream');
  if (slot >= LIST_SLOTS) cursor.fail('impossible list slot');
  return { stream: stream === ListStream.heartbeat ? ListStream.heartbeat : ListStream.response, slot, session: cursor.varint(), epoch: cursor.varint() };
}

const MESSAGE_TYPES: readonly MessageType[] = Object.values(MessageType);

function messageType(byte: number): MessageType | undefined {
  return MESSAGE_TYPES[byte];
}

/** Reads numbers. After the first fault it returns zeros, so that decoding needs no check after each number. */
class Cursor {
  at = 0;
  fault: string | null = null;
  readonly #bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get left(): number {
    return this.#bytes.length - this.at;
  }

  fail(fault: string): void {
    this.fault ??= fault;
    this.at = this.#bytes.length;
  }

  u8(): number {
    const value = this.#bytes[this.at];
    if (value === undefined) {
      this.fail('frame ends early');
      return 0;
    }
    this.at += 1;
    return value;
  }

  varint(): number {
    let value = 0;
    let scale = 1;
    for (let i = 0; i < VARINT_BYTES_MAX; i++) {
      const byte = this.u8();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) break;
        return value;
      }
      scale *= 128;
    }
    this.fail('number too large');
    return 0;
  }

  take(length: number): Uint8Array {
    if (length > this.left) {
      this.fail('frame ends early');
      return this.#bytes.subarray(0, 0);
    }
    const taken = this.#bytes.subarray(this.at, this.at + length);
    this.at += length;
    return taken;
  }
}
