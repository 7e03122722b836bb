/** The clients of the simulation: they write, edit and erase, and know what the store must have. */
import { groupOf } from '../../../src/base/context-id.ts';
import {
  decodeMessageRow,
  erasedRow,
  isCold,
  isTrimmed,
  removalOf,
  type Command,
  type StoredRow,
} from '../../../src/contexts/index.ts';
import { append, message, policy, text } from '../../support/contexts-fixture.ts';
import type { Tables } from './postgres.ts';
import type { Volumes } from './raft.ts';
import type { Scheduler } from './scheduler.ts';

export const GROUPS = [0, 1, 2];
const OPEN_MAX = 6;

export class Clients {
  /** The rows of an image, by `context image`. */
  readonly imageRows = new Map<string, readonly Omit<StoredRow, 'context'>[]>();
  /** The words of each context's messages, by seq - 1. Null: erased. */
  readonly #logs = new Map<string, (string | null)[]>();
  readonly #erasedWords: string[] = [];
  readonly #scheduler: Scheduler;
  readonly #volumes: Volumes;
  #numbers = 0;

  constructor(scheduler: Scheduler, volumes: Volumes) {
    this.#scheduler = scheduler;
    this.#volumes = volumes;
  }

  /** Early contexts get few writes, so that they become cold. */
  act(tables: Tables): void {
    const scheduler = this.#scheduler;
    if (this.#logs.size < OPEN_MAX) return this.#create();
    const ids = [...this.#logs.keys()];
    const context = scheduler.pick(scheduler.chance(0.85) ? ids.slice(-2) : ids);
    const kind = scheduler.random();
    if (kind < 0.04) return this.#purge(context);
    if (!this.#thaw(context, tables)) return;
    if (kind < 0.12) this.#eraseMessage(context);
    else if (kind < 0.24) this.#edit(context);
    else this.#append(context);
  }

  /** What only the archive had, and these tables lack. */
  losses(tables: Tables): string[] {
    return [...this.#logs].flatMap(([context, words]) => {
      const header = this.#rows(context).header(context);
      if (header === undefined) return [];
      const lacksImage = isCold(header) && !tables.images.has(`${context} ${header.cold.image}`);
      const lost = this.#missing(context, words, tables).filter((seq) => isTrimmed(header, seq));
      const messages = lost.map((seq) => `message ${seq} of ${context} is lost`);
      return lacksImage ? [`the image of ${context} is lost`, ...messages] : messages;
    });
  }

  /** How the tables differ from what the clients have written and erased. */
  differences(tables: Tables): string[] {
    const stored = [...tables.messages.values()].map(({ parts }) => parts);
    const texts = [...stored, ...tables.images.values()].join();
    const missing = [...this.#logs].flatMap(([context, words]) =>
      this.#missing(context, words, tables).map((seq) => `message ${seq} of ${context} is missing`),
    );
    const revived = this.#erasedWords.filter((word) => texts.includes(word));
    return [...this.losses(tables), ...missing, ...revived.map((word) => `${word} is not erased`)];
  }

  count(is: 'cold' | 'trimmed'): number {
    const headers = [...this.#logs.keys()].map((context) => this.#rows(context).header(context));
    return headers.filter((each) => (is === 'cold' ? isCold(each) : each?.trimmedSeq)).length;
  }

  #missing(context: string, words: readonly (string | null)[], { messages }: Tables): number[] {
    return words.flatMap((word, i) => {
      const stored = messages.get(`${context} ${i + 1}`);
      return stored !== undefined && stored.parts.includes(word ?? '') ? [] : i + 1;
    });
  }

  #create(): void {
    let context = '';
    do context = `c${++this.#numbers}`;
    while (!GROUPS.includes(groupOf(context)));
    const settings = { policy: policy({ limit: 2 }) };
    this.#run({ type: 'put', context, settings, ifConfigRevision: -1, mustExist: false });
    this.#logs.set(context, []);
    this.#append(context);
  }

  #append(context: string): void {
    const word = this.#newWord();
    if (this.#run({ ...append([message('user', [text(word)])]), context }))
      this.#logs.get(context)?.push(word);
  }

  /** It is refused if it needs a trimmed message. */
  #edit(context: string): void {
    const words = this.#logs.get(context) ?? [];
    const seq = Math.max(1, words.length - this.#scheduler.below(5));
    const word = this.#newWord();
    const edit = { ...removalOf(seq), message: message('user', [text(word)]) };
    if (this.#run({ type: 'edit', context, ...edit })) words[seq - 1] = word;
  }

  #eraseMessage(context: string): void {
    const words = this.#logs.get(context) ?? [];
    const seq = Math.max(1, words.length - this.#scheduler.below(5));
    const word = words[seq - 1];
    if (!word || !this.#run({ type: 'edit', context, ...removalOf(seq), erase: true })) return;
    const hot = this.#volumes.group(groupOf(context)).rowsOf(context, ['message', 'former']);
    const rows = hot.flatMap(({ table, key, value }) => {
      const row = decodeMessageRow(value);
      const hasWord = row !== null && Buffer.from(value).includes(word);
      return hasWord ? { table, key, value: erasedRow(row) } : [];
    });
    this.#run({ type: 'erase_rows', context, rows });
    this.#erasedWords.push(word);
    words[seq - 1] = null;
  }

  #purge(context: string): void {
    this.#run({ type: 'purge', context });
    this.#erasedWords.push(...(this.#logs.get(context) ?? []).filter((word) => word !== null));
    this.#logs.delete(context);
  }

  /** False if the tables lack its image. */
  #thaw(context: string, tables: Tables): boolean {
    const header = this.#rows(context).header(context);
    if (!isCold(header)) return true;
    const { image } = header.cold;
    const rows = this.imageRows.get(`${context} ${image}`);
    if (rows === undefined || !tables.images.has(`${context} ${image}`)) return false;
    return this.#run({ type: 'thaw', context, image, page: 0, rows, isLast: true });
  }

  #newWord(): string {
    return `word-${++this.#numbers}.`;
  }

  #run(command: Command): boolean {
    return this.#volumes.group(groupOf(command.context)).run(command).ok;
  }

  #rows(context: string) {
    return this.#volumes.group(groupOf(context)).rows;
  }
}
