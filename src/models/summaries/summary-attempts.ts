/**
 * Decides a context's next call after one that gave no summary, and so bounds the paid calls.
 *
 *   piece     The call for a summary. Its first failure is only repeated.
 *   control   The same call with a harmless text. While it fails, the fault is the model's or the
 *             key's, and nothing is given up. If it works, the piece is halved.
 *   screen    The smallest piece fails, perhaps by the summary so far. That is sent alone, and if
 *             it is refused, part by part. The piece is then sent without the refused parts.
 *
 * The smallest piece is skipped if it fails again and again between controls that work.
 * This state holds no text of a conversation, so an erasure need not reach it.
 */
import { createHash } from 'node:crypto';
import { isBefore, type LogPoint } from '../../contexts/index.ts';
import type { Piece } from '../../reads/index.ts';
import { partsOf } from './summary-check.ts';
import type { Failure, Fault } from './summary-faults.ts';

/** Failures of the smallest piece before it is skipped. A busy server fails by chance too. */
const STRIKES = { refusal: 2, breakdown: 5 };
/** A piece is not halved below this share of the first that failed, or below so many tokens. */
const SMALLEST = { share: 1 / 32, tokens: 64, tokensOfOneMessage: 1000 };
/** A little more, so that two like messages part between them and not within the first. */
const HALF = 0.55;
const SUMMARY_PARTS = 8;
const HARMLESS = 'user: I would like a table for two on Friday.\nassistant: The table is booked.';
/** Paid calls that no change of the piece can mend. Each further one needs a rest and a write. */
const WASTED_MAX = 3;
const REST_MS = 3_600_000;

type Stage =
  | { readonly kind: 'piece' }
  /** `suspect` null: a control has failed, so the last failure says nothing about the piece. */
  | { readonly kind: 'control'; readonly suspect: Failure | null }
  /** `part` null: the whole summary. `breakdowns`: of this screen so far. */
  | { readonly kind: 'screen'; readonly part: number | null; readonly breakdowns?: number };

/** The search for a message that fails. It outlasts the pieces that are stored on its way. */
interface Search {
  readonly tokens: number;
  readonly tokensMin: number;
  /** The ends of the first and of the last piece that was halved. */
  readonly end: LogPoint;
  readonly nearEnd: LogPoint;
}

export class SummaryAttempts {
  /** Of the answers that have failed the check. */
  readonly faults: Fault[] = [];
  readonly #key: string;
  readonly #incarnation: number;
  #search: Search | null = null;
  #stage: Stage = { kind: 'piece' };
  /** The last one of the piece itself. */
  #failure: Failure | null = null;
  #strikes = 0;
  #refusedParts: number[] = [];
  #waste: { count: number; error: unknown; version: number; until: number } | null = null;

  private constructor(piece: Piece) {
    this.#key = keyOf(piece);
    this.#incarnation = piece.range.incarnation;
  }

  /** `last` itself, unless the piece has another start or other settings. */
  static at(piece: Piece, last: SummaryAttempts | undefined): SummaryAttempts {
    const next = new SummaryAttempts(piece);
    if (last === undefined || last.#incarnation !== next.#incarnation) return next;
    if (last.#key === next.#key) return last;
    const search = last.#search;
    if (search === null || !isBefore(piece.range.from, search.end)) return next;
    const isPast = !isBefore(piece.range.from, search.nearEnd);
    next.#search = { ...search, tokens: search.tokens * (isPast ? 2 : 1) };
    return next;
  }

  /** The next answer is not stored. */
  get isTesting(): boolean {
    return this.#stage.kind !== 'piece';
  }

  /** The model gets the summary so far without its refused parts. */
  get lacksParts(): boolean {
    return this.#refusedParts.length > 0;
  }

  pieceTokens(tokensMax: number): number {
    return Math.min(tokensMax, this.#search?.tokens ?? tokensMax);
  }

  /** The piece as the next call has it. */
  shown(piece: Piece): Piece {
    const stage = this.#stage;
    const alone = { ...piece, transcript: HARMLESS, tokens: 0 };
    if (stage.kind === 'control') return { ...alone, summary: '', messages: [] };
    const parts = partsOf(piece.summary, SUMMARY_PARTS);
    if (stage.kind === 'screen')
      return stage.part === null ? alone : { ...alone, summary: parts[stage.part] ?? '' };
    const taken = parts.filter((_part, index) => !this.#refusedParts.includes(index));
    return { ...piece, summary: taken.join('') };
  }

  /** Instructions may find nothing to note in a harmless text, which the model has still taken. */
  passesTest({ isEmpty = false }: Failure): boolean {
    return this.isTesting && isEmpty && this.#failure?.isEmpty !== true;
  }

  /** Returns whether the next call has to wait. */
  noteFailure(piece: Piece, failure: Failure): boolean {
    const stage = this.#stage;
    if (stage.kind === 'screen') {
      const isRefused = failure.kind === 'refusal';
      const breakdowns = (stage.breakdowns ?? 0) + 1;
      // A timeout does not tell that the filter takes this text.
      if (!isRefused && breakdowns < STRIKES.breakdown) this.#stage = { ...stage, breakdowns };
      else this.#screened(piece, stage.part, isRefused);
      return !isRefused;
    }
    if (stage.kind === 'control') {
      this.#stage = { kind: 'control', suspect: null };
      this.#strikes = 0;
      this.#refusedParts = [];
      if (failure.isPaid) this.noteWaste(piece, failure.error);
      return true;
    }
    const isFirst = this.#failure === null && this.#search === null;
    this.#failure = failure;
    if (!isFirst) this.#stage = { kind: 'control', suspect: failure };
    return isFirst || failure.kind === 'breakdown';
  }

  /** The model has answered a control or a screen. Returns the failure for which to skip the piece. */
  notePassedTest(piece: Piece): Failure | null {
    const stage = this.#stage;
    this.#stage = { kind: 'piece' };
    if (stage.kind === 'screen') this.#screened(piece, stage.part, false);
    if (stage.kind !== 'control' || stage.suspect === null) return null;
    return this.#blame(piece, stage.suspect) ? stage.suspect : null;
  }

  noteWaste({ range: { version } }: Piece, error: unknown): void {
    const count = (this.#waste?.count ?? 0) + 1;
    this.#waste = { count, error, version, until: Date.now() + REST_MS };
  }

  /** Throws the error of the last wasted call while the context rests. */
  assertMayAsk({ range }: Piece): void {
    const waste = this.#waste;
    if (waste === null || waste.count < WASTED_MAX) return;
    if (waste.version === range.version || Date.now() < waste.until) throw waste.error;
  }

  /** Returns whether the piece is to be skipped. */
  #blame(piece: Piece, { kind }: Failure): boolean {
    const tokens = this.pieceTokens(piece.tokens);
    const { to } = piece.range;
    const search = this.#search ?? {
      tokensMin: Math.max(SMALLEST.tokens, tokens * SMALLEST.share),
      end: to,
    };
    const isOneMessage = piece.messages.filter(({ seq }) => seq !== undefined).length === 1;
    if (tokens > (isOneMessage ? SMALLEST.tokensOfOneMessage : search.tokensMin)) {
      this.#search = { ...search, tokens: Math.ceil(tokens * HALF), nearEnd: to };
      this.#strikes = 0;
      return false;
    }
    // Messages that become due meanwhile must not be skipped with this piece.
    this.#search = { ...search, tokens, nearEnd: to };
    this.#strikes++;
    if (this.#strikes >= STRIKES[kind]) return true;
    if (kind === 'refusal' && piece.summary !== '') this.#stage = { kind: 'screen', part: null };
    return false;
  }

  #screened({ summary }: Piece, part: number | null, isRefused: boolean): void {
    if (part === null) {
      this.#stage = isRefused ? { kind: 'screen', part: 0 } : { kind: 'piece' };
      return;
    }
    if (isRefused) this.#refusedParts.push(part);
    const indices = [...partsOf(summary, SUMMARY_PARTS).keys()];
    const isLast = part + 1 >= indices.length;
    this.#stage = isLast ? { kind: 'piece' } : { kind: 'screen', part: part + 1 };
    // A filter may refuse only the sum of several parts.
    if (isLast && this.#refusedParts.length === 0)
      this.#refusedParts = indices.slice(indices.length >> 1);
  }
}

function keyOf({ range, model, summaryTokens, instructions, summary }: Piece): string {
  const facts = JSON.stringify([range.from, model, summaryTokens, instructions, summary]);
  return createHash('sha256').update(facts).digest('base64');
}
