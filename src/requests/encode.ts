/** Encodes a request's row. Text of new pieces that the store already has becomes a reference. */
import { nullIfUnreadable } from '../base/errors.ts';
import { parseSpelt } from '../base/exact-json.ts';
import { ByteSlices } from '../base/pause.ts';
import { COMMON_TEXT, OUTLINE_ROW, REQUEST_ROW, Slot, Source } from '../contexts/index.ts';
import { REQUEST_ROW_BYTES_MAX } from '../contexts/index.ts';
import type { CallRecord, Copy, RequestOutline, RequestRow } from '../contexts/index.ts';
import { hasMoreValues, WIDE_VALUES } from '../ingest/index.ts';
import type { SourcesQuery } from '../queries/index.ts';
import type { RecordSources } from '../reads/index.ts';
import type { Comparison } from './comparison.ts';
import { withoutCredentials, type CallPart } from './credentials.ts';
import { Matcher } from './matcher.ts';

/** If a row has more literal bytes than this, more sources are read and it is encoded again. */
const LONG_TEXT_BYTES = 192;
/** Earlier rows remembered as sources. Enough for the prompts and tools of several agents. */
const TEXT_KEYS_MAX = 8;
/**
 * Extra messages to read, because the log may have some that a request lacks, such as reasoning.
 */
const SPARE_MESSAGES = 4;
const COMMON = { source: Source.common, bytes: COMMON_TEXT };
const SETTINGS: Readonly<Record<number, CallPart>> = {
  [Slot.labels]: 'labels',
  [Slot.parameters]: 'parameters',
  [Slot.tools]: 'tools',
};

/** Empty sources, for a context whose rows cannot be read. */
export const NO_SOURCES: RecordSources = {
  version: 0,
  keys: { from: 0, end: 0 },
  outline: new Uint8Array(),
  first: [],
  last: [],
  texts: [],
  place: null,
};

export interface Encoding {
  readonly comparison: Comparison;
  /** The sources that `comparison` was made with. They have the newest messages. */
  readonly sources: RecordSources;
  readonly before: RequestOutline | null;
  readonly outline: Omit<RequestOutline, 'hashes' | 'textKeys'>;
  readonly readMore: (query: Omit<SourcesQuery, 'toSeq'>) => Promise<RecordSources | null>;
}

/** Null if the row would be too large. Throws ApiError. */
export async function encodeRequest(encoding: Encoding): Promise<CallRecord['request']> {
  const { comparison, sources, before, outline } = encoding;
  const { systemCount } = outline;
  const steps = await storedSteps(comparison);
  let row = rowOf(steps, systemCount, sources);
  const earlier = before?.textKeys ?? [];
  if (row.text.length > LONG_TEXT_BYTES) {
    const positions = steps.flatMap(({ added }) => added.map(({ position }) => position));
    const oldest = positions.find((position) => position >= Slot.messages + systemCount);
    const last = oldest === undefined ? 0 : comparison.length - oldest + SPARE_MESSAGES;
    const query = { first: systemCount + 1, last, textKeys: earlier };
    const more = await encoding.readMore(query).catch(nullIfUnreadable);
    if (more !== null) row = rowOf(steps, systemCount, more);
  }
  if (row.text.length > REQUEST_ROW_BYTES_MAX) return null;
  const encoded = REQUEST_ROW.encode(row);
  if (encoded.length > REQUEST_ROW_BYTES_MAX) return null;
  const isRead = sources !== NO_SOURCES;
  const own = isRead && row.text.length > LONG_TEXT_BYTES ? [sources.keys.end] : [];
  const textKeys = [...own, ...usedFirst(earlier, row)].slice(0, TEXT_KEYS_MAX);
  const hashes = Buffer.from(comparison.hashes, 'latin1');
  return {
    ifKeys: isRead ? sources.keys : null,
    row: encoded,
    outline: OUTLINE_ROW.encode({ ...outline, hashes, textKeys }),
  };
}

async function storedSteps({ steps }: Comparison): Promise<Comparison['steps']> {
  const slices = new ByteSlices();
  const stored: Comparison['steps'] = [];
  for (const { added: given, ...run } of steps) {
    const added = [];
    for (const { position, json } of given) {
      const redacted = storedForm(json, position);
      await slices.spend(json.length);
      added.push({
        position,
        json: position in SETTINGS ? redacted : await asInLog(redacted, slices),
      });
    }
    stored.push({ ...run, added });
  }
  return stored;
}

/** A piece's JSON without credentials. */
export function storedForm(sent: Buffer, position: number): Buffer {
  return withoutCredentials(sent, SETTINGS[position] ?? 'message');
}

/** Escapes a message as the log is, so that their texts match. Python, for example, sends `ü` as `\u00fc`. */
async function asInLog(json: Buffer, slices: ByteSlices): Promise<Buffer> {
  if (!json.includes('\\u') && !json.includes('\\/')) return json;
  // A reviver would take seconds for a wide message.
  if (hasMoreValues(json, WIDE_VALUES)) return json;
  await slices.spend(json.length);
  const value = parseSpelt(json.toString());
  await slices.spend(json.length);
  const written = Buffer.from(JSON.stringify(value));
  await slices.spend(json.length);
  return written;
}

function rowOf(
  steps: Comparison['steps'],
  systemCount: number,
  sources: RecordSources,
): RequestRow {
  const { version, first, last, texts } = sources;
  // Pieces up to the system prompt may copy from the log's first messages, but not from its last.
  // The archive needs those pieces, and must not have to wait for a trimmed message.
  let front: Matcher | undefined;
  let rest: Matcher | undefined;
  const matcherAt = (position: number) =>
    position < Slot.messages + systemCount
      ? (front ??= new Matcher([...first, ...texts, COMMON]))
      : (rest ??= new Matcher([...last, ...texts, COMMON]));
  const own: Buffer[] = [];
  let ownBytes = 0;
  const copiesOf = ({ position, json }: { position: number; json: Buffer }): Copy[] => {
    const copies: Copy[] = [];
    let copied = 0;
    const addOwn = (end: number): void => {
      if (end === copied) return;
      own.push(json.subarray(copied, end));
      copies.push({ source: Source.ownText, offset: ownBytes, length: end - copied });
      ownBytes += end - copied;
    };
    for (const match of json.length === 0 ? [] : matcherAt(position).matchesIn(json)) {
      addOwn(match.at);
      copies.push(match);
      copied = match.at + match.length;
    }
    addOwn(json.length);
    return copies;
  };
  const encoded = steps.map(({ from, count, added }) => ({
    from,
    count,
    added: added.map(copiesOf),
  }));
  return { version, systemCount, steps: encoded, text: Buffer.concat(own) };
}

/** Orders the keys of earlier texts by the bytes that the row has copied from each. */
function usedFirst(keys: readonly number[], { steps }: RequestRow): number[] {
  const copied = new Map<number, number>();
  for (const { source, length } of steps.flatMap(({ added }) => added.flat()))
    copied.set(source, (copied.get(source) ?? 0) + length);
  const bytesOf = (key: number) => copied.get(Source.textOf(key)) ?? 0;
  return keys.toSorted((a, b) => bytesOf(b) - bytesOf(a));
}
