/**
 * A nameless answer that is stored away from its questions would become an answer to whichever
 * question precedes it there. So its row carries its askers. That happens to
 *
 *   a copy that a rewind or a model call stores (original-authors.ts)
 *   a copy in a fork, which leaves out removed questions (../fork-source.ts)
 *   a draft that is finished in a later turn (unfinished-answers.ts)
 *
 * The erasure of any of these askers takes the row, and so their ids.
 */
import { responds, Turns, type Askers, type Turn } from '../../../messages/turns.ts';
import { decodeMessageRow, encodeMessageRow, messageOf, rowLinks } from '../../records/message.ts';
import type { MessageRow } from '../../records/message.ts';
import { StoredLog, type LogSource } from '../../records/turns/stored-log.ts';

/** The ids in one row. Further askers count as unknown, so their erasure names the room. */
const CARRIED_MAX = 64;

/**
 * Stores only the certain askers. Erasing a doubtful asker keeps the row, so the row must not hold
 * her id. It sets `hasUnknown` instead, and every erasure then reports the room.
 */
export function carried({ askers, doubtful, hasUnknown }: Omit<Turn, 'isOpen'>): Askers {
  const named = askers.filter((person) => person !== '');
  const hasDoubt = doubtful.some((person) => person !== '' && !named.includes(person));
  return {
    askers: named.slice(0, CARRIED_MAX),
    hasUnknown: hasUnknown || hasDoubt || named.length > CARRIED_MAX,
  };
}

/** The messages of one context, as the originals of copies. */
export class Originals {
  readonly #log: StoredLog;
  readonly #turns: Turns;
  readonly #isRoom: boolean;

  constructor(source: LogSource) {
    this.#log = new StoredLog(source);
    this.#turns = new Turns(this.#log);
    this.#isRoom = source.ownership.hasAuthors;
  }

  /** The askers that a copy must carry. Undefined unless this is a nameless answer in a room. */
  askersOf(seq: number, row = this.#log.rowAt(seq)): Askers | undefined {
    const entry = this.#isRoom && row !== null ? this.#log.entryOf(seq, row) : null;
    if (entry?.author !== '' || !responds(entry.kind)) return undefined;
    return carried(this.#turns.of(entry));
  }

  rowToCopy(seq: number, row: MessageRow): MessageRow {
    const askers = this.askersOf(seq, row);
    if (askers === undefined) return row;
    const stored = { ...row, links: rowLinks(row) };
    return (
      decodeMessageRow(encodeMessageRow({ ...messageOf(row), carried: askers }, stored)) ?? row
    );
  }
}
