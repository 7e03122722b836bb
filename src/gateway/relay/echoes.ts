/**
 * Wide members of a response, such as the tools that the Responses API repeats. The gateway reads
 * the response with a stand-in for each, and the program gets the upstream's bytes in its place.
 */
import { randomUUID } from 'node:crypto';
import { pipeline, Transform } from 'node:stream';
import { callbackify } from 'node:util';
import {
  ModelRequest,
  narrowResponse,
  WIDE_BYTES_MIN,
  type ModelBody,
} from '../../ingest/index.ts';
import { withReaders, type UpstreamAnswer } from '../../models/index.ts';
import type { Protocol } from '../protocols/protocol.ts';

const STAND_IN = 'fastpaca-echo-';
const STAND_INS = /("fastpaca-echo-[\da-f-]{36}")/;
const DATA = Buffer.from('data:');
const NO_BYTES = Buffer.alloc(0);
const LF = 0x0a;

export function isEcho(value: unknown): boolean {
  return typeof value === 'string' && value.startsWith(STAND_IN);
}

/** Undefined unless the response to this request may have any. */
export function echoesOf(protocol: Protocol | null, body: ModelBody | null): Echoes | undefined {
  const isLarge = body instanceof ModelRequest && body.otherBytes >= WIDE_BYTES_MIN;
  return isLarge && protocol?.repeated !== undefined ? new Echoes() : undefined;
}

/** The echoes of one call. The limit on an answer's size bounds those of each attempt. */
export class Echoes {
  /** By the JSON of their stand-ins. */
  readonly #members = new Map<string, Buffer>();

  /** `json`: a whole response. */
  takeOut(json: Buffer, within: string | null = null): Promise<Buffer> {
    const replace = (member: Buffer): Buffer => {
      const standIn = `"${STAND_IN}${randomUUID()}"`;
      this.#members.set(standIn, member);
      return Buffer.from(standIn);
    };
    return narrowResponse(json, { within, replace });
  }

  /** Takes them out of the events of a stream. */
  takeOutOfStream(answer: UpstreamAnswer): UpstreamAnswer {
    const line: Buffer[] = [];
    const endLine = (): Promise<Buffer> => this.#takeOutOfLine(Buffer.concat(line.splice(0)));
    const narrow = async (bytes: Buffer): Promise<Buffer> => {
      // A piece from the network is shorter than a wide line, which therefore began in an earlier one.
      const first = bytes.indexOf(LF) + 1;
      const last = bytes.lastIndexOf(LF) + 1;
      line.push(first === 0 ? bytes : bytes.subarray(0, first));
      if (first === 0) return NO_BYTES;
      const ended = await endLine();
      line.push(bytes.subarray(last));
      return Buffer.concat([ended, bytes.subarray(first, last)]);
    };
    const narrowing = new Transform({
      transform: (bytes: Buffer, _encoding, done) => callbackify(narrow)(bytes, done),
      flush: callbackify(endLine),
    });
    // `pipeline` destroys `narrowing` with any error, so its reader gets that.
    pipeline(answer.body, narrowing, () => undefined);
    return { ...answer, body: withReaders(narrowing) };
  }

  async #takeOutOfLine(line: Buffer): Promise<Buffer> {
    if (line.length < WIDE_BYTES_MIN || !line.subarray(0, DATA.length).equals(DATA)) return line;
    return Buffer.concat([DATA, await this.takeOut(line.subarray(DATA.length), 'response')]);
  }

  /** The pieces of a text for the program. */
  putBack(text: string): (Buffer | string)[] {
    if (this.#members.size === 0) return [text];
    return text.split(STAND_INS).map((piece) => this.#members.get(piece) ?? piece);
  }
}
