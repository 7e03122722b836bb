/** Adapter from a context's rows to the `Log` in which src/messages/turns.ts finds askers. */
import type { Entry, Log } from '../../../messages/turns.ts';
import { knownKindOf } from './message-kinds.ts';
import { decodeMessageRow, type MessageRow } from '../message.ts';
import { formerAt, Removals } from '../past-messages.ts';
import type { Rows } from '../tables.ts';
import { carriedBy, personOf, type Ownership } from '../people/ownership.ts';

export interface LogSource {
  readonly rows: Pick<Rows, 'get'>;
  readonly context: string;
  readonly ownership: Ownership;
}

export class StoredLog implements Log {
  readonly #source: LogSource;
  readonly #removals: Removals;

  constructor(source: LogSource) {
    this.#source = source;
    this.#removals = new Removals(source.rows, source.context);
  }

  /** Null if the row is absent. During apply, so is every message that only the archive has. */
  rowAt(seq: number): MessageRow | null {
    const { rows, context } = this.#source;
    return decodeMessageRow(rows.get('message', context, seq));
  }

  at(seq: number): Entry | null {
    const row = this.rowAt(seq);
    return row && this.entryOf(seq, row);
  }

  /**
   * Takes the author from the message's original content, because release 0.3.0 stored the editor
   * as the author of an edited message.
   */
  entryOf(seq: number, row: MessageRow): Entry | null {
    const { rows, context, ownership } = this.#source;
    const kind = knownKindOf(row);
    if (kind === null) return null;
    const original = row.edit === undefined ? null : formerAt(rows, context, seq, 0);
    // In a copy, the first content may have been the edit of a person who is erased.
    const isGone = original?.isErased === true && row.isErased !== true;
    const first = original === null || isGone ? row : original;
    const carried = first.carried && { ...first.carried, askers: carriedBy(first, ownership) };
    return { seq, version: row.version, kind, author: personOf(first, ownership), carried };
  }

  /** The authors recorded in the message's present content and in all its contents before edits. */
  namesOf(seq: number, row: MessageRow): string[] {
    const { rows, context, ownership } = this.#source;
    const numbers = Array.from({ length: row.edit?.count ?? 0 }, (_, number) => number);
    const formers = numbers.flatMap((number) => formerAt(rows, context, seq, number) ?? []);
    return [...formers, row].map((content) => personOf(content, ownership));
  }

  isCurrentAt(seq: number, version: number): boolean {
    return this.#removals.isCurrentAt(seq, version);
  }

  currentBefore(seq: number, version: number): number {
    return this.#removals.lastCurrent(seq, 1, version)[0] ?? 0;
  }
}
