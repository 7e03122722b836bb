/**
 * Finds the earlier contents of a conversation that its model refuses. An attempt that succeeds is
 * paid and final, so a call only guesses, and later calls restore the contents that were not the cause:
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

/** Groups to guess among. They are few, because each guess sends the question again, which may be what the server refuses. */
const GUESSED_GROUPS = 4;
const TRIALS_MAX = 2;
/** Links expire together, and a server names one at a time. Beyond this count, all files are omitted. */
const NAMED_MAX = 10;
const REPEATS_MAX = 16;
/** Delay before a single content is retried once, since its host may have been down. */
const TRIAL_DELAY_MS = 600_000;
/** Consecutive declined questions after which the history is omitted too. */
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

/** The checksums of omitted contents: `refused` for good, `groups` until their trial. A receipt stores it. */
export interface SearchState {
  readonly refused: readonly number[];
  readonly groups: readonly Group[];
  /** The questions that were declined since the last answer. */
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
  /** The group that this attempt sends again. */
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

  /** The state after an answer. It keeps only `leftOut`: other sums were accepted or have left the window. */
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

  /** The state after a decline. The attempt was paid, so only the next call omits the sums of `turn`. */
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

/** The file that the refusal names. The longest address wins, because one may begin with another. */
function namedAmong(sent: readonly Suspect[], { words }: ContentRefusal): Suspect | undefined {
  const named = sent.filter((one) => isFile(one) && words.includes(one.value));
  return named.toSorted((a, b) => b.value.length - a.value.length)[0];
}

/** The guesses in order: the failed or named message, each of a few groups, then everything. */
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
