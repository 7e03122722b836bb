/**
 * Finds a person's messages in a context that others share, removed ones too: those that she has
 * written, and the nameless ones of which she is an asker. src/messages/turns.ts has the rules.
 */
import { withRange, type SeqRanges } from '../../base/seq-ranges.ts';
import { turnAt, type Entry, type KnownTurn, type Log, type Turn } from '../../messages/turns.ts';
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
  /** Of the messages that are not hers, some name nobody. */
  readonly hasNameless: boolean;
  /** Some of those are no system prompts. */
  readonly hasPosts: boolean;
  readonly next: AuthoredCursor | null;
}

type Match = (person: string) => boolean;
type Verdict = 'hers' | 'unsure' | 'not hers';

export function authoredPage(source: Source, { person, from }: AuthoredQuery): AuthoredPage {
  return new Scan(source, (author) => author === person).page(from);
}

/** The same for all other people together. */
export function othersPage(source: Source, { person, from }: AuthoredQuery): AuthoredPage {
  return new Scan(source, (author) => author !== '' && author !== person).page(from);
}

class Scan {
  readonly #source: Source;
  readonly #matches: Match;
  readonly #stored: StoredLog;
  /** The stored log with SOUGHT or OTHER for each name. */
  readonly #log: Log;
  #known: KnownTurn | undefined;
  readonly #found = {
    seqs: [] as SeqRanges,
    unsure: [] as SeqRanges,
    erased: [] as SeqRanges,
    hasNameless: false,
    hasPosts: false,
  };

  constructor(source: Source, matches: Match) {
    const stored = new StoredLog(source);
    this.#source = source;
    this.#matches = matches;
    this.#stored = stored;
    this.#log = {
      at: (seq) => this.#labelled(stored.at(seq)),
      isCurrentAt: (seq, version) => stored.isCurrentAt(seq, version),
      currentBefore: (seq, version) => stored.currentBefore(seq, version),
    };
  }

  page(from: AuthoredCursor | null): AuthoredPage {
    const { lastSeq } = this.#source;
    const first = from?.seq ?? 1;
    const end = Math.min(first + PAGE, lastSeq + 1);
    this.#known = from?.known;
    for (let seq = first; seq < end; seq++) this.#visit(seq);
    return { ...this.#found, next: end > lastSeq ? null : { seq: end, known: this.#known } };
  }

  #labelled(entry: Entry | null): Entry | null {
    if (entry === null || entry.author === '') return entry;
    return { ...entry, author: this.#matches(entry.author) ? SOUGHT : OTHER };
  }

  #visit(seq: number): void {
    const found = this.#found;
    const row = this.#stored.rowAt(seq);
    if (row === null) return this.#add(seq, 'unsure');
    if (row.isErased === true) {
      if (this.#namesHer(seq, row)) found.erased = withRange(found.erased, seq, seq + 1);
      return;
    }
    const entry = this.#stored.entryOf(seq, row);
    if (entry === null) return;
    const verdict = this.#verdictOf(entry);
    const hasHerEdit = verdict === 'not hers' && this.#namesHer(seq, row);
    this.#add(seq, hasHerEdit ? 'unsure' : verdict);
    if (verdict === 'hers' || entry.author !== '') return;
    found.hasNameless = true;
    found.hasPosts ||= entry.kind !== 'prompt';
  }

  #namesHer(seq: number, row: MessageRow): boolean {
    return this.#stored.namesOf(seq, row).some(this.#matches);
  }

  #verdictOf(entry: Entry): Verdict {
    const { seq, kind, author } = entry;
    if (author !== '') return this.#matches(author) ? 'hers' : 'not hers';
    if (kind === 'question' || kind === 'prompt') return 'not hers';
    const turn = turnAt(this.#log, entry, this.#known);
    this.#known = { seq, turn };
    if (this.#isAsker(turn)) return kind === 'post' ? 'unsure' : 'hers';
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
