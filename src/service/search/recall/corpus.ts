/**
 * Ranking of one recall: BM25 over pieces, which are messages or stretches of long ones. All
 * statistics come from the messages that were added, so no score depends on anything else.
 */
import {
  bufferOf,
  lineAt,
  lineStarts,
  partsOf,
  plainTextOf,
  timeOf,
  type Slice,
} from '../lines.ts';
import { Terms } from './terms.ts';
import { cutBefore, mayBeCopy, textMessageOf, type TextMessage } from './texts.ts';

/** Characters. A match in a long text then counts as much as one in a short text. */
const PIECE_LENGTH = 800;
const K1 = 1.2;
const B = 0.3;
/** BM25's mean length. Longer pieces count as twice this, or tool results would seldom win. */
const USUAL_LENGTH = 200;
/** Share of a match for the pieces after and before it, by distance. Answers follow questions. */
const SHARES = [
  { step: 1, shares: [1, 0.75, 0.6, 0.4, 0.4, 0.3, 0.3] },
  { step: -1, shares: [1, 0.6, 0.55, 0.4, 0.4, 0.3, 0.3] },
];
/** Weight of a piece that is a question. Otherwise the user's newest one would come first. */
const QUESTION_WEIGHT = 0.8;

const NONE: readonly number[] = [];

/** A stretch of a message's text. */
export interface Span {
  readonly context: string;
  readonly message: TextMessage;
  readonly start: number;
  readonly end: number;
}

/** A slice. Its bytes lie outside the heap, where the garbage collector need not copy them. */
interface Source {
  readonly context: string;
  readonly lines: Buffer;
}

interface Piece {
  readonly source: Source;
  /** Offset of its message's line. */
  readonly start: number;
  /** Null for a whole message that is parsed only if it is shown. */
  readonly span: Span | null;
  readonly length: number;
  /** The term of each match. */
  readonly matches: readonly number[];
}

/** The pieces of each context in their order, each context followed by null. */
type Pieces = readonly (Piece | null)[];

export interface Hit {
  /** Neighbours have consecutive positions. */
  readonly at: number;
  readonly score: number;
  readonly span: Span;
}

export interface Ranking {
  /** Pieces with a match and their neighbours, the best first. */
  readonly hits: Iterable<Hit>;
  /** Sum of the weights of the terms that a text has. */
  readonly weigh: (text: string) => number;
}

export class Corpus {
  readonly terms: Terms;
  /** The slices of each context, oldest first. */
  readonly #contexts = new Map<string, Piece[][]>();

  /** Throws ApiError invalid_request for a question without words. */
  constructor(question: string) {
    this.terms = new Terms(question);
  }

  /** Takes the slices of a context from the newest to the oldest. */
  add(context: string, slice: Slice): void {
    const source = { context, lines: bufferOf(slice.lines) };
    const pieces: Piece[] = [];
    for (const start of lineStarts(slice)) this.#addLine(source, start, pieces);
    this.#contexts.set(context, [pieces, ...(this.#contexts.get(context) ?? [])]);
  }

  /** Parsing is most of the cost, so a message without a match, or a short plain one, waits. */
  #addLine(source: Source, start: number, pieces: Piece[]): void {
    const { terms } = this;
    const line = lineAt(source.lines, start);
    const pieceOf = (text: string, span: Span | null): Piece => {
      const matches = terms.in(text);
      return {
        source,
        start,
        span,
        length: text.length,
        matches: matches.length > 0 ? matches : NONE,
      };
    };
    const plain = line.length < 2 * PIECE_LENGTH ? plainTextOf(line) : null;
    if (plain !== null && plain.length <= PIECE_LENGTH) {
      const piece = pieceOf(plain, null);
      if (piece.matches === NONE || !mayBeCopy(plain)) return void pieces.push(piece);
    }
    const spans = terms.mayBeIn(partsOf(line)) ? spansOf(source.context, line) : [];
    const own = spans.map((span) => pieceOf(textOf(span), span));
    const hasMatch = own.some(({ matches }) => matches !== NONE);
    for (const piece of hasMatch ? own : [pieceOf('', null)]) pieces.push(piece);
  }

  rank(): Ranking {
    const pieces: (Piece | null)[] = [];
    for (const slices of this.#contexts.values()) {
      for (const slice of slices) for (const piece of slice) pieces.push(piece);
      pieces.push(null);
    }
    const { scores, weights } = scoresOf(pieces, this.terms.count);
    const weigh = (text: string): number =>
      [...new Set(this.terms.in(text))].reduce((sum, term) => sum + (weights[term] ?? 0), 0);
    return { hits: hitsOf(pieces, scores), weigh };
  }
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

export function textOf({ message, start, end }: Span): string {
  return message.text.slice(start, end);
}

/** Each term counts once for a piece: by its own match, or by a share of the best one nearby. */
function scoresOf(pieces: Pieces, terms: number) {
  /** For each term, its frequency by position. */
  const postings = Array.from({ length: terms }, () => new Map<number, number>());
  let count = 0;
  pieces.forEach((piece, at) => {
    if (piece === null) return;
    count++;
    for (const term of piece.matches) postings[term]?.set(at, (postings[term].get(at) ?? 0) + 1);
  });
  const weights = postings.map(({ size }) => Math.log(1 + (count - size + 0.5) / (size + 0.5)));
  const scores = new Float64Array(pieces.length);
  for (const [term, frequencies] of postings.entries()) {
    const values = valuesOf(pieces, frequencies);
    const weight = weights[term] ?? 0;
    for (let at = 0; at < scores.length; at++)
      scores[at] = (scores[at] ?? 0) + weight * (values[at] ?? 0);
  }
  return { scores, weights };
}

/** The value of one term for each piece. */
function valuesOf(pieces: Pieces, frequencies: ReadonlyMap<number, number>): Float64Array {
  const values = new Float64Array(pieces.length);
  for (const [at, times] of frequencies) {
    const length = Math.min(2, (pieces[at]?.length ?? 0) / USUAL_LENGTH);
    const own = (times * (K1 + 1)) / (times + K1 * (1 - B + B * length));
    for (const { step, shares } of SHARES) {
      for (let i = 0, to = at; i < shares.length && pieces[to]; i++, to += step) {
        values[to] = Math.max(values[to] ?? 0, own * (shares[i] ?? 0));
      }
    }
  }
  return values;
}

function* hitsOf(pieces: Pieces, scores: Float64Array): Generator<Hit> {
  const hasMatch = (at: number): boolean => at >= 0 && (pieces[at]?.matches.length ?? 0) > 0;
  const near = [...pieces.keys()].filter(
    (at) => pieces[at] !== null && (hasMatch(at) || hasMatch(at - 1) || hasMatch(at + 1)),
  );
  const questions: Hit[] = [];
  const byScore = Map.groupBy(near, (at) => scores[at] ?? 0);
  for (const score of Float64Array.from(byScore.keys()).toSorted().toReversed()) {
    while ((questions[0]?.score ?? 0) > score) yield questions.shift() as Hit;
    for (const { at, piece, line } of newestFirst(pieces, byScore.get(score) ?? [])) {
      const span =
        piece.span ?? spansOf(piece.source.context, line()).at(hasMatch(at - 1) ? 0 : -1);
      if (span === undefined) continue;
      const isQuestion = /[?？؟]$/.test(textOf(span).trimEnd());
      if (isQuestion) questions.push({ at, span, score: score * QUESTION_WEIGHT });
      else yield { at, span, score };
    }
  }
  yield* questions;
}

/** Then by id, so that the order in which the contexts were read does not show. */
function newestFirst(pieces: Pieces, positions: readonly number[]) {
  const order = (a: string, b: string): number => Number(a > b) - Number(a < b);
  return positions
    .map((at) => {
      const piece = pieces[at] as Piece;
      const line = (): string => lineAt(piece.source.lines, piece.start);
      return { at, piece, line, time: piece.span?.message.inserted_at ?? timeOf(line()) };
    })
    .toSorted(
      (a, b) => order(b.time, a.time) || order(a.piece.source.context, b.piece.source.context),
    );
}
