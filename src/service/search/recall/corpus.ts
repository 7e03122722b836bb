/**
 * Ranking of one recall: BM25 over pieces, which are messages or stretches of long ones. All
 * statistics come from the messages that were added, so no score depends on anything else.
 */
import { linesOf, partsOf, timeOf, type Slice } from '../lines.ts';
import { Terms } from './terms.ts';
import { cutBefore, textMessageOf, type TextMessage } from './texts.ts';

/** Characters. A match in a long text then counts as much as one in a short text. */
const PIECE_LENGTH = 800;
const K1 = 1.2;
const B = 0.3;
/** Share of a match for the pieces after and before it, by distance. Answers follow questions. */
const SHARES = [
  { step: 1, shares: [0.75, 0.6, 0.4, 0.4, 0.3, 0.3] },
  { step: -1, shares: [0.6, 0.55, 0.4, 0.4, 0.3, 0.3] },
];
/** A question seldom has an answer, and the user's newest one has all words of `q`. */
const QUESTION_WEIGHT = 0.8;

/** A stretch of a message's text. */
export interface Span {
  readonly context: string;
  readonly message: TextMessage;
  readonly start: number;
  readonly end: number;
}

interface Piece {
  readonly context: string;
  readonly line: string;
  /** Null for a message without a match: it is parsed only if it is shown. */
  readonly span: Span | null;
  /** The term of each match. */
  readonly matches: readonly number[];
}

/** Those of a context in their order, and null between two contexts. */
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
    const pieces: Piece[] = [];
    for (const line of linesOf(slice)) {
      const spans = this.terms.mayBeIn(partsOf(line)) ? spansOf(context, line) : [];
      const own = spans.map((span) => ({
        context,
        line,
        span,
        matches: this.terms.in(textOf(span)),
      }));
      if (own.some(({ matches }) => matches.length > 0))
        for (const piece of own) pieces.push(piece);
      else pieces.push({ context, line, span: null, matches: [] });
    }
    this.#contexts.set(context, [pieces, ...(this.#contexts.get(context) ?? [])]);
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
  const postings = Array.from({ length: terms }, () => new Map<number, number>());
  const lengths = new Map<number, number>();
  let count = 0;
  for (const [at, piece] of pieces.entries()) {
    if (piece !== null) count++;
    if (piece?.span == null) continue;
    lengths.set(at, piece.span.end - piece.span.start);
    for (const term of piece.matches) postings[term]?.set(at, (postings[term].get(at) ?? 0) + 1);
  }
  const meanLength = [...lengths.values()].reduce((sum, length) => sum + length, 0) / lengths.size;
  const weights = postings.map(({ size }) => Math.log(1 + (count - size + 0.5) / (size + 0.5)));
  const scores = new Float64Array(pieces.length);
  for (const [term, matches] of postings.entries()) {
    const best = new Float64Array(pieces.length);
    const offer = (at: number, value: number): void => {
      const gain = Math.max(0, value - (best[at] ?? 0));
      best[at] = (best[at] ?? 0) + gain;
      scores[at] = (scores[at] ?? 0) + gain * (weights[term] ?? 0);
    };
    for (const [at, times] of matches) {
      const own =
        (times * (K1 + 1)) / (times + K1 * (1 - B + (B * (lengths.get(at) ?? 0)) / meanLength));
      offer(at, own);
      for (const { step, shares } of SHARES) {
        for (let i = 0, to = at + step; i < shares.length && pieces[to]; i++, to += step) {
          offer(to, own * (shares[i] ?? 0));
        }
      }
    }
  }
  return { scores, weights };
}

function* hitsOf(pieces: Pieces, scores: Float64Array): Generator<Hit> {
  const hasMatch = (at: number): boolean => (pieces[at]?.matches.length ?? 0) > 0;
  const near = pieces.flatMap((piece, at) => {
    if (piece === null || !(hasMatch(at) || hasMatch(at - 1) || hasMatch(at + 1))) return [];
    return { at, piece, score: scores[at] ?? 0, time: timeOf(piece.line) };
  });
  // A total order, so that the order in which the contexts were read does not show.
  const byId = (a: string, b: string): number => Number(a > b) - Number(a < b);
  near.sort(
    (a, b) => b.score - a.score || b.time - a.time || byId(a.piece.context, b.piece.context),
  );
  const questions: Hit[] = [];
  for (const { at, piece, score } of near) {
    while ((questions[0]?.score ?? 0) > score) yield questions.shift() as Hit;
    const span = piece.span ?? spansOf(piece.context, piece.line).at(hasMatch(at - 1) ? 0 : -1);
    if (span === undefined) continue;
    if (/[?？؟]$/.test(textOf(span).trimEnd()))
      questions.push({ at, span, score: score * QUESTION_WEIGHT });
    else yield { at, span, score };
  }
  yield* questions;
}
