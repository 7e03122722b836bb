/** Cuts the middle out of a text. Of the large texts inside it, only what is shown is read. */
import { replaceFiles, type LargeText, type LargeTexts } from '../contexts/index.ts';
import { fitTokens } from './token-guess.ts';

/** Signed thinking depends on these texts: a change makes stored signatures invalid. */
export const FILE = '[file not shown]';
const gapNote = (characters: string): string => `\n[… ${characters} characters not shown …]\n`;

/** A reference to an attachment, in JSON text or decoded. It must not be cut in two. */
// oxlint-disable-next-line no-control-regex
const REFERENCE = /(?:\\u0001|\u0001)[0-9a-f]{64}/g;
/** A stand-in (src/contexts/records/large-texts.ts) in JSON text, or decoded. */
// oxlint-disable-next-line no-control-regex
const STAND_IN = /"\\u0001([0-9a-f]{64}:\d+)[^"]*"|\u0001([0-9a-f]{64}:\d+):\d+(?: \u0001\w{64})*/g;
const QUOTE = 0x22;
/** Enough of a value to tell a file. */
const START_BYTES = 2048;
/** Bounds what is shown of a large text whose count is low because of files inside it. */
const BYTES_PER_TOKEN_MAX = 8;
/** Share of the space for each end by estimate: above half, because the estimate is rough. */
const END_SHARE_MAX = 0.52;

/** Counted tokens of a text, and those to show. */
export interface Allowance {
  readonly tokens: number;
  readonly room: number;
  /** Earlier versions were shown without the estimate of head and tail. */
  readonly isLegacy?: boolean | undefined;
}

/** The large texts that may stand in a text. */
export interface Sources {
  readonly texts: LargeTexts;
  readonly found: readonly LargeText[];
}

/** A stretch of a text. `slice` takes bytes, and returns the whole characters between them. */
interface Segment {
  readonly bytes: number;
  readonly slice: (from: number, to: number) => string;
}

/** Cuts by bytes, which follow tokens more closely than characters do in mixed scripts. */
export function headAndTail(text: string, allowance: Allowance, sources?: Sources): string {
  if (sources !== undefined && sources.found.length > 0) {
    return cutSegments(segmentsOf(text, sources), allowance);
  }
  const { tokens, room } = allowance;
  const whole = text.replace(REFERENCE, FILE);
  const bytes = Buffer.from(whole);
  // Its files made the result long.
  if (tokens <= room || (bytes.length <= room && whole.includes(FILE))) return whole;
  const each = Math.floor((bytes.length * room) / tokens / 2);
  const [head, tail] = fitEnds(
    decode(bytes, 0, each),
    decode(bytes, bytes.length - each, bytes.length),
    allowance,
  );
  return head + gapNote(`${whole.length - head.length - tail.length}`) + tail;
}

/** The ends of a text may have more tokens per byte than its average. */
function fitEnds(head: string, tail: string, { room, isLegacy }: Allowance): [string, string] {
  if (isLegacy === true) return [head, tail];
  const tokens = room * END_SHARE_MAX;
  return [fitTokens(head, tokens, 'head'), fitTokens(tail, tokens, 'tail')];
}

function cutSegments(segments: readonly Segment[], allowance: Allowance): string {
  const { tokens, room } = allowance;
  const bytes = segments.reduce((sum, segment) => sum + segment.bytes, 0);
  const between = (from: number, to: number): string => {
    let [text, at] = ['', 0];
    for (const segment of segments) {
      const [start, end] = [Math.max(0, from - at), Math.min(segment.bytes, to - at)];
      if (start < end) text += segment.slice(start, end);
      at += segment.bytes;
    }
    return text.replace(REFERENCE, FILE);
  };
  if (tokens <= room || bytes <= room) return between(0, bytes);
  const each = Math.floor((Math.min(bytes / tokens, BYTES_PER_TOKEN_MAX) * room) / 2);
  const [start, end] = [between(0, each), between(bytes - each, bytes)];
  const read = start.length + end.length;
  const unread = Math.round((bytes - 2 * each) * (each === 0 ? 1 : read / (2 * each)));
  const [head, tail] = fitEnds(start, end, allowance);
  return head + gapNote(`about ${unread + read - head.length - tail.length}`) + tail;
}

function segmentsOf(text: string, { texts, found }: Sources): Segment[] {
  const known = new Map(found.map((large) => [`${large.sha}:${large.offset}`, large]));
  const segments: Segment[] = [];
  let copied = 0;
  for (const { 0: standIn, 1: inJson, 2: decoded, index } of text.matchAll(STAND_IN)) {
    const large = known.get(inJson ?? decoded ?? '');
    if (large === undefined) continue;
    segments.push(literal(text.slice(copied, index)), stored(texts, large, inJson !== undefined));
    copied = index + standIn.length;
  }
  return [...segments, literal(text.slice(copied))];
}

function literal(text: string): Segment {
  const bytes = Buffer.from(text.replace(REFERENCE, FILE));
  return { bytes: bytes.length, slice: (from, to) => decode(bytes, from, to) };
}

function stored(texts: LargeTexts, large: LargeText, isInJson: boolean): Segment {
  const json = (from: number, to: number): string => {
    // One more byte tells whether the last character is whole.
    const bytes = Math.min(to + 1, large.bytes) - from;
    const read = texts.read({ sha: large.sha, offset: large.offset + from, bytes });
    return read === null ? '' : decode(Buffer.from(read), 0, to - from);
  };
  const start = json(0, Math.min(START_BYTES, large.bytes));
  if (replaceFiles(start, '').text === '"') return literal(isInJson ? `"${FILE}"` : FILE);
  if (isInJson || start.charCodeAt(0) !== QUOTE) return { bytes: large.bytes, slice: json };
  return { bytes: large.bytes - 2, slice: (from, to) => unescaped(json(from + 1, to + 1), from) };
}

/** A slice of a JSON string's content, which may begin and end inside an escape. */
function unescaped(json: string, from: number): string {
  const start = from === 0 ? 0 : json.search(/(?<=[^\\])\\|(?<=[^\\]{6})/);
  const whole = start === -1 ? '' : json.slice(start).replace(/(\\(?:u.{4}|[^u]))|\\.*/gs, '$1');
  return String(JSON.parse(`"${whole}"`)).replace(/^\p{Surrogate}|\p{Surrogate}$/gu, '');
}

function decode(bytes: Buffer, from: number, to: number): string {
  const isInside = (at: number): boolean => ((bytes[at] ?? 0) & 0xc0) === 0x80;
  let [start, end] = [from, to];
  while (isInside(start)) start++;
  while (isInside(end)) end--;
  return bytes.toString('utf8', start, end);
}
