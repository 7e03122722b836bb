/**
 * The pieces of a corpus by position: messages, or stretches of long ones. Their bytes lie outside
 * the heap, and a piece without a match is only a number. So the garbage collector, whose threads
 * compete with appends, has little to copy.
 */
import { firstWhere } from '../../../base/binary-search.ts';
import { isSystemLine, lineAt, timeOf } from '../lines.ts';
import { cutBefore, textMessageOf, type TextMessage } from './texts.ts';

/** Characters. A match in a long text then counts as much as one in a short text. */
export const PIECE_LENGTH = 800;

/** A stretch of a message's text. */
export interface Span {
  readonly context: string;
  readonly message: TextMessage;
  readonly start: number;
  readonly end: number;
}

export interface Matches {
  /** The term of each occurrence. */
  readonly terms: readonly number[];
  /** Of the piece's text. */
  readonly length: number;
  readonly hash: number;
  readonly isSystem: boolean;
}

/** A slice that was searched. A message without a match is one piece, however long. */
export interface Source {
  readonly context: string;
  readonly lines: Buffer;
  /** For each piece, where its line starts. */
  readonly offsets: readonly number[];
  /** By position in the slice. */
  readonly matches: ReadonlyMap<number, Matches>;
}

/** A source, and the position of its first piece. */
interface Placed extends Source {
  readonly start: number;
}

/** A message that the ranking has asked for. */
class Line {
  readonly context: string;
  readonly time: string;
  readonly isSystem: boolean;
  readonly #bytes: Buffer;
  readonly #offset: number;
  #spans: Span[] | undefined;

  constructor({ context, lines }: Source, offset: number) {
    const line = lineAt(lines, offset);
    this.context = context;
    this.time = timeOf(line);
    this.isSystem = isSystemLine(line);
    this.#bytes = lines;
    this.#offset = offset;
  }

  /** The texts of its pieces. */
  get spans(): Span[] {
    return (this.#spans ??= spansOf(this.context, lineAt(this.#bytes, this.#offset)));
  }
}

export class Pieces {
  /** By position, ascending. */
  readonly matches = new Map<number, Matches>();
  readonly count: number;
  /** By position. Null is the gap after a context. */
  readonly #sources: (Placed | null)[] = [];
  /** By the position of their message's first piece. */
  readonly #lines = new Map<number, Line>();

  /** Takes the slices of each context, oldest first. */
  constructor(contexts: readonly (readonly Source[])[]) {
    for (const sources of contexts) {
      for (const source of sources) {
        const placed = { ...source, start: this.end };
        for (const [at, matches] of source.matches) this.matches.set(placed.start + at, matches);
        for (let i = 0; i < source.offsets.length; i++) this.#sources.push(placed);
      }
      this.#sources.push(null);
    }
    this.count = this.end - contexts.length;
  }

  /** After the last position. */
  get end(): number {
    return this.#sources.length;
  }

  has(at: number): boolean {
    return this.#sources[at] != null;
  }

  lineOf(at: number): Line {
    const first = this.#firstOf(at);
    const source = this.#sources[at] as Placed;
    const line = this.#lines.get(first) ?? new Line(source, source.offsets[at - source.start] ?? 0);
    this.#lines.set(first, line);
    return line;
  }

  /** Of a message without a match, the stretch on that side. Undefined if it has no text. */
  spanOf(at: number, side: 'first' | 'last'): Span | undefined {
    const index = at - this.#firstOf(at);
    const isAlone = index === 0 && !(this.has(at + 1) && this.#firstOf(at + 1) === at);
    return this.lineOf(at).spans.at(isAlone && side === 'last' ? -1 : index);
  }

  /** The position of the first piece of the same message. */
  #firstOf(at: number): number {
    const { offsets, start } = this.#sources[at] as Placed;
    return start + firstWhere(0, at - start, (i) => offsets[i] === offsets[at - start]);
  }
}

export function textOf({ message, start, end }: Span): string {
  return message.text.slice(start, end);
}

export function spansOf(context: string, line: string): Span[] {
  const message = textMessageOf(line);
  const spans: Span[] = [];
  for (let start = 0, end; start < message.text.length; start = end) {
    const left = message.text.length - start;
    const length = Math.ceil(left / Math.ceil(left / PIECE_LENGTH));
    end = cutBefore(message.text, start + length, length >> 2);
    spans.push({ context, message, start, end });
  }
  return spans;
}
