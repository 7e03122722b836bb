/** A request for a model in JSON. Its members go to the upstream as they were written. */
import type { ApiError } from '../base/errors.ts';
import type { JsonObject, Span } from '../base/json.ts';
import { ModelBody, PARSED_WEIGHT, type OnWait } from './model-body.ts';
import { joinMessages, splitMessages, WireMessage, type MessageList } from './model-messages.ts';
import { Prefixes } from './prefixes.ts';
import { JsonScanner, parseFields } from './scanner.ts';
import { WIDE_VALUES } from './value-counter.ts';
import { scanRequest, WIDE_BYTES_MIN, type ScannedRequest } from './wide-members.ts';

/**
 * Nesting limit of a request, high for the schemas of tools. Stored messages have the node's own.
 */
const DEPTH_MAX = 512;
/**
 * Bytes of its smallest members, such as `model`, that a request keeps once it is dropped from
 * memory.
 */
const LASTING_BYTES_MAX = 16 * 1024;
/** A smaller request is read so fast that its prefixes are not worth caching. */
const PREFIXED_BYTES_MIN = 8 * 1024;
const PREFIXES_MAX = 64;
/**
 * A longer list is split into messages only on demand, since those take far more memory than its
 * bytes.
 */
const EARLY_MESSAGES_MAX = 1024;
const LAZY_BYTES_MAX = 16 * 1024 * 1024;
const DIGEST_CHARS = 32;
const EMPTY_LIST = Buffer.from('[]');

export interface RequestParts {
  /** All members but the list of messages. Wide values that the store does not read are null. */
  readonly fields: JsonObject;
  readonly messages: MessageList;
}

interface ListSpan extends Span {
  /** The offsets of the list's last elements. */
  readonly lastStarts: readonly number[];
  /** The split messages; null if there are more than EARLY_MESSAGES_MAX. */
  readonly messages: MessageList | null;
}

interface Replacement extends Partial<RequestParts> {
  readonly messages: MessageList;
  readonly isCut?: boolean | undefined;
}

interface Options {
  /** The member that has the messages. */
  readonly member: string;
  readonly onWait: OnWait;
}

export class ModelRequest extends ModelBody implements RequestParts {
  readonly type = 'application/json';
  readonly size: number;
  /** The size of the messages as the program wrote them. */
  readonly messageBytes: number;
  /** The size of all other members. */
  readonly otherBytes: number;
  /** Set if the messages exceed a limit. The request can then only be passed on. */
  readonly excess: ApiError | null;
  /** Its messages take too long to parse in the step that first needs them. */
  readonly isHeavy: boolean;
  /** The upstream gets only a part of the history. */
  isCut = false;
  /** Gets the JSON of each member, whenever an attempt is sent. */
  onSend: ((members: ReadonlyMap<string, Buffer>) => void) | null = null;
  readonly #member: string;
  /** The memory of the request as it came. */
  readonly #bytes: number;
  /** The JSON of each member for the upstream. */
  readonly #texts: Map<string, Buffer>;
  #prefixes: Prefixes;
  #digest: string | undefined;
  #fields: JsonObject;
  #list: Buffer;
  #messages: MessageList | null;
  #replacement: Buffer | null = null;
  #withOmissions: Buffer | null = null;
  #beforeDrop: (() => unknown) | null = null;

  /** Throws ApiError unless the body is a JSON object within the limits. */
  static async read(bytes: Buffer, options: Options): Promise<ModelRequest> {
    const limits = { member: options.member, depthMax: DEPTH_MAX };
    const scanned = bytes.length < WIDE_BYTES_MIN ? null : await scanRequest(bytes, limits);
    return new ModelRequest(bytes, options, scanned);
  }

  /** Without `scanned`, it reads the body in one step. Throws ApiError. */
  constructor(bytes: Buffer, { member, onWait }: Options, scanned: ScannedRequest | null = null) {
    super(onWait);
    this.size = bytes.length;
    const { fields, texts, parsedBytes, span } =
      scanned === null ? readAtOnce(bytes, member) : { ...scanned, span: listOf(bytes, scanned) };
    this.#fields = fields;
    this.#list =
      span === null
        ? listOfText(fields[member], texts.get(member))
        : bytes.subarray(span.start, span.end);
    this.#texts = texts;
    this.#member = member;
    this.#bytes = bytes.length + PARSED_WEIGHT * parsedBytes;
    const hasPrefixes = span !== null && bytes.length >= PREFIXED_BYTES_MIN;
    this.#prefixes = new Prefixes(bytes, hasPrefixes ? span.lastStarts.toReversed() : []);
    this.#messages = span?.messages ?? null;
    this.messageBytes = this.#list.length;
    this.otherBytes = bytes.length - (texts.get(member)?.length ?? 0);
    this.excess = scanned?.list?.excess ?? null;
    this.isHeavy = (scanned?.list?.values ?? 0) > WIDE_VALUES || this.messageBytes > LAZY_BYTES_MAX;
  }

  /**
   * A digest that is equal for a request and its retries. It is computed lazily, so that one pass
   * hashes the prefixes too.
   */
  get digest(): string {
    return (this.#digest ??= this.#prefixes.digest().slice(0, DIGEST_CHARS));
  }

  /** The bytes of a large request before each of its last messages. None once it is dropped. */
  get prefixes(): Prefixes {
    return this.#prefixes;
  }

  /** The members as the program sent them. A dropped request lacks the large ones. */
  get fields(): JsonObject {
    return this.#fields;
  }

  /** The messages as the program sent them; none once the request is dropped. */
  get messages(): MessageList {
    return (this.#messages ??= splitMessages(this.#list));
  }

  /** The JSON of each member for the upstream; none once the request is dropped. */
  get memberJsons(): Buffer[] {
    return [...this.#texts.values()];
  }

  /** The JSON of the messages that the upstream gets; an empty list once it is dropped. */
  get sentJson(): Buffer {
    return this.#withOmissions ?? this.chosenJson;
  }

  /** As `sentJson`, but without the omissions of `omit`. */
  get chosenJson(): Buffer {
    return this.#replacement ?? this.#list;
  }

  /** The upstream gets other messages than the program sent, whether or not they are a cut. */
  get isReplaced(): boolean {
    return this.#replacement !== null;
  }

  /** The upstream gets a cut, or messages with omissions. */
  get isPartial(): boolean {
    return this.isCut || this.#withOmissions !== null;
  }

  /** Gives the upstream other messages, such as a window, and the members that go with them. */
  replace({ messages, fields = {}, isCut = this.isCut }: Replacement): void {
    if (!this.isWhole) return;
    this.isCut = isCut;
    this.#replacement = joinMessages(messages);
    this.#withOmissions = null;
    change(this.#texts, fields).set(this.#member, this.#replacement);
  }

  /** Sends these in place of the chosen messages, until the next `replace`. Null takes that back. */
  omit(messages: MessageList | null): void {
    if (!this.isWhole || (messages === null && this.#withOmissions === null)) return;
    this.#withOmissions = messages && joinMessages(messages);
    this.#texts.set(this.#member, this.sentJson);
  }

  /** Defers a measurement of the sent messages until it is read, or until they are dropped. */
  measure<T>(count: (messages: MessageList) => T): () => T {
    let result: T | undefined;
    const read = () => (result ??= count(splitMessages(this.sentJson)));
    this.#beforeDrop = read;
    return read;
  }

  protected pieces(changes: JsonObject): Buffer[] {
    const texts = change(new Map(this.#texts), changes);
    this.onSend?.(texts);
    return objectPieces(texts);
  }

  protected compact(): number {
    this.#messages = null;
    return this.#bytes + (this.#replacement?.length ?? 0) + (this.#withOmissions?.length ?? 0);
  }

  protected free(): void {
    this.#beforeDrop?.();
    const bytesOf = (name: string) => name.length + (this.#texts.get(name)?.length ?? 0);
    const bySize = Object.entries(this.#fields).toSorted(([a], [b]) => bytesOf(a) - bytesOf(b));
    let room = LASTING_BYTES_MAX;
    this.#fields = Object.fromEntries(bySize.filter(([name]) => (room -= bytesOf(name)) >= 0));
    this.#digest = this.digest;
    this.#prefixes = new Prefixes(EMPTY_LIST, []);
    this.#texts.clear();
    this.#list = EMPTY_LIST;
    this.#messages = null;
    this.#replacement = null;
    this.#withOmissions &&= EMPTY_LIST;
  }
}

/** The JSON of an object with these members, in pieces. */
export function objectPieces(members: ReadonlyMap<string, Buffer>): Buffer[] {
  const pieces = [...members].flatMap(([name, json], i) => [
    Buffer.from(`${i === 0 ? '' : ','}${JSON.stringify(name)}:`),
    json,
  ]);
  return [Buffer.from('{'), ...pieces, Buffer.from('}')];
}

function readAtOnce(bytes: Buffer, member: string) {
  const span = listIn(bytes, member);
  const others = span === null ? bytes : withEmptyList(bytes, span);
  const parsed = parseFields(others, { type: 'object' }, DEPTH_MAX);
  const { [member]: _list, ...rest }: JsonObject = parsed.fields;
  const texts = new Map(parsed.texts);
  if (span !== null) texts.set(member, bytes.subarray(span.start, span.end));
  const fields: JsonObject = span === null ? parsed.fields : rest;
  return { fields, texts, parsedBytes: others.length, span };
}

/** Null if the request has no list of messages, or one beyond the limits. */
function listOf(bytes: Buffer, { list }: ScannedRequest): ListSpan | null {
  if (list === null || list.excess !== null) return null;
  const scanner = new JsonScanner(bytes, DEPTH_MAX);
  scanner.position = list.start;
  return scanList(scanner);
}

/** Locates the list in this member of the body; null if it is no list. Throws ApiError. */
function listIn(bytes: Buffer, member: string): ListSpan | null {
  const scanner = new JsonScanner(bytes, DEPTH_MAX);
  if (!scanner.peekIsObject()) return null;
  scanner.open();
  while (scanner.nextMember()) {
    if (scanner.peekIsArray() && scanner.keyIn([member]) === 0) return scanList(scanner);
    scanner.skipValue();
  }
  return null;
}

function scanList(scanner: JsonScanner): ListSpan {
  const start = scanner.position;
  const lastStarts: number[] = [];
  let messages: WireMessage[] | null = [];
  scanner.open();
  while (scanner.nextElement()) {
    const from = scanner.position;
    if (lastStarts.push(from) > PREFIXES_MAX) lastStarts.shift();
    scanner.skipValue();
    if (messages?.length === EARLY_MESSAGES_MAX) messages = null;
    messages?.push(new WireMessage(scanner.bytes, from, scanner.position));
  }
  return { start, end: scanner.position, lastStarts, messages };
}

function withEmptyList(bytes: Buffer, { start, end }: Span): Buffer {
  return Buffer.concat([bytes.subarray(0, start), EMPTY_LIST, bytes.subarray(end)]);
}

/** The list of messages for a member that is a string, which stands for one message of the user. */
function listOfText(content: unknown, json: Buffer = EMPTY_LIST): Buffer {
  if (typeof content !== 'string') return EMPTY_LIST;
  // A long text is not written again.
  if (json.length >= WIDE_BYTES_MIN)
    return Buffer.concat([Buffer.from('[{"role":"user","content":'), json, Buffer.from('}]')]);
  return joinMessages([WireMessage.of({ role: 'user', content })]);
}

function change(texts: Map<string, Buffer>, changes: JsonObject): Map<string, Buffer> {
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) texts.delete(name);
    else texts.set(name, Buffer.from(JSON.stringify(value)));
  }
  return texts;
}
