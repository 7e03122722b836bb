/** The messages of a model's API as they are written. Each is parsed at most once, when it is read. */
import { parseExact, parseSpelt } from '../base/exact-json.ts';
import { asObject, type JsonObject } from '../base/json.ts';
import { JsonScanner, parseJson } from './scanner.ts';

const COMMA = Buffer.from(',');

export class WireMessage {
  readonly #source: Buffer;
  readonly #start: number;
  readonly #end: number;
  #value: JsonObject | undefined;
  #converted: { readonly by: unknown; readonly result: unknown } | undefined;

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

  /** The result of `convert`, which is kept until another function is given. */
  converted<T>(convert: (message: WireMessage) => T): T {
    if (this.#converted?.by !== convert) this.#converted = { by: convert, result: convert(this) };
    return this.#converted.result as T;
  }

  /** A value to change. Written again, it has the same numbers, also those that a double cannot hold. */
  copy(): JsonObject {
    return parseSpelt(String(this.json));
  }
}

export type MessageList = readonly WireMessage[];

/** `list`: an array whose depth has been checked. Throws ApiError invalid_json. */
export function splitMessages(list: Buffer): WireMessage[] {
  return scanMessages(new JsonScanner(list, list.length));
}

/** The messages in the member `name` of an object whose depth has been checked, and its other members. */
export function splitList(object: Buffer, name: string) {
  const scanner = new JsonScanner(object, object.length);
  const others: Record<string, unknown> = {};
  let messages: WireMessage[] = [];
  scanner.open();
  while (scanner.nextMember()) {
    if (scanner.keyIn([name]) === 0) messages = scanMessages(scanner);
    else others[scanner.key()] = JSON.parse(scanner.readValue().toString());
  }
  return { messages, others };
}

function scanMessages(scanner: JsonScanner): WireMessage[] {
  const messages: WireMessage[] = [];
  scanner.open();
  while (scanner.nextElement()) {
    const start = scanner.position;
    scanner.skipValue();
    messages.push(new WireMessage(scanner.bytes, start, scanner.position));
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
