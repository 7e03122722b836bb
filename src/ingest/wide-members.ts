/**
 * Finds the wide values in the members of a model's request or response, so that they go on as
 * bytes and are never parsed. The scan leaves the event loop to others after each few milliseconds.
 */
import { ApiError } from '../base/errors.ts';
import type { JsonObject } from '../base/json.ts';
import { spliced, type Splice } from '../contexts/index.ts';
import { ByteSlices } from '../base/pause.ts';
import { givenTwice, JsonScanner, parseJson } from './scanner.ts';
import {
  BYTES_PER_VALUE,
  LIST_LENGTH_MAX,
  LIST_VALUES_MAX,
  PARSED_VALUES_MAX,
  tooWide,
  ValueCounter,
  WIDE_VALUES,
  type CounterOptions,
} from './value-counter.ts';

/** A shorter text has no wide value. */
export const WIDE_BYTES_MIN = 2 * WIDE_VALUES;
/** Of the outermost object. Each is sent and recorded by itself. */
const MEMBERS_MAX = 50_000;
const NULL = Buffer.from('null');
const UNREAD: CounterOptions = { wideFrom: 0, weighsTexts: true };
/** Members that the gateway stores, or changes for the upstream. Of `metadata` it reads one level. */
const READ = new Map<string, CounterOptions>([
  ['system', {}],
  ['include', {}],
  ['stream_options', {}],
  ['metadata', { wideFrom: 1 }],
]);
/** Members of a response that the store needs whole. */
const ANSWER = ['output', 'error', 'usage'];

export interface ScannedRequest {
  /** All members but the list of messages, with null for each wide value. */
  readonly fields: JsonObject;
  /** The JSON that `fields` were parsed from, in bytes. */
  readonly parsedBytes: number;
  /** The JSON of all members, as they were sent. */
  readonly texts: Map<string, Buffer>;
  /** Null if the request has no list of messages. */
  readonly list: ScannedList | null;
}

interface ScannedList {
  readonly start: number;
  readonly values: number;
  /** Set if the messages exceed a limit. */
  readonly excess: ApiError | null;
}

/** `member` has the messages. Null if the body is no object. Throws ApiError. */
export async function scanRequest(
  bytes: Buffer,
  { member, depthMax }: { member: string; depthMax: number },
): Promise<ScannedRequest | null> {
  const scan = new SlicedScan(bytes, depthMax);
  if (!scan.peekIsObject()) return null;
  const texts = new Map<string, Buffer>();
  const fields: [string, unknown][] = [];
  let list: ScannedList | null = null;
  let values = 0;
  let parsedBytes = 0;
  for (const name of scan.members()) {
    if (texts.has(name)) throw givenTwice(name);
    const start = scan.position;
    const isList = name === member && scan.peekIsArray();
    const count = await scan.count(isList ? {} : (READ.get(name) ?? UNREAD));
    const sent = bytes.subarray(start, scan.position);
    texts.set(name, sent);
    if (isList) {
      list = { start, values: count.values, excess: excessOf(name, count) };
      continue;
    }
    values += count.values;
    if (values > PARSED_VALUES_MAX)
      throw tooWide('Without its messages, the request', PARSED_VALUES_MAX);
    const nulls = count.wide.map((span) => ({
      start: span.start - start,
      end: span.end - start,
      json: NULL,
    }));
    const json = withSplices(sent, nulls);
    fields.push([name, parseJson(json, () => {})]);
    parsedBytes += json.length;
    await scan.slices.spend(json.length);
  }
  scan.end();
  return { fields: Object.fromEntries(fields), parsedBytes, texts, list };
}

function excessOf(name: string, { values, widestChild, commas }: Count): ApiError | null {
  if (commas >= LIST_LENGTH_MAX)
    return tooMany(
      name,
      `${LIST_LENGTH_MAX.toLocaleString('en')} elements`,
      'Leave out the oldest.',
    );
  if (widestChild > PARSED_VALUES_MAX) return tooWide(`An element of ${name}`, PARSED_VALUES_MAX);
  return values > LIST_VALUES_MAX ? tooWide(name, LIST_VALUES_MAX) : null;
}

export interface ResponseOptions {
  /** The member of the outermost object that has the response. Null: that object is the response. */
  readonly within: string | null;
  /** Returns the JSON that replaces a wide member. */
  readonly replace: (json: Buffer) => Buffer;
}

/** Replaces the wide members of a response, except for its answer. Any other text stays as it is. */
export async function narrowResponse(
  bytes: Buffer,
  { within, replace }: ResponseOptions,
): Promise<Buffer> {
  if (bytes.length < WIDE_BYTES_MIN) return bytes;
  const scan = new SlicedScan(bytes, bytes.length);
  const splices: Splice[] = [];
  const narrow = async (): Promise<void> => {
    for (const name of scan.members()) {
      const start = scan.position;
      const { values } = await scan.count({});
      const json = bytes.subarray(start, scan.position);
      const isWide = values + json.length / BYTES_PER_VALUE > WIDE_VALUES;
      if (isWide && !ANSWER.includes(name))
        splices.push({ start, end: scan.position, json: replace(json) });
    }
  };
  try {
    if (within === null) await narrow();
    else
      for (const name of scan.members())
        await (name === within && scan.peekIsObject() ? narrow() : scan.count({}));
  } catch (error) {
    if (error instanceof ApiError) return bytes;
    throw error;
  }
  return withSplices(bytes, splices);
}

function withSplices(bytes: Buffer, splices: readonly Splice[]): Buffer {
  if (splices.length === 0) return bytes;
  const { buffer, byteOffset, length } = spliced(bytes, splices);
  return Buffer.from(buffer, byteOffset, length);
}

type Count = Pick<ValueCounter, 'values' | 'widestChild' | 'commas' | 'wide'>;
const SCALAR: Count = { values: 1, widestChild: 0, commas: 0, wide: [] };

class SlicedScan extends JsonScanner {
  readonly slices = new ByteSlices();

  /** The names in the object at `position`, if it is one. The caller must consume each value. */
  *members(): Generator<string> {
    if (!this.peekIsObject()) return;
    this.open();
    for (let count = 1; this.nextMember(); count++) {
      if (count > MEMBERS_MAX)
        throw tooMany(
          'The request',
          `${MEMBERS_MAX.toLocaleString('en')} members`,
          'Move them into an object.',
        );
      yield this.key();
    }
  }

  /** Moves past the next value. Throws ApiError. */
  async count(options: CounterOptions): Promise<Count> {
    const start = this.position;
    if (!this.peekIsObject() && !this.peekIsArray()) {
      this.skipValue();
      await this.slices.spend(this.position - start);
      return SCALAR;
    }
    const counter = new ValueCounter(this.bytes, start, options);
    for (let isOpen = true; isOpen; this.position = counter.position) {
      isOpen = counter.step(ByteSlices.BYTES);
      this.assertDepth(counter.levels);
      await this.slices.spend(counter.position - this.position);
    }
    return counter;
  }
}

function tooMany(subject: string, limit: string, remedy: string): ApiError {
  return new ApiError(
    'payload_too_large',
    `${subject} has more than ${limit}, which is the limit. ${remedy}`,
  );
}
