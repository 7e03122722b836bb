/**
 * An answer without an author (a "nameless" answer) belongs to its askers, the authors of the
 * questions before it in the log (src/messages/turns.ts). If it is stored at another position, it
 * would be attributed to whoever asked there. So in these cases its row stores, or "carries", the
 * ids of its askers:
 *
 *   a copy that a rewind or a model call stores (original-authors.ts)
 *   a copy in a fork, which leaves out removed questions (../fork-source.ts)
 *   a draft that is finished in a later turn (unfinished-answers.ts)
 *
 * Erasing any one of these askers erases the row, including all the ids in it.
 */
import { responds, Turns, type Askers, type Turn } from '../../../messages/turns.ts';
import { decodeMessageRow, encodeMessageRow, messageOf, rowLinks } from '../../records/message.ts';
import type { MessageRow } from '../../records/message.ts';
import { StoredLog, type LogSource } from '../../records/turns/stored-log.ts';

/**
 * Maximum number of asker ids in one row. Further askers count as unknown, so erasing one of them
 * keeps the answer and reports the room as possibly having leftovers.
 */
const CARRIED_MAX = 64;

/**
 * The askers to store in a row: only the certain ones. Erasing a doubtful asker keeps the row, so
 * the row must not hold that person's id. `hasUnknown` is set instead, and every person's erasure
 * in the room then reports possible leftovers.
 */
export function carried({ askers, doubtful, hasUnknown }: Omit<Turn, 'isOpen'>): Askers {
  const named = askers.filter((person) => person !== '');
  const hasDoubt = doubtful.some((person) => person !== '' && !named.includes(person));
  return {
    askers: named.slice(0, CARRIED_MAX),
    hasUnknown: hasUnknown || hasDoubt || named.length > CARRIED_MAX,
  };
}

/** Looks up the askers of a context's messages, for copies that are made of those messages. */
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
