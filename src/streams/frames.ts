/**
 * Wire format of streams. Frames are grouped into batches, and a batch is encoded once per transport and shared by all
 * subscribers.
 */
import type { Rows } from '../contexts/index.ts';
import { withTextsAndLinks } from '../queries/index.ts';

export type FrameKind = 'message' | 'message_replaced' | 'message_removed' | 'rewound' | 'compaction' | 'context' | 'tombstoned' | 'purged' | 'reset' | 'gap';

export interface Frame {
  readonly kind: FrameKind;
  /** A reader that has all frames up to this version can resume after it. */
  readonly version: number;
  readonly json: Buffer;
}

/**
 * `text`: WebSocket text frames. `sse`: server-sent events. `peer`: binary WebSocket frames between nodes: flags u8,
 * version f64, JSON.
 */
export type Encoding = 'text' | 'sse' | 'peer';

const CLOSE_BRACE = Buffer.from('}');

/** A message as of the version that gave it its content. */
interface MessageVersion {
  /** Has the large texts of the message. */
  readonly rows: Rows;
  readonly context: string;
  readonly seq: number;
  readonly version: number;
}

export function removedFrame(seq: number, version: number): Frame {
  return jsonFrame('message_removed', version, { version, seq });
}

export function rewoundFrame(toSeq: number, version: number): Frame {
  return jsonFrame('rewound', version, { version, to_seq: toSeq });
}

/** `message` is its JSON. Files are shown as links, so that frames stay small. */
export function messageFrame(kind: 'message' | 'message_replaced', { rows, context, seq, version }: MessageVersion, message: Uint8Array): Frame {
  return { kind, version, json: Buffer.concat([Buffer.from(`{"type":"${kind}","version":${version},"seq":${seq},"message":`), withTextsAndLinks(rows, context, message), CLOSE_BRACE]) };
}

export function compactionFrame(version: number, fromSeq: number, toSeq: number): Frame {
  return jsonFrame('compaction', version, { version, range: { from_seq: fromSeq, to_seq: toSeq } });
}

export function contextFrame(version: number, needsCompaction: boolean, usedTokens: number): Frame {
  return jsonFrame('context', version, { version, needs_compaction: needsCompaction, used_tokens: usedTokens });
}

/** `reset`: the reader's cursor is not in this log; the stream continues from `version`. */
export function versionFrame(kind: 'tombstoned' | 'purged' | 'reset', version: number): Frame {
  return jsonFrame(kind, version, { version });
}

/** Versions from `expected` up to, but not including, `actual` no longer exist. */
export function gapFrame(expected: number, actual: number): Frame {
  return jsonFrame('gap', expected - 1, { expected, actual });
}

function jsonFrame(kind: FrameKind, version: number, fields: object): Frame {
  return { kind, version, json: Buffer.from(JSON.stringify({ type: kind, ...fields })) };
}

/** Consecutive frames that are sent together. All frames of a version are in one batch. */
export class Batch {
  readonly frames: readonly Frame[];
  /** Version of the first frame that changes the log; 0 if there is none. */
  readonly firstChange: number;
  readonly lastVersion: number;
  /** The context was tombstoned or purged, so the stream ends. */
  readonly isEnd: boolean;
  private readonly encoded = new Map<string, Buffer>();

  /** `frames` is not empty, and in the order of versions. */
  constructor(frames: readonly Frame[]) {
    this.frames = frames;
    const last = frames.at(-1);
    this.firstChange = frames.find(({ kind }) => kind !== 'context' && kind !== 'reset' && kind !== 'gap')?.version ?? 0;
    this.lastVersion = last?.version ?? 0;
    this.isEnd = last?.kind === 'tombstoned' || last?.kind === 'purged';
  }

  /** Empty if the batch has only messages and `withMessages` is false. */
  encode(encoding: Encoding, withMessages: boolean): Buffer {
    const key = `${encoding} ${withMessages}`;
    let bytes = this.encoded.get(key);
    if (bytes === undefined) {
      const out: Uint8Array[] = [];
      for (const [i, { kind, version, json }] of this.frames.entries()) {
        if ((kind === 'message' || kind === 'message_replaced') && !withMessages) continue;
        encodeFrame(out, encoding, json, { version, isLast: this.frames[i + 1]?.version !== version && kind !== 'gap' });
      }
      bytes = Buffer.concat(out);
      this.encoded.set(key, bytes);
    }
    return bytes;
  }
}

/** Appends one frame in the encoding. `isLast`: a reader may resume here, because no frame of the version follows. */
export function encodeFrame(out: Uint8Array[], encoding: Encoding, json: Buffer, { version, isLast }: { readonly version: number; readonly isLast: boolean }): void {
  switch (encoding) {
    case 'text':
      out.push(webSocketHeader(OPCODE_TEXT, json.length), json);
      return;
    case 'peer': {
      const head = Buffer.allocUnsafe(PEER_HEAD_BYTES);
      head[0] = isLast ? 1 : 0;
      head.writeDoubleBE(version, 1);
      out.push(webSocketHeader(OPCODE_BINARY, PEER_HEAD_BYTES + json.length), head, json);
      return;
    }
    case 'sse':
      if (isLast) out.push(Buffer.from(`id: ${version}\n`));
      pushEventData(out, json);
      return;
  }
}

const SSE_DATA = Buffer.from('data: ');
const SSE_LINE = Buffer.from('\ndata: ');
const SSE_END = Buffer.from('\n\n');
const LF = 0x0a;
const CR = 0x0d;

/** Client JSON may have line breaks, and each would end the field of an event. */
function pushEventData(out: Uint8Array[], json: Buffer): void {
  out.push(SSE_DATA);
  let start = 0;
  if (json.includes(LF) || json.includes(CR)) {
    for (let i = 0; i < json.length; i++) {
      if (json[i] !== LF && json[i] !== CR) continue;
      out.push(json.subarray(start, i), SSE_LINE);
      start = i + 1;
    }
  }
  out.push(json.subarray(start), SSE_END);
}

const OPCODE_TEXT = 1;
const OPCODE_BINARY = 2;
const CONTROL_OPCODES = { ping: 9, pong: 10 } as const;
const FINAL = 0x80;

/** Header of an unfragmented, unmasked frame (RFC 6455 §5.2). */
function webSocketHeader(opcode: number, length: number): Buffer {
  if (length < 126) return Buffer.from([FINAL | opcode, length]);
  const header = Buffer.alloc(length < 65_536 ? 4 : 10);
  header[0] = FINAL | opcode;
  header[1] = length < 65_536 ? 126 : 127;
  // Frames are far below 2^32 bytes.
  if (length < 65_536) header.writeUInt16BE(length, 2);
  else header.writeUInt32BE(length, 6);
  return header;
}

/** `json` as a WebSocket text frame. */
export function textFrame(json: Buffer): Buffer {
  return Buffer.concat([webSocketHeader(OPCODE_TEXT, json.length), json]);
}

/** A ping or pong of the WebSocket protocol. `payload` has at most 125 bytes. */
export function controlFrame(type: 'ping' | 'pong', payload: Buffer): Buffer {
  return Buffer.concat([webSocketHeader(CONTROL_OPCODES[type], payload.length), payload]);
}

const PEER_HEAD_BYTES = 9;

/** Decodes the payload of a `peer` frame; null if it is too short. */
export function decodePeerFrame(bytes: Buffer): { json: Buffer; version: number; isLast: boolean } | null {
  if (bytes.length <= PEER_HEAD_BYTES) return null;
  return { isLast: bytes[0] === 1, version: bytes.readDoubleBE(1), json: bytes.subarray(PEER_HEAD_BYTES) };
}
