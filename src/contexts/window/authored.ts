/**
 * Finds a person's messages in a context that others share, removed ones too: those that she has
 * written, and the nameless ones of which she is an asker. src/messages/turns.ts has the rules.
 */
import { withRange, type SeqRanges } from '../../base/seq-ranges.ts';
import { Turns, type Entry, type KnownTurn, type Log, type Turn } from '../../messages/turns.ts';
import type { MessageRow } from '../records/message.ts';
import { StoredLog, type LogSource } from '../records/turns/stored-log.ts';

/** Messages of one read. */
const PAGE = 256;
/** The two names in the turn of a cursor, which so stays small in a room of any size. */
const SOUGHT = 'sought';
const OTHER = 'other';

export interface AuthoredCursor {
  readonly seq: number;
  readonly known?: KnownTurn | undefined;
  /** She is among those who asked last. A node of 0.4.0 reads the next page by these two. */
  readonly hasAsked?: boolean;
  /** An answer has followed their questions. */
  readonly isAnswered?: boolean;
}

export interface AuthoredQuery {
  readonly person: string;
  /** Null: from the first message on. */
  readonly from: AuthoredCursor | null;
}

/** The rows of a read include those that only the archive has. */
interface Source extends LogSource {
  readonly lastSeq: number;
}

export interface AuthoredPage {
  /** Her messages, and those of `unsure`. Nodes of 0.3.0 erase both. */
  readonly seqs: SeqRanges;
  /** These stay, and may have her words: others' messages with her edit, and those in doubt. */
  readonly unsure: SeqRanges;
  /** Her erased questions, which still have her id. */
  readonly erased: SeqRanges;
  /** Some messages that are not hers name nobody, and are no answers to a named person. */
  readonly hasNameless: boolean;
  /** Some messages that are not hers name nobody, and are no system prompts. */
  readonly hasPosts: boolean;
  readonly next: AuthoredCursor | null;
}

type Match = (person: string) => boolean;
type Verdict = 'hers' | 'unsure' | 'not hers';

export function authoredPage(source: Source, { person, from }: AuthoredQuery): AuthoredPage {
  return new Scan(source, from, (author) => author === person).page();
}

/** The same for all other people together. */
export function othersPage(source: Source, { person, from }: AuthoredQuery): AuthoredPage {
  return new Scan(source, from, (author) => author !== '' && author !== person).page();
}

class Scan {
  readonly #source: Source;
  readonly #matches: Match;
  readonly #stored: StoredLog;
  /** Of the stored log with SOUGHT or OTHER for each name. */
  readonly #turns: Turns;
  #cursor: AuthoredCursor;
  readonly #found = {
    seqs: [] as SeqRanges,
    unsure: [] as SeqRanges,
    erased: [] as SeqRanges,
    hasNameless: false,
    hasPosts: false,
  };

  constructor(source: Source, from: AuthoredCursor | null, matches: Match) {
    const stored = new StoredLog(source);
    this.#source = source;
    this.#matches = matches;
    this.#stored = stored;
    this.#cursor = from ?? { seq: 1 };
    const log: Log = {
      at: (seq) => {
        const entry = stored.at(seq);
        return entry && this.#labelled(entry);
      },
      isCurrentAt: (seq, version) => stored.isCurrentAt(seq, version),
      currentBefore: (seq, version) => stored.currentBefore(seq, version),
    };
    this.#turns = new Turns(log, from?.known);
  }

  page(): AuthoredPage {
    const { lastSeq } = this.#source;
    const first = this.#cursor.seq;
    const end = Math.min(first + PAGE, lastSeq + 1);
    for (let seq = first; seq < end; seq++) this.#visit(seq);
    const next = { ...this.#cursor, seq: end, known: this.#turns.known };
    return { ...this.#found, next: end > lastSeq ? null : next };
  }

  #labelled(entry: Entry): Entry {
    const label = (name: string): string => (this.#matches(name) ? SOUGHT : name && OTHER);
    const { author, carried } = entry;
    const labelled = carried && { ...carried, askers: [...new Set(carried.askers.map(label))] };
    return { ...entry, author: label(author), carried: labelled };
  }

  #visit(seq: number): void {
    const found = this.#found;
    const row = this.#stored.rowAt(seq);
    if (row === null) return this.#add(seq, 'unsure');
    if (row.isErased === true) {
      if (this.#namesHer(seq, row)) found.erased = withRange(found.erased, seq, seq + 1);
      return;
    }
    const stored = this.#stored.entryOf(seq, row);
    if (stored === null) return;
    const entry = this.#labelled(stored);
    const turn = needsAskers(entry) ? this.#turns.of(entry) : null;
    const verdict = this.#verdictOf(entry, turn);
    const hasHerEdit = verdict === 'not hers' && this.#namesHer(seq, row);
    this.#add(seq, hasHerEdit ? 'unsure' : verdict);
    this.#advance(entry);

    if (verdict === 'hers' || entry.author !== '') return;
    found.hasPosts ||= entry.kind !== 'prompt';
    const answersOthers = entry.kind !== 'post' && turn?.askers.join() === OTHER;
    found.hasNameless ||= !answersOthers;
  }

  #advance({ seq, kind, author }: Entry): void {
    const before = this.#cursor;
    const isWaiting = before.hasAsked === true && before.isAnswered !== true;
    const hasAsked = kind === 'question' ? author === SOUGHT || isWaiting : before.hasAsked;
    const isAnswered = kind === 'prompt' ? before.isAnswered : kind === 'answer';
    this.#cursor = { seq, hasAsked: hasAsked === true, isAnswered: isAnswered === true };
  }

  #namesHer(seq: number, row: MessageRow): boolean {
    return this.#stored.namesOf(seq, row).some(this.#matches);
  }

  #verdictOf({ kind, author, carried }: Entry, turn: Turn | null): Verdict {
    if (turn === null) return author === SOUGHT ? 'hers' : 'not hers';
    const mayBeBackends = kind === 'post' && carried === undefined;
    if (this.#isAsker(turn)) return mayBeBackends ? 'unsure' : 'hers';
    return turn.hasUnknown || turn.doubtful.includes(SOUGHT) ? 'unsure' : 'not hers';
  }

  /** An unknown question is hers if nobody else has ever asked in the context. */
  #isAsker({ askers, hasUnknown }: Turn): boolean {
    const { asker: onlyAsker = '' } = this.#source.ownership;
    return askers.includes(SOUGHT) || (hasUnknown && this.#matches(onlyAsker));
  }

  #add(seq: number, verdict: Verdict): void {
    const found = this.#found;
    if (verdict !== 'not hers') found.seqs = withRange(found.seqs, seq, seq + 1);
    if (verdict === 'unsure') found.unsure = withRange(found.unsure, seq, seq + 1);
  }
}

/** Whatever a draft has stored is its answer, so any message that carries askers is theirs. */
function needsAskers({ kind, author, carried }: Entry): boolean {
  if (author !== '') return false;
  return carried !== undefined || (kind !== 'question' && kind !== 'prompt');
}
