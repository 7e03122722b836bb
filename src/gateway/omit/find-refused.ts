/**
 * Finds the earlier contents (texts and files) of a conversation that its model refuses. An attempt
 * that succeeds is paid for and becomes the answer, so one call cannot bisect to the end. It omits
 * a guessed group of contents. Later calls send that group again (a trial), and so restore the
 * contents that were not the cause:
 *
 *   contents   1 2 3 4 5 6 7 8      the server refuses 4, and does not say so
 *   call 1     - - 3 4 5 6 7 8      refused
 *              1 2 - - 5 6 7 8      answered
 *   call 2     1 2 3 4 5 6 7 8      a trial of the group 3 4 is refused, and splits it
 *              1 2 3 - 5 6 7 8      answered
 *   call 3     1 2 3 4 5 6 7 8      refused, so 4 stays out from now on
 *              1 2 3 - 5 6 7 8      answered
 */
import type { ContentRefusal } from '../../models/index.ts';
import type { Content } from '../protocols/contents.ts';

/**
 * The number of groups into which the history is split for guessing. It is small because the server
 * may be refusing the new question, and each guess sends that question again.
 */
const GUESSED_GROUPS = 4;
const TRIALS_MAX = 2;
/**
 * The most files that one call omits one by one, as refusals name them. Links tend to expire
 * together, and a server names only one per refusal. So past this count all earlier files are
 * omitted at once.
 */
const NAMED_MAX = 10;
const REPEATS_MAX = 16;
/**
 * Delay before the one trial of a single omitted content. The content may be a link whose host was
 * down for a while.
 */
const TRIAL_DELAY_MS = 600_000;
/**
 * After the model has declined this many questions in a row, the earlier history is suspected and
 * omitted too.
 */
const DECLINED_MAX = 3;

export interface Suspect extends Content {
  readonly sum: number;
  /** The content is in a new message, so it is never omitted. */
  readonly isNew: boolean;
  /** The content is in an earlier, refused question that the program has kept. */
  readonly hasFailed?: boolean;
}

interface Group {
  readonly sums: readonly number[];
  /** The earliest time of the group's trial, in milliseconds since the epoch. */
  readonly dueAt: number;
}

/**
 * The state of the search between calls, stored in a receipt. It lists omitted contents by
 * checksum: those in `refused` stay out permanently, those in `groups` until their trial.
 */
export interface SearchState {
  readonly refused: readonly number[];
  readonly groups: readonly Group[];
  /** The number of questions that the model has declined since its last answer. */
  readonly declined: number;
}

export const NOTHING_REFUSED: SearchState = { refused: [], groups: [], declined: 0 };

export function sumsIn({ refused, groups }: Omit<SearchState, 'declined'>): number[] {
  return refused.concat(groups.flatMap(({ sums }) => sums));
}

export class OmissionSearch {
  readonly #now: number;
  #refused: readonly number[];
  #groups: Group[];
  readonly #declined: number;
  /** The group on trial: omitted so far, and sent again in this attempt. */
  #trial: Group | undefined;
  #guess: readonly number[] = [];
  /** The remaining guesses. Null before the first. */
  #guesses: number[][] | null = null;
  readonly #counts = { trials: 0, named: 0, repeats: 0 };

  constructor({ refused, groups, declined }: SearchState, now: number) {
    this.#now = now;
    this.#refused = refused;
    this.#groups = [...groups];
    this.#declined = declined;
    if (declined === 0) this.#beginTrial();
  }

  /** The suspects that the next attempt omits. */
  leftOut(suspects: readonly Suspect[]): Suspect[] {
    const sums = new Set([...this.#knownSums(), ...this.#guess]);
    return suspects.filter(({ sum, isNew }) => !isNew && sums.has(sum));
  }

  /** Advances the search. False if no other attempt can help. */
  afterRefusal(refusal: ContentRefusal, suspects: readonly Suspect[]): boolean {
    if (++this.#counts.repeats > REPEATS_MAX) return false;
    const known = this.#knownSums();
    const sent = suspects.filter(
      (one) => isMeant(refusal, one) && (one.isNew || !known.has(one.sum)),
    );
    const old = sent.filter(({ isNew }) => !isNew);

    const surplus = sent.length - (refusal.countMax ?? sent.length);
    if (surplus > old.length) return false;
    if (surplus > 0) {
      this.#refused = this.#refused.concat(sumsOf(old.slice(0, surplus)));
      return true;
    }

    const named = namedAmong(sent, refusal);
    if (named?.isNew) return false;
    const tried = new Set(this.#trial?.sums);
    if ((named ? [named] : old).some(({ sum }) => tried.has(sum))) {
      this.#failTrial();
      this.#beginTrial();
      return true;
    }
    if (named !== undefined) {
      this.#addGroup(sumsOf(++this.#counts.named > NAMED_MAX ? old : [named]));
      return true;
    }

    this.#guesses ??= guessesAmong(old, refusal);
    this.#guess = this.#guesses.shift() ?? [];
    return this.#guess.length > 0;
  }

  /**
   * The state to store after an answer. It keeps only the checksums in `leftOut`, because the model
   * has accepted the other contents, or they have left the window.
   */
  afterAnswer(leftOut: ReadonlySet<number>): SearchState {
    this.#addGroup(this.#guess);
    const stays = (sum: number) => leftOut.has(sum);
    const groups = this.#groups.map(({ sums, dueAt }) => ({ sums: sums.filter(stays), dueAt }));
    return {
      refused: this.#refused.filter(stays),
      groups: groups.filter(({ sums }) => sums.length > 0),
      declined: 0,
    };
  }

  /**
   * The state to store after the model has declined to answer. `turn` has the checksums of the
   * question and of the model's reply. A declined attempt is paid for and is not retried, so these
   * contents are omitted only from the next call on.
   */
  afterDecline(turn: readonly number[], suspects: readonly Suspect[]): SearchState {
    this.#addGroup(this.#guess);
    if (this.#trial !== undefined) {
      this.#failTrial();
      this.#addGroup(turn);
      return { refused: this.#refused, groups: this.#groups, declined: 1 };
    }
    const known = this.#knownSums();
    const isRetry = suspects.every(({ sum, isNew }) => !isNew || known.has(sum));
    const declined = this.#declined + (isRetry ? 0 : 1);
    if (declined >= DECLINED_MAX)
      this.#addGroup(sumsOf(suspects.filter(({ sum, isNew }) => !isNew && !known.has(sum))));
    return { refused: [...new Set(this.#refused.concat(turn))], groups: this.#groups, declined };
  }

  #knownSums(): Set<number> {
    return new Set(sumsIn({ refused: this.#refused, groups: this.#groups }));
  }

  #addGroup(sums: readonly number[]): void {
    if (sums.length === 0) return;
    this.#groups.push({ sums, dueAt: sums.length === 1 ? this.#now + TRIAL_DELAY_MS : 0 });
  }

  #beginTrial(): void {
    if (++this.#counts.trials > TRIALS_MAX) return;
    this.#trial = this.#groups.find(({ dueAt }) => dueAt <= this.#now);
    this.#groups = this.#groups.filter((group) => group !== this.#trial);
  }

  #failTrial(): void {
    const sums = this.#trial?.sums ?? [];
    this.#trial = undefined;
    if (sums.length === 1) this.#refused = this.#refused.concat(sums);
    else this.#groups.push(...split(sums, 2).map((half) => ({ sums: half, dueAt: 0 })));
  }
}

export function isFile({ kind }: Content): boolean {
  return !['text', 'reasoning', 'brokenCall'].includes(kind);
}

function isMeant({ subject }: ContentRefusal, content: Content): boolean {
  if (subject === 'any') return content.kind !== 'reasoning';
  return subject === 'file' ? isFile(content) : subject === content.kind;
}

/**
 * The file whose address appears in the refusal's text. The longest match wins, because one address
 * may be a prefix of another.
 */
function namedAmong(sent: readonly Suspect[], { words }: ContentRefusal): Suspect | undefined {
  const named = sent.filter((one) => isFile(one) && words.includes(one.value));
  return named.toSorted((a, b) => b.value.length - a.value.length)[0];
}

/**
 * The sets of checksums to try omitting, in order: the messages that failed before or that the
 * refusal points to, then each of a few groups of the history, then the whole history.
 */
function guessesAmong(old: readonly Suspect[], refusal: ContentRefusal): number[][] {
  const all = sumsOf(old);
  const named = sumsOf(old.filter(({ index, hasFailed }) => hasFailed || index === refusal.index));
  const smaller = [named, ...split(all, GUESSED_GROUPS)];
  return [...smaller.filter(({ length }) => length > 0 && length < all.length), all];
}

function split(sums: readonly number[], count: number): number[][] {
  const startOf = (group: number) => Math.floor((group * sums.length) / count);
  return Array.from({ length: count }, (_, i) => sums.slice(startOf(i), startOf(i + 1)));
}

function sumsOf(suspects: readonly Suspect[]): number[] {
  return [...new Set(suspects.map(({ sum }) => sum))];
}
