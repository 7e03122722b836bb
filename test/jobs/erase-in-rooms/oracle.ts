/**
 * Oracle for erasures in a room, written from docs/retention.md and docs/rooms.md. It imports
 * nothing, and parses no message: a story states the kind of each message that it writes.
 * The oracle fixes whose a message is at the time of writing.
 */

/** The backend, when it names no person. */
export const NOBODY = '';

/**
 * `step`: a tool's call or result. `result with text`: a step whose author joins the askers.
 * `answer`: a finished one. `post`: a message of an unknown role.
 */
export type Kind = 'question' | 'step' | 'result with text' | 'answer' | 'post' | 'prompt';

/** The effect of a person's erasure on some words. */
export type Verdict = 'gone' | 'gone or named' | 'either' | 'kept';

/** The people whose erasure need not keep some words. */
export interface Claims {
  readonly owners: readonly string[];
  /** Their erasure takes the words, or names the room. */
  readonly doubtful: readonly string[];
}

export interface Word {
  readonly marker: string;
  /** The editor or voter who wrote it into the message. */
  readonly by: string;
  readonly isVote?: true;
}

export interface Entry {
  readonly seq: number;
  readonly kind: Kind;
  readonly author: string;
  /** Its first content, and those of edits and votes. */
  readonly words: Word[];
  /** The askers at its place, which further steps and answers inherit. */
  askers: Claims;
  claims: Claims;
  /** The message itself, its original and its copies. An erasure of one may take the others. */
  readonly copies: Entry[];
  /** `withdrawn`: a question that was removed or rewound while no answer had followed it. */
  place: 'current' | 'removed' | 'withdrawn';
  /** It is a copy, or the answer of a draft. */
  hasMoved: boolean;
  /** An erasure has taken it, or was allowed to. */
  isErased: boolean;
}

export interface Draft {
  readonly id: string;
  readonly author: string;
  readonly chunk: string;
  /** The last seq at its opening. */
  readonly afterSeq: number;
  claims: Claims;
  /** An edit, removal or rewind may have stopped it. */
  mayBeStopped: boolean;
  isOpen: boolean;
}

export interface NewEntry {
  readonly seq: number;
  readonly kind: Kind;
  readonly author: string;
  readonly marker: string;
}

const NO_CLAIMS: Claims = { owners: [], doubtful: [] };

function everyoneIn({ owners, doubtful }: Claims): string[] {
  return [...owners, ...doubtful];
}

function withDoubt(claims: Claims, people: readonly string[]): Claims {
  return { owners: claims.owners, doubtful: [...claims.doubtful, ...people] };
}

function withOwner(claims: Claims, person: string): Claims {
  return { owners: [...claims.owners, person], doubtful: claims.doubtful };
}

function joined(a: Claims, b: Claims): Claims {
  return { owners: [...a.owners, ...b.owners], doubtful: [...a.doubtful, ...b.doubtful] };
}

function allInDoubt(claims: Claims): Claims {
  return withDoubt(NO_CLAIMS, everyoneIn(claims));
}

function claimsOf(kind: Kind, author: string, askers: Claims): Claims {
  if (author !== NOBODY) return withOwner(NO_CLAIMS, author);
  if (kind === 'question' || kind === 'prompt') return NO_CLAIMS;
  return kind === 'post' ? allInDoubt(askers) : askers;
}

function verdictOf({ owners, doubtful }: Claims, person: string): Verdict {
  if (owners.includes(person)) return 'gone';
  return doubtful.includes(person) ? 'gone or named' : 'kept';
}

export class Room {
  readonly log: Entry[] = [];
  readonly drafts: Draft[] = [];
  /** The gateway may have put a speaker into the metadata. */
  hasCalls = false;
  readonly #erasedPeople: string[] = [];

  get current(): Entry[] {
    return this.log.filter(({ place }) => place === 'current');
  }

  get lastSeq(): number {
    return this.log.at(-1)?.seq ?? 0;
  }

  /** The claims on a nameless answer that is written now. */
  askers(): Claims {
    let askers = NO_CLAIMS;
    let waiting: 'nothing' | 'a question' | 'further steps' = 'nothing';
    let withdrawn: string[] = [];
    for (const entry of this.log) {
      if (entry.place === 'withdrawn') withdrawn.push(entry.author);
      if (entry.kind === 'answer') withdrawn = [];
      if (entry.place !== 'current' || entry.kind === 'post' || entry.kind === 'prompt') continue;
      if (entry.kind === 'question') {
        if (waiting === 'nothing') askers = NO_CLAIMS;
        // These people have had a finished answer, but their tools still run.
        if (waiting === 'further steps') askers = allInDoubt(askers);
        askers = withOwner(askers, entry.author);
        waiting = 'a question';
        continue;
      }
      askers = entry.askers;
      withdrawn = [];
      if (entry.kind === 'result with text') askers = withOwner(askers, entry.author);
      if (entry.kind === 'answer') waiting = 'nothing';
      else if (waiting === 'nothing') waiting = 'further steps';
    }
    if (withdrawn.length === 0) return askers;
    return withDoubt(waiting === 'nothing' ? allInDoubt(askers) : askers, withdrawn);
  }

  /** After an answer with an author, a nameless one may be an announcement. */
  #kindForClaims(kind: Kind): Kind {
    const before = this.current.findLast(
      (entry) =>
        !['post', 'prompt'].includes(entry.kind) &&
        (entry.kind !== 'answer' || entry.author !== NOBODY),
    );
    return kind === 'answer' && before?.kind === 'answer' ? 'post' : kind;
  }

  append({ seq, kind, author, marker }: NewEntry, askers = this.askers()): Entry {
    const entry: Entry = {
      seq,
      kind,
      author,
      words: [{ marker, by: NOBODY }],
      askers,
      claims: claimsOf(this.#kindForClaims(kind), author, askers),
      copies: [],
      place: 'current',
      hasMoved: false,
      isErased: false,
    };
    entry.copies.push(entry);
    this.log.push(entry);
    return entry;
  }

  /** A copy has the author and the askers of its original. The sender of the copy does not count. */
  appendCopy(original: Entry, seq: number, marker: string): Entry {
    const { kind, author, copies } = original;
    const words = original.words.filter((word) => word.marker === marker);
    // Only a nameless message takes its askers along. Those who wait at its new place still do.
    const present = this.askers();
    const waiting = this.#isWaiting() ? present : NO_CLAIMS;
    const askers = author === NOBODY ? joined(original.claims, waiting) : present;
    const copy: Entry = {
      ...original,
      seq,
      askers,
      words,
      place: 'current',
      hasMoved: true,
      isErased: false,
    };
    // A post has no askers of its own: it is in doubt for those at its place.
    if (kind === 'post') copy.claims = claimsOf(kind, author, this.askers());
    copies.push(copy);
    this.log.push(copy);
    return copy;
  }

  /** An edit or a vote. The message keeps its author. */
  change(entry: Entry, word: Word): void {
    entry.words.push(word);
    this.#disturbDrafts();
  }

  remove(entry: Entry): void {
    this.#disturbDrafts();
    this.#hide(entry);
  }

  /** Erases a single message that is already removed. */
  erase(entry: Entry): void {
    for (const copy of entry.copies) copy.isErased = true;
  }

  rewind(toSeq: number, erases: boolean): void {
    this.#disturbDrafts();
    for (const entry of this.log.filter(({ seq }) => seq > toSeq)) {
      this.#hide(entry);
      if (erases) this.erase(entry);
    }
  }

  openDraft(id: string, author: string, chunk: string): Draft {
    const claims = claimsOf(this.#kindForClaims('answer'), author, this.askers());
    const afterSeq = this.lastSeq;
    const draft = { id, author, chunk, afterSeq, claims, mayBeStopped: false, isOpen: true };
    this.drafts.push(draft);
    return draft;
  }

  finishDraft(draft: Draft, seq: number, marker: string): Entry {
    const { author, afterSeq } = draft;
    const isLate = this.log.some((entry) => entry.seq > afterSeq && entry.kind === 'answer');
    const entry = this.append({ seq, kind: 'answer', author, marker });
    draft.isOpen = false;
    entry.hasMoved = true;
    if (author !== NOBODY) return entry;
    const claims = isLate ? allInDoubt(entry.claims) : entry.claims;
    entry.claims = withDoubt(claims, everyoneIn(draft.claims));
    entry.askers = withDoubt(entry.askers, everyoneIn(draft.claims));
    return entry;
  }

  verdictOn(entry: Entry, person: string, word?: Word): Verdict {
    const verdict = verdictOf(entry.claims, person);
    if (verdict === 'gone' || word?.by === person) return 'gone';
    if (verdict === 'gone or named') return verdict;
    const isClaimed = entry.copies.some(({ claims }) => everyoneIn(claims).includes(person));
    const mayGo = word !== undefined && this.#mayGoWithContributions(entry, word, person);
    return isClaimed || mayGo || entry.isErased ? 'either' : 'kept';
  }

  /** A former vote on her edit may go with that edit. */
  #mayGoWithContributions({ words }: Entry, word: Word, person: string): boolean {
    const erased = words.filter(({ by }) => by === person || this.#erasedPeople.includes(by));
    if (erased.includes(word)) return true;
    const isFormerVote = word.isVote === true && word !== words.at(-1);
    return isFormerVote && erased.some(({ isVote }) => isVote !== true);
  }

  /** Her erasure removes a message whose newest edit is hers. */
  endsWithEditOf({ words }: Entry, person: string): boolean {
    const edits = words.filter(({ by, isVote }) => !isVote && !this.#erasedPeople.includes(by));
    return edits.at(-1)?.by === person;
  }

  /** `kept`: the draft goes on. */
  verdictOnDraft(draft: Draft, person: string): Verdict {
    const verdict = verdictOf(draft.claims, person);
    if (verdict !== 'kept') return verdict;
    if (!draft.isOpen || draft.mayBeStopped) return 'either';
    if (draft.author !== NOBODY) return 'kept';
    // She may have asked since it was opened.
    const since = this.log.filter(({ seq }) => seq > draft.afterSeq);
    const isInvolved = since.some(({ author }) => author === person);
    return isInvolved || everyoneIn(this.askers()).includes(person) ? 'either' : 'kept';
  }

  /** Something is in doubt, or she has left a trace that docs/retention.md lists. */
  mayBeNamed(person: string): boolean {
    const isInDoubt = [...this.log, ...this.drafts].some(
      ({ claims }) => verdictOf(claims, person) === 'gone or named',
    );
    // A moved answer does not say for whom it is in doubt.
    const hasMovedDoubt = this.log.some(
      ({ hasMoved, kind, claims }) => hasMoved && kind !== 'post' && claims.doubtful.length > 0,
    );
    if (isInDoubt || hasMovedDoubt) return true;
    // Nameless writes and the metadata may be those of the first asker.
    const hasNameless =
      this.hasCalls || this.log.some(({ author, kind }) => author === NOBODY && kind !== 'prompt');
    return hasNameless && this.#firstAskers().includes(person);
  }

  /** Call it after the checks. `lost`: the messages that the erasure has taken, where it had a choice too. */
  recordErasure(person: string, lost: readonly Entry[]): void {
    this.#erasedPeople.push(person);
    for (const entry of lost) {
      this.#hide(entry);
      entry.isErased = true;
    }
  }

  /** The first asker ever, and the first of those whose questions are left. */
  #firstAskers(): (string | undefined)[] {
    const questions = this.log.filter(
      ({ kind, author }) =>
        kind === 'question' && author !== NOBODY && !this.#erasedPeople.includes(author),
    );
    return [
      questions[0]?.author,
      questions.find(({ isErased }) => !isErased)?.author,
      questions.find(({ place }) => place === 'current')?.author,
    ];
  }

  #isWaiting(): boolean {
    const last = this.current.findLast(({ kind }) => kind !== 'post' && kind !== 'prompt');
    return last !== undefined && last.kind !== 'answer';
  }

  #hide(entry: Entry): void {
    if (entry.place !== 'current') return;
    const isAnswered = this.log.some(({ seq, kind }) => seq > entry.seq && kind === 'answer');
    entry.place = entry.kind === 'question' && !isAnswered ? 'withdrawn' : 'removed';
  }

  #disturbDrafts(): void {
    for (const draft of this.drafts) draft.mayBeStopped = true;
  }
}
