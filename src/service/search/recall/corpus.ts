/** The messages of one recall, as pieces with their matches: messages, or stretches of long ones. */
import { crc32 } from 'node:zlib';
import { speakerNamed } from '../../../base/roles.ts';
import { bufferOf, lineAt, lineStarts, partsOf, plainTextOf, roleOf, timeOf } from '../lines.ts';
import type { Slice } from '../lines.ts';
import { Terms } from './terms.ts';
import { cutBefore, mayBeCopy, textMessageOf, type TextMessage } from './texts.ts';

/** Characters. A match in a long text then counts as much as one in a short text. */
const PIECE_LENGTH = 800;

/** A stretch of a message's text. */
export interface Span {
  readonly context: string;
  readonly message: TextMessage;
  readonly start: number;
  readonly end: number;
}

/**
 * A message in its slice, whose bytes lie outside the heap, where the garbage collector need not
 * copy them. It is decoded again only if the ranking asks.
 */
class Line {
  readonly context: string;
  readonly isSystem: boolean;
  readonly #slice: Buffer;
  readonly #offset: number;
  #time: string | undefined;
  #spans: Span[] | undefined;

  constructor(source: { context: string; lines: Buffer }, offset: number, isSystem: boolean) {
    this.context = source.context;
    this.isSystem = isSystem;
    this.#slice = source.lines;
    this.#offset = offset;
  }

  get time(): string {
    return (this.#time ??= timeOf(lineAt(this.#slice, this.#offset)));
  }

  /** The texts of its pieces. */
  get spans(): Span[] {
    return (this.#spans ??= spansOf(this.context, lineAt(this.#slice, this.#offset)));
  }
}

interface Matches {
  /** The term of each occurrence. */
  readonly terms: readonly number[];
  /** Of the piece's text. */
  readonly length: number;
  readonly hash: number;
}

export interface Piece {
  readonly line: Line;
  /** Among the pieces of its message. Null for a whole message without a match. */
  readonly index: number | null;
  readonly matches: Matches | null;
}

export class Corpus {
  readonly terms: Terms;
  /** The slices of each context, oldest first. */
  readonly #contexts = new Map<string, Piece[][]>();
  /** By their parts. Most contexts of a scope begin with the same one. */
  readonly #systemPrompts = new Map<string, (Matches | null)[]>();

  /** Throws ApiError invalid_request for a question without words. */
  constructor(question: string) {
    this.terms = new Terms(question);
  }

  /** Takes the slices of a context from the newest to the oldest. */
  add(context: string, slice: Slice): void {
    const source = { context, lines: bufferOf(slice.lines) };
    const pieces: Piece[] = [];
    for (const offset of lineStarts(slice)) {
      const json = lineAt(source.lines, offset);
      const line = new Line(source, offset, speakerNamed(roleOf(json)) === 'system');
      const found = this.#search(json, line.isSystem);
      if (found.every((matches) => matches === null)) {
        pieces.push({ line, index: null, matches: null });
      } else found.forEach((matches, index) => pieces.push({ line, index, matches }));
    }
    this.#contexts.set(context, [pieces, ...(this.#contexts.get(context) ?? [])]);
  }

  /** The pieces of each context in their order, each context followed by null. */
  pieces(): (Piece | null)[] {
    const pieces: (Piece | null)[] = [];
    for (const slices of this.#contexts.values()) {
      for (const slice of slices) for (const piece of slice) pieces.push(piece);
      pieces.push(null);
    }
    return pieces;
  }

  /** Parsing is most of the cost, so short plain messages and those without a term are spared. */
  #search(line: string, isSystem: boolean): (Matches | null)[] {
    const plain = line.length < 2 * PIECE_LENGTH ? plainTextOf(line) : null;
    if (plain !== null && plain.length <= PIECE_LENGTH) {
      const matches = this.#matchesIn(plain);
      if (matches === null || !mayBeCopy(plain)) return [matches];
    }
    const parts = partsOf(line);
    const search = (): (Matches | null)[] =>
      this.terms.mayBeIn(parts) ? spansOf('', line).map((one) => this.#matchesIn(textOf(one))) : [];
    if (!isSystem) return search();
    const found = this.#systemPrompts.get(parts) ?? search();
    this.#systemPrompts.set(parts, found);
    return found;
  }

  #matchesIn(text: string): Matches | null {
    const terms = this.terms.in(text);
    return terms.length === 0 ? null : { terms, length: text.length, hash: crc32(text) };
  }
}

export function textOf({ message, start, end }: Span): string {
  return message.text.slice(start, end);
}

function spansOf(context: string, line: string): Span[] {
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
