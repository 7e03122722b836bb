/**
 * Ranking of one recall: BM25 over pieces, which are messages or stretches of long ones. All
 * statistics come from the pieces that were added, so no score depends on anything else.
 */
import type { Slice } from '../lines.ts';
import { Terms } from './terms.ts';
import { cutBefore, textsOfSlice, type TextMessage } from './texts.ts';

/** Characters. A match in a long text then counts as much as one in a short text. */
const PIECE_LENGTH = 800;
export const TUNE = {
  K1: 1.2,
  B: 0.3,
  /** Share of a match for the pieces after and before it, by distance. Answers follow questions. */
  AFTER: [0.8, 0.65, 0.4, 0.4, 0.3, 0.3, 0.3, 0.3],
  BEFORE: [0.65, 0.6, 0.4, 0.4, 0.3, 0.3, 0.3, 0.3],
  /** Short pieces and questions seldom have an answer. */
  SHORT_LENGTH: 200,
  SHORT_EXPONENT: 0.2,
  QUESTION_WEIGHT: 0.85,
  NEAR: 1,
  JOIN: 0,
  PMAX: 3,
};

export interface Piece {
  readonly context: string;
  readonly message: TextMessage;
  /** Its span of the message's text. */
  readonly start: number;
  readonly end: number;
  /** The term of each match. */
  readonly matches: readonly number[];
}

export interface Ranked {
  /** All pieces; those of a context in their order, and null between two contexts. */
  readonly pieces: readonly (Piece | null)[];
  /** Pieces with a match and their neighbours, the best first. */
  readonly best: readonly { readonly at: number; readonly score: number }[];
  /** Sum of the weights of the terms that a text has. */
  readonly weigh: (text: string) => number;
}

export class Corpus {
  readonly #terms: Terms;
  /** The slices of each context, oldest first. */
  readonly #contexts = new Map<string, Piece[][]>();

  /** Throws ApiError invalid_request for a question without words. */
  constructor(question: string) {
    this.#terms = new Terms(question);
  }

  add(context: string, slice: Slice): void {
    const pieces: Piece[] = [];
    for (const message of textsOfSlice(slice)) {
      const { text } = message;
      for (let start = 0, end; start < text.length; start = end) {
        const left = text.length - start;
        const length = Math.ceil(left / Math.ceil(left / PIECE_LENGTH));
        end = cutBefore(text, start + length, length >> 2);
        pieces.push({
          context,
          message,
          start,
          end,
          matches: this.#terms.in(text.slice(start, end)),
        });
      }
    }
    this.#contexts.set(context, [pieces, ...(this.#contexts.get(context) ?? [])]);
  }

  ranked(): Ranked {
    const pieces = [...this.#contexts.values()].flatMap((all) => [...all.flat(), null]);
    const { scores, weights } = scoresOf(pieces, this.#terms.count);
    const hasMatch = (at: number): boolean => (pieces[at]?.matches.length ?? 0) > 0;
    const best = pieces.flatMap((piece, at) => {
      if (piece === null || !(hasMatch(at) || hasMatch(at - 1) || hasMatch(at + 1))) return [];
      return { at, score: (scores[at] ?? 0) * priorOf(piece), piece };
    });
    best.sort((a, b) => b.score - a.score || newerFirst(a.piece, b.piece));
    const weigh = (text: string): number =>
      [...new Set(this.#terms.in(text))].reduce((sum, term) => sum + (weights[term] ?? 0), 0);
    return { pieces, best, weigh };
  }
}

/** Each term counts once for a piece: by its own match, or by a share of the best one nearby. */
function scoresOf(pieces: Ranked['pieces'], terms: number) {
  const { K1, B, AFTER, BEFORE } = TUNE;
  const postings = Array.from({ length: terms }, () => new Map<number, number>());
  let count = 0;
  let length = 0;
  for (const [at, piece] of pieces.entries()) {
    if (piece === null) continue;
    count++;
    length += piece.end - piece.start;
    for (const term of piece.matches) postings[term]?.set(at, (postings[term].get(at) ?? 0) + 1);
  }
  const weights = postings.map(({ size }) => Math.log(1 + (count - size + 0.5) / (size + 0.5)));
  const scores = new Float64Array(pieces.length);
  for (const [term, matches] of postings.entries()) {
    const shares = new Float64Array(pieces.length);
    const offer = (at: number, share: number): void => {
      const gain = share - (shares[at] ?? 0);
      if (gain <= 0) return;
      shares[at] = share;
      scores[at] = (scores[at] ?? 0) + gain * (weights[term] ?? 0);
    };
    for (const [at, times] of matches) {
      const { start = 0, end = 0 } = pieces[at] ?? {};
      const own =
        (times * (K1 + 1)) / (times + K1 * (1 - B + (B * (end - start) * count) / length));
      offer(at, own);
      for (let i = 0; i < AFTER.length && pieces[at + i + 1]; i++)
        offer(at + i + 1, own * (AFTER[i] ?? 0));
      for (let i = 0; i < BEFORE.length && pieces[at - i - 1]; i++)
        offer(at - i - 1, own * (BEFORE[i] ?? 0));
    }
  }
  return { scores, weights };
}

function priorOf({ message, start, end }: Piece): number {
  const { SHORT_LENGTH, SHORT_EXPONENT, QUESTION_WEIGHT } = TUNE;
  const isQuestion = /[?？؟]\s*$/.test(message.text.slice(Math.max(start, end - 4), end));
  const length = Math.min(1, (end - start) / SHORT_LENGTH) ** SHORT_EXPONENT;
  return length * (isQuestion ? QUESTION_WEIGHT : 1);
}

/** Total, so that the order in which the contexts were read does not show. */
function newerFirst(a: Piece, b: Piece): number {
  const compare = (x: string, y: string): number => Number(x > y) - Number(x < y);
  return compare(b.message.inserted_at, a.message.inserted_at) || compare(a.context, b.context);
}
