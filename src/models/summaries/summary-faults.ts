/**
 * Memory of the answers that failed the check of a summary. It bounds the paid calls for one piece,
 * and finds the models that fail again and again.
 */
import { createHash } from 'node:crypto';
import { LruCache } from '../../base/lru-cache.ts';
import type { Piece } from '../../service/index.ts';

/** Rounds of two calls for a piece. A further round needs a change of the context. */
const ROUNDS_MAX = 2;
/** Pieces in a row after which a model is reported, and for how long. */
const [STREAK_MIN, REPORT_MS] = [3, 3_600_000];
const ENTRIES_MAX = 50_000;

interface Rounds {
  /** The start of the piece. */
  readonly start: string;
  /** All that the last round depended on. */
  readonly state: string;
  readonly count: number;
  readonly error: Error;
}

export class SummaryFaults {
  /** By context. */
  readonly #rounds = new LruCache<Rounds>(ENTRIES_MAX, () => 1);
  /** By model: pieces in a row for which it wrote no usable summary. */
  readonly #streaks = new LruCache<number>(ENTRIES_MAX, () => 1);
  #report: { readonly model: string; readonly reason: string; readonly until: number } | undefined;

  /** The fault of a model that fails again and again; null if there is none. */
  get complaint(): string | null {
    return this.#report !== undefined && this.#report.until > Date.now()
      ? this.#report.reason
      : null;
  }

  /** Throws the error of the last round, if that was the last one for the context as it is. */
  assertMayAsk(context: string, piece: Piece): void {
    const rounds = this.#roundsOf(context, piece);
    if (rounds?.state === stateOf(piece) && rounds.count >= ROUNDS_MAX) throw rounds.error;
  }

  isLastRound(context: string, piece: Piece): boolean {
    return (this.#roundsOf(context, piece)?.count ?? 0) + 1 >= ROUNDS_MAX;
  }

  /** The round has stored nothing. */
  noteRound(context: string, piece: Piece, error: Error): void {
    const count = (this.#roundsOf(context, piece)?.count ?? 0) + 1;
    this.#rounds.keep(context, { start: startOf(piece), state: stateOf(piece), count, error });
  }

  /** A piece was stored. `error`: why not with the model's own summary. */
  notePiece(model: string, error: Error | null): void {
    const streak = error === null ? 0 : (this.#streaks.get(model) ?? 0) + 1;
    this.#streaks.keep(model, streak);
    if (error === null && this.#report?.model === model) this.#report = undefined;
    if (error !== null && streak >= STREAK_MIN)
      this.#report = { model, reason: error.message, until: Date.now() + REPORT_MS };
  }

  #roundsOf(context: string, piece: Piece): Rounds | undefined {
    const rounds = this.#rounds.get(context);
    return rounds?.start === startOf(piece) ? rounds : undefined;
  }
}

function startOf({ range }: Piece): string {
  return JSON.stringify([range.incarnation, range.from]);
}

function stateOf({ range, model, summaryTokens, instructions }: Piece): string {
  const settings = createHash('sha256').update(instructions).digest('base64');
  return JSON.stringify([range.version, model, summaryTokens, settings]);
}
