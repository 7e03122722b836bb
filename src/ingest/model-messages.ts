/** The messages of a model's API as they are written. Each is parsed at most once, when it is read. */
import { parseExact } from '../base/exact-json.ts';
import { asObject, type JsonObject } from '../base/json.ts';
import { JsonScanner, parseJson } from './scanner.ts';

const COMMA = Buffer.from(',');

export class WireMessage {
  readonly #source: Buffer;
  readonly #start: number;
  readonly #end: number;
  #value: JsonObject | undefined;

  constructor(source: Buffer, start = 0, end = source.length) {
    this.#source = source;
    this.#start = start;
    this.#end = end;
  }

  static of(value: object): WireMessage {
    return new WireMessage(Buffer.from(JSON.stringify(value)));
  }

  get json(): Buffer {
    return this.#source.subarray(this.#start, this.#end);
  }

  /** Empty unless it is an object. Throws ApiError invalid_json. */
  get value(): JsonObject {
    return (this.#value ??= asObject(parseJson(this.json, () => {}, parseExact)));
  }

  /** A value to change. Written again, it has the same numbers, also those that a double cannot hold. */
  copy(): JsonObject {
    const { rawJSON } = JSON as unknown as { rawJSON: (source: string) => unknown };
    return JSON.parse(String(this.json), (_name, value: unknown, context?: { source?: string }) =>
      typeof value === 'number' && context?.source ? rawJSON(context.source) : value,
    );
  }
}

export type MessageList = readonly WireMessage[];

/** `list`: an array whose depth has been checked. Throws ApiError invalid_json. */
export function splitMessages(list: Buffer): WireMessage[] {
  const messages: WireMessage[] = [];
  const scanner = new JsonScanner(list, list.length);
  scanner.open();
  while (scanner.nextElement()) {
    const start = scanner.position;
    scanner.skipValue();
    messages.push(new WireMessage(list, start, scanner.position));
  }
  return messages;
}

export function joinMessages(messages: MessageList): Buffer {
  const pieces = messages.flatMap(({ json }) => [COMMA, json]).slice(1);
  return Buffer.concat([Buffer.from('['), ...pieces, Buffer.from(']')]);
}

/** The size of the joined list. */
export function listBytes(messages: MessageList): number {
  return messages.reduce((sum, { json }) => sum + json.length + 1, 1);
}
