/**
 * A fork leaves out removed messages. A nameless answer to a removed question would there follow an
 * earlier question, and become another person's. So its copy gets its asker as its author. An answer
 * to several people stays nameless, since an author would take it from the others.
 */
import { responds, turnAt, type KnownTurn, type Log, type Place } from '../../../messages/turns.ts';
import { decodeMessageRow, encodeMessageRow, messageOf, rowLinks } from '../../records/message.ts';
import type { MessageRow } from '../../records/message.ts';
import { StoredLog, type LogSource } from '../../records/turns/stored-log.ts';

type RowToCopy = (seq: number, row: MessageRow) => MessageRow;

/** For the messages that are current at `version`, in their order. */
export function askersOfFork(from: LogSource, version: number): RowToCopy {
  if (!from.ownership.hasAuthors) return (_, row) => row;
  const source = new StoredLog(from);
  const inSource = askersIn(source);
  const inFork = askersIn(withoutRemoved(source, version));

  return (seq, row) => {
    const entry = source.entryOf(seq, row);
    if (entry?.author !== '' || !responds(entry.kind)) return row;
    const askers = inSource(entry);
    const isUnchanged = JSON.stringify(askers) === JSON.stringify(inFork(entry));
    const [author = ''] = askers;
    if (isUnchanged || askers.length > 1 || author === '') return row;
    const stored = { ...row, links: rowLinks(row) };
    return decodeMessageRow(encodeMessageRow({ ...messageOf(row), author }, stored)) ?? row;
  };
}

function askersIn(log: Log): (place: Place) => readonly string[] {
  let known: KnownTurn | undefined;
  return (place) => {
    known = { seq: place.seq, turn: turnAt(log, place, known) };
    return known.turn.askers;
  };
}

/** The log as the fork has it. In place of each removed message is a prompt, which no turn counts. */
function withoutRemoved(source: StoredLog, version: number): Log {
  return {
    at(seq) {
      if (source.isCurrentAt(seq, version)) return source.at(seq);
      return { seq, version, kind: 'prompt', author: '' };
    },
    isCurrentAt: () => true,
    currentBefore: (seq) => seq - 1,
  };
}
