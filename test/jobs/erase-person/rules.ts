/**
 * Oracle for the erasure of a person: whose each word is, which must go or stay, which conversations
 * the erasure names, and who pays. It imports nothing of the product.
 */

/** The backend, when it names no person. */
export const NOBODY = '';

export interface Word {
  /** Unique, but a fork has the markers of its source. */
  readonly marker: string;
  /** The author of its message, or for an answer the person who asked. A title is nobody's. */
  person: string;
  /** The person whom its write named, such as an editor or a voter. */
  by: string;
  /** For an announcement, the person whose question it follows. */
  follows: string;
  /** It may be gone even if it is another's: a compaction, a draft's chunk, a former title, or one that a fork left out. */
  isOptional: boolean;
  /** The first marker of its message. */
  readonly message: string;
  readonly isVote: boolean;
  readonly isTitle: boolean;
  readonly isCopy: boolean;
}

/** Markers, in the order of their messages. */
export interface Turn {
  question: string;
  /** The marker in the question's file. */
  file?: string;
  announcement?: string;
  answer: string;
}

interface Fork {
  readonly id: string;
  readonly creator: string;
  readonly turnCount: number;
  readonly copiesMetadata: boolean;
}

export class Conversation {
  readonly id: string;
  readonly creator: string;
  /** The `user_id` that the program has set last, even if the metadata has lost it since. */
  named = NOBODY;
  readonly words: Word[] = [];
  /** The marker of a message before the first question. */
  greeting: string | undefined;
  /** The current messages. */
  turns: Turn[] = [];
  /** One for each model call. */
  readonly callers: string[] = [];
  isDeleted = false;
  /** The gateway may have put a speaker into the metadata. */
  hasCalls = false;
  hasDrafts = false;
  /** One for each question, without those that a fork has copied. */
  readonly #askers: string[] = [];
  #copiedAskers: string[] = [];
  /** Former values of `named`. */
  #merged: string[] = [];

  constructor(id: string, creator: string) {
    this.id = id;
    this.creator = creator;
  }

  add(marker: string, person: string, options: Partial<Word> = {}): void {
    const flags = {
      message: marker,
      isOptional: false,
      isVote: false,
      isTitle: false,
      isCopy: false,
    };
    this.words.push({ marker, person, by: person, follows: NOBODY, ...flags, ...options });
  }

  ask(marker: string, person: string): void {
    this.add(marker, person);
    this.#askers.push(person);
  }

  dropTitle(): void {
    for (const word of this.words) if (word.isTitle) word.isOptional = true;
  }

  setTitle(marker: string, by: string): void {
    this.dropTitle();
    this.add(marker, NOBODY, { by, isTitle: true });
  }

  personOf(marker: string): string {
    return this.#wordOf(marker)?.person ?? NOBODY;
  }

  /** A change of `user_id` merges two accounts. */
  name(user: string): void {
    const former = this.named;
    this.named = user;
    if (former === NOBODY || former === user) return;
    this.#merged.push(former);
    for (const word of this.words) {
      for (const field of ['person', 'by', 'follows'] as const)
        if (word[field] === former) word[field] = user;
    }
  }

  /** A fork has only the current messages of its first `turnCount` turns. */
  fork({ id, creator, turnCount, copiesMetadata }: Fork): Conversation {
    const fork = new Conversation(id, creator);
    fork.named = this.named;
    fork.hasCalls = this.hasCalls;
    fork.greeting = this.greeting;
    fork.turns = structuredClone(this.turns.slice(0, turnCount));
    fork.#copiedAskers = fork.turns.map(({ question }) => this.personOf(question));
    fork.#merged = [...this.#merged];
    const copied = [fork.greeting, ...fork.turns.flatMap((turn) => Object.values(turn))];
    for (const word of this.words) {
      if (!word.isTitle)
        fork.words.push({ ...word, isCopy: true, isOptional: !copied.includes(word.marker) });
      else if (copiesMetadata && !word.isOptional) fork.words.push({ ...word, isCopy: true });
    }
    return fork;
  }

  /** The person whose erasure takes it whole. */
  get owner(): string {
    if (this.named !== NOBODY) return this.named;
    const writers = this.words.flatMap(({ by, isCopy }) => (isCopy ? [] : by));
    const authors = this.words.flatMap(({ person, isOptional, isTitle }) =>
      isOptional || isTitle ? [] : person,
    );
    const candidate = this.creator === NOBODY ? onlyOne(authors) : this.creator;
    const hasOthers = [...writers, ...this.callers].some(
      (person) => person !== NOBODY && person !== candidate,
    );
    return hasOthers ? NOBODY : candidate;
  }

  /** The users under whom the bill may have its calls. */
  get payers(): string[] {
    if (this.owner !== NOBODY) return [this.owner];
    // A nameless call without a question of its own serves somebody's question.
    const callers = this.callers.filter((person) => person !== NOBODY);
    return [NOBODY, onlyOne([...this.#askers, ...callers])];
  }

  /** The markers that an erasure of the person takes from this conversation. */
  erased(person: string): string[] {
    const isWhole = this.owner === person;
    const isHers = (word: Word) => isWhole || word.person === person || word.by === person;
    return this.words.filter(isHers).map(({ marker }) => marker);
  }

  /** The markers that it must leave. */
  kept(person: string): string[] {
    const erased = this.erased(person);
    const mayGo = this.#mayGoWithContributions(person);
    return this.words.flatMap(({ marker, isOptional, message }) =>
      isOptional || erased.includes(marker) || mayGo(marker, message) ? [] : marker,
    );
  }

  /**
   * A removed message may go with her edit or vote, and so may a fork's copy of her edit. Votes on
   * her edit may go with it.
   */
  #mayGoWithContributions(person: string): (marker: string, message: string) => boolean {
    const shown = this.turns.flatMap(({ question, answer }) => [question, answer]);
    const current = new Set(shown.map((marker) => this.#wordOf(marker)?.message));
    const hers = this.words.filter(({ by, isTitle }) => by === person && !isTitle);
    return (marker, message) =>
      hers.some((word) => {
        if (word.message !== message) return false;
        if (!current.has(message)) return true;
        return !word.isVote && (word.isCopy || this.#wordOf(marker)?.isVote === true);
      });
  }

  #wordOf(marker: string): Word | undefined {
    return this.words.find((word) => word.marker === marker);
  }

  /** Adds an edit of, or a vote on, the message that shows the marker `target`. */
  change(target: string, marker: string, options: Pick<Word, 'by'> & Partial<Word>): void {
    const message = this.#wordOf(target)?.message ?? target;
    this.add(marker, this.personOf(target), { message, ...options });
  }

  /** Her erasure leaves words here that are hers, or may be. */
  mustBeNamed(person: string): boolean {
    if (this.owner === person) return false;
    const left = this.words.filter((word) => word.person !== person && !word.isOptional);
    if (left.some(({ follows }) => follows === person)) return true;
    if (this.#merged.includes(person)) return false;
    const askedFirst = this.#copiedAskers.length === 0 && this.#askers[0] === person;
    const isAnonymous = (word: Word) => word.person === NOBODY && word.by === NOBODY;
    return (this.creator === person || askedFirst) && left.some(isAnonymous);
  }

  /** Also where the store cannot tell: copies, former titles, nameless answers and merged accounts. */
  mayBeNamed(person: string): boolean {
    if (this.owner === person) return false;
    if (this.#merged.includes(person)) return true;
    const left = this.words.filter((word) => word.person !== person);
    if (left.some(({ follows }) => follows === person)) return true;
    const firstAsker = [...this.#copiedAskers, ...this.#askers].find((each) => each !== NOBODY);
    if (this.creator !== person && firstAsker !== person) return false;
    const hasUserId = this.named !== NOBODY || this.hasCalls;
    return hasUserId || left.some((word) => word.person === NOBODY || word.by === NOBODY);
  }
}

/** The person who is every item of the list, or else nobody. */
function onlyOne(people: readonly string[]): string {
  const [first = NOBODY] = people;
  return people.every((person) => person === first) ? first : NOBODY;
}

/** The markers that no conversation may have after an erasure of the person. */
export function erasedEverywhere(conversations: readonly Conversation[], person: string): string[] {
  const left = conversations.flatMap((conversation) => {
    const erased = conversation.erased(person);
    return conversation.words.flatMap(({ marker }) => (erased.includes(marker) ? [] : marker));
  });
  const erased = new Set(conversations.flatMap((conversation) => conversation.erased(person)));
  return [...erased].filter((marker) => !left.includes(marker));
}
