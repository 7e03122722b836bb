/** Searches the slices of one recall for its terms, and keeps them until its answer. */
import { crc32 } from 'node:zlib';
import { bufferOf, isSystemLine, lineAt, lineStarts, partsOf, plainTextOf } from '../lines.ts';
import type { Slice } from '../lines.ts';
import { PIECE_LENGTH, Pieces, spansOf, textOf, type Matches, type Source } from './pieces.ts';
import { Terms } from './terms.ts';
import { mayBeCopy } from './texts.ts';

/** For each piece of a message. */
type Found = readonly (Matches | null)[];

const NOTHING: Found = [null];

export class Corpus {
  readonly terms: Terms;
  /** The slices of each context, oldest first. */
  readonly #contexts = new Map<string, Source[]>();
  /** By their parts. Most contexts of a scope begin with the same one. */
  readonly #systemPrompts = new Map<string, Found>();

  /** Throws ApiError invalid_request for a question without words. */
  constructor(question: string) {
    this.terms = new Terms(question);
  }

  /** Takes the slices of a context from the newest to the oldest. */
  add(context: string, slice: Slice): void {
    const lines = bufferOf(slice.lines);
    const offsets: number[] = [];
    const matches = new Map<number, Matches>();
    for (const offset of lineStarts(slice)) {
      for (const found of this.#search(lineAt(lines, offset))) {
        if (found !== null) matches.set(offsets.length, found);
        offsets.push(offset);
      }
    }
    const later = this.#contexts.get(context) ?? [];
    this.#contexts.set(context, [{ context, lines, offsets, matches }, ...later]);
  }

  pieces(): Pieces {
    return new Pieces([...this.#contexts.values()]);
  }

  /** Parsing is most of the cost, so short plain messages and those without a term are spared. */
  #search(line: string): Found {
    const plain = line.length < 2 * PIECE_LENGTH ? plainTextOf(line) : null;
    if (plain !== null && plain.length <= PIECE_LENGTH) {
      const matches = this.#matchesIn(plain, line);
      if (matches === null) return NOTHING;
      if (!mayBeCopy(plain)) return [matches];
    }
    const parts = partsOf(line);
    if (!isSystemLine(line)) return this.#parse(line, parts);
    const found = this.#systemPrompts.get(parts) ?? this.#parse(line, parts);
    this.#systemPrompts.set(parts, found);
    return found;
  }

  #parse(line: string, parts: string): Found {
    if (!this.terms.mayBeIn(parts)) return NOTHING;
    const found = spansOf('', line).map((span) => this.#matchesIn(textOf(span), line));
    return found.some((matches) => matches !== null) ? found : NOTHING;
  }

  #matchesIn(text: string, line: string): Matches | null {
    const terms = this.terms.in(text);
    if (terms.length === 0) return null;
    return { terms, length: text.length, hash: crc32(text), isSystem: isSystemLine(line) };
  }
}
