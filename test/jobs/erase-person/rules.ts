/** Oracle for the erasure of a person: whose each word is, and which must go or stay. It imports nothing of the product. */

export interface Word {
  /** Unique, but a fork has the markers of its source. */
  readonly marker: string;
  /** Its writer, or for an answer the person who asked. '': nobody. */
  person: string;
  /** It may be gone even if it is another's: a compaction, a draft's chunk, or one that a fork left out. */
  readonly isOptional: boolean;
}

export interface Turn {
  /** Markers. */
  question: string;
  answer: string;
  /** The marker in the question's file. */
  file?: string;
}

export class Conversation {
  readonly id: string;
  /** The `user_id` that the program has set last, even if the metadata has lost it since. */
  named = '';
  readonly writers = new Set<string>();
  readonly words: Word[] = [];
  /** The current messages. */
  turns: Turn[] = [];
  isDeleted = false;
  /** The gateway may have put a speaker into the metadata. */
  hasCalls = false;
  hasDrafts = false;

  constructor(id: string) {
    this.id = id;
  }

  add(marker: string, person: string, { isOptional = false } = {}): void {
    this.words.push({ marker, person, isOptional });
    if (person !== '') this.writers.add(person);
  }

  personOf(marker: string): string {
    return this.words.find((word) => word.marker === marker)?.person ?? '';
  }

  /** A change of `user_id` merges two accounts. */
  name(user: string): void {
    for (const word of this.words) {
      if (this.named !== '' && word.person === this.named) word.person = user;
    }
    this.named = user;
  }

  /** A fork has only the current messages of its first `turnCount` turns. */
  fork(id: string, turnCount: number, user = this.named): Conversation {
    const fork = new Conversation(id);
    fork.named = user;
    fork.hasCalls = this.hasCalls;
    fork.turns = structuredClone(this.turns.slice(0, turnCount));
    const copied = fork.turns.flatMap((turn) => Object.values(turn));
    for (const { marker, person } of this.words)
      fork.add(marker, person, { isOptional: !copied.includes(marker) });
    return fork;
  }

  goesWhole(person: string): boolean {
    if (this.named !== '') return this.named === person;
    return this.writers.size === 1 && this.writers.has(person);
  }

  /** The markers that an erasure of the person takes from this conversation. */
  erased(person: string): string[] {
    const isWhole = this.goesWhole(person);
    return this.words.flatMap((word) => (isWhole || word.person === person ? word.marker : []));
  }

  /** The markers that it must leave. */
  kept(person: string): string[] {
    const erased = this.erased(person);
    return this.words.flatMap(({ marker, isOptional }) =>
      isOptional || erased.includes(marker) ? [] : marker,
    );
  }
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
