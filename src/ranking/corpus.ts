/**
 * The pieces of one recall by index: messages, or stretches of long ones. Their bytes lie outside
 * the heap, and a piece without a match is only a number. So the garbage collector, whose threads
 * compete with appends, has little to copy.
 */
import { crc32 } from 'node:zlib';
import { firstWhere } from '../base/binary-search.ts';
import { holds, type SeqRanges } from '../base/seq-ranges.ts';
import type { NearPiece, TimeRange } from '../queries/index.ts';
import { nearnessBySpan } from './embedded-pieces.ts';
import { bufferOf, lineAt, lineStarts, partsOf, plainTextOf } from './lines.ts';
import { seqAt, seqOf, speakerOf, timeOf, type Slice } from './lines.ts';
import type { Terms } from './terms.ts';
import {
  mayBeCopy,
  PIECE_LENGTH,
  spansOf,
  textMessageOf,
  textOf,
  type MessageReader,
  type Span,
} from './texts.ts';

/** A longer message stays parsed, and its search may end after this many characters. */
const LONG_LENGTH = 256 * 1024;

export interface Log {
  readonly context: string;
  /** The newest first. */
  readonly slices: Uint8Array[];
  /** The messages that the asking model has in its window. */
  readonly window: SeqRanges;
  /** For each slice, what an index tells of it. */
  readonly known?: readonly (KnownSlice | undefined)[];
  readonly near?: readonly NearPiece[] | undefined;
}

export interface KnownSlice {
  /** Of each line. */
  readonly offsets: ArrayLike<number>;
  /** By the number of a line. Null: it must be read. Other lines have no match. */
  readonly found: ReadonlyMap<number, Matches | null>;
}

export interface Scanned {
  /** The newest first. */
  readonly logs: readonly Log[];
  readonly range: TimeRange;
  /** Time for the search. */
  readonly ms: number;
}

export interface Matches {
  /** The term of each occurrence. */
  readonly terms: readonly number[];
  /** Of the piece's text. */
  readonly length: number;
  readonly hash: number;
  readonly isSystem: boolean;
}

/** For each piece of a message. A message without a match is one piece, however long. */
type Found = readonly (Matches | null)[];

const NOTHING: Found = [null];

/** A slice that was searched. */
interface Source {
  readonly log: Log;
  readonly bytes: Buffer;
  /** For each piece, where its line starts. */
  readonly offsets: number[];
  /** By index in the slice. */
  readonly matches: Map<number, Matches>;
  readonly nearness: Map<number, number>;
  /** By their offset. */
  readonly lines: Map<number, Line>;
  /** Index of the first piece. */
  start: number;
}

/** A message that is long, or that the ranking has asked for. */
interface Line {
  readonly context: string;
  readonly time: string;
  readonly isSystem: boolean;
  readonly isInWindow: boolean;
  /** The texts of its pieces. */
  spans?: Span[];
}

export class Corpus {
  /** By index, ascending. */
  readonly matches = new Map<number, Matches>();
  /** Of the pieces that are near the question's meaning, by index. */
  readonly nearness = new Map<number, number>();
  readonly searched = { contexts: 0, complete: true };
  readonly #terms: Terms;
  readonly #read: MessageReader;
  readonly #stopAt: number;
  /** By index. Null is the gap after a context. */
  readonly #sources: (Source | null)[] = [];
  /** By their parts. Most contexts of a scope begin with the same one. */
  readonly #systemPrompts = new Map<string, Found>();

  private constructor(terms: Terms, ms: number, read: MessageReader) {
    this.#read = read;
    this.#terms = terms;
    this.#stopAt = performance.now() + ms;
  }

  /** Searches the newest slices first, until the time is over. */
  static search(
    { logs, range, ms }: Scanned,
    terms: Terms,
    read: MessageReader = textMessageOf,
  ): Corpus {
    const corpus = new Corpus(terms, ms, read);
    for (const log of logs) {
      if (corpus.#isLate()) break;
      const sources = log.slices.map((lines, i) =>
        corpus.#sourceOf(log, { lines, range }, log.known?.[i]),
      );
      for (const source of sources.toReversed()) {
        source.start = corpus.end;
        for (const [at, matches] of source.matches) corpus.matches.set(source.start + at, matches);
        for (const [at, value] of source.nearness) corpus.nearness.set(source.start + at, value);
        for (let i = 0; i < source.offsets.length; i++) corpus.#sources.push(source);
      }
      corpus.#sources.push(null);
      corpus.searched.contexts++;
    }
    return corpus;
  }

  /** After the last index. */
  get end(): number {
    return this.#sources.length;
  }

  has(at: number): boolean {
    return this.#sources[at] != null;
  }

  lineOf(at: number): Line {
    const source = this.#sources[at] as Source;
    return lineIn(source, source.offsets[at - source.start] ?? 0);
  }

  /** Of a message without a match, the stretch on that side. Undefined if it has no text. */
  spanOf(at: number, side: 'first' | 'last'): Span | undefined {
    const { bytes, offsets, start } = this.#sources[at] as Source;
    const [own, line] = [at - start, this.lineOf(at)];
    const index = own - firstWhere(0, own, (i) => offsets[i] === offsets[own]);
    const isAlone = index === 0 && offsets[own + 1] !== offsets[own];
    line.spans ??= spansOf(line.context, this.#read(lineAt(bytes, offsets[own] ?? 0)));
    return line.spans.at(isAlone && side === 'last' ? -1 : index);
  }

  #isLate(): boolean {
    this.searched.complete &&= performance.now() < this.#stopAt;
    return !this.searched.complete;
  }

  #sourceOf(log: Log, slice: Slice, known: KnownSlice | undefined): Source {
    const bytes = bufferOf(slice.lines);
    const [matches, lines] = [new Map(), new Map()];
    const source: Source = {
      log,
      bytes,
      offsets: [],
      matches,
      nearness: new Map(),
      lines,
      start: 0,
    };
    const nearBySeq = Map.groupBy(log.near ?? [], ({ seq }) => seq);
    const offsets = this.#isLate() ? [] : (known?.offsets ?? lineStarts(slice));
    for (let number = 0; number < offsets.length; number++) {
      const offset = offsets[number] ?? 0;
      const told = known === undefined ? null : known.found.get(number);
      const first = source.offsets.length;
      for (const found of told === null ? this.#search(source, offset) : [told ?? null]) {
        if (found !== null) matches.set(source.offsets.length, found);
        source.offsets.push(offset);
      }
      const near = nearBySeq.size === 0 ? undefined : nearBySeq.get(seqAt(bytes, offset));
      if (near !== undefined && !this.#isLate()) this.#addNear(source, first, near);
    }
    return source;
  }

  /** For the last message so far, whose pieces begin at `first`. Each then has an index, as after a match. */
  #addNear(source: Source, first: number, near: readonly NearPiece[]): void {
    const offset = source.offsets[first] ?? 0;
    const text = lineAt(source.bytes, offset);
    const line = lineIn(source, offset);
    line.spans ??= spansOf(
      line.context,
      this.#read(text, (length) => length > LONG_LENGTH),
    );
    while (source.offsets.length < first + line.spans.length) source.offsets.push(offset);
    for (const [index, nearness] of nearnessBySpan(text, line.spans, near)) {
      source.nearness.set(first + index, nearness);
    }
  }

  /** Parsing is most of the cost, so short plain messages and those without a term are spared. */
  #search(source: Source, offset: number): Found {
    const line = lineAt(source.bytes, offset);
    const plain = shortTextOf(line);
    if (plain !== null) {
      const matches = this.#matchesIn(plain, line);
      if (matches === null) return NOTHING;
      if (!mayBeCopy(plain)) return [matches];
    }
    const [parts, isSystem] = [partsOf(line), speakerOf(line) === 'system'];
    const known = isSystem ? this.#systemPrompts.get(parts) : undefined;
    if (known !== undefined) return known;
    const isCut = (length: number): boolean => length > LONG_LENGTH && this.#isLate();
    const spans = this.#terms.mayBeIn(parts)
      ? spansOf(source.log.context, this.#read(line, isCut))
      : [];
    if (parts.length > LONG_LENGTH) lineIn(source, offset).spans = spans;
    const all = spans.map((span) =>
      isCut(span.start) ? null : this.#matchesIn(textOf(span), line),
    );
    const found = all.some((matches) => matches !== null) ? all : NOTHING;
    if (isSystem) this.#systemPrompts.set(parts, found);
    return found;
  }

  #matchesIn(text: string, line: string): Matches | null {
    const terms = this.#terms.in(text);
    if (terms.length === 0) return null;
    const isSystem = speakerOf(line) === 'system';
    return { terms, length: text.length, hash: crc32(text), isSystem };
  }
}

/** The text of a message that is one plain piece; else null. */
export function shortTextOf(line: string): string | null {
  const plain = line.length < 2 * PIECE_LENGTH ? plainTextOf(line) : null;
  return plain !== null && plain.length <= PIECE_LENGTH ? plain : null;
}

function lineIn({ log, bytes, lines }: Source, offset: number): Line {
  if (!lines.has(offset)) {
    const line = lineAt(bytes, offset);
    const [isSystem, isInWindow] = [speakerOf(line) === 'system', holds(log.window, seqOf(line))];
    lines.set(offset, { context: log.context, time: timeOf(line), isSystem, isInWindow });
  }
  return lines.get(offset) as Line;
}
