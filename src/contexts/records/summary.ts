/**
 * Stored forms of a context's summary: one message that replaces the log up to a point.
 *
 * A summary is written in pieces: each piece extends the previous summary text by the next
 * messages. The newest text waits in the table `summary`, where no window shows it. When it enters
 * the window, it becomes a row of the table `replacement`, which the window's history keeps until
 * an erasure.
 */
import { BOOL, nullable, record, row, STRING, UINT } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import { NEW_MESSAGE, REPLACEMENT_SPAN, replacementKey, type NewMessage } from './message.ts';

/** A position in the log: before character `offset` of the text of part `part` of message `seq`. */
export const LOG_POINT = record({ seq: UINT, part: UINT, offset: UINT });
export interface LogPoint extends ValueOf<typeof LOG_POINT> {}

export function logPointAt(seq: number, part = 0): LogPoint {
  return { seq, part, offset: 0 };
}

/** The `from` of a piece that replaces the stored summary, and does not extend it. */
export const RESTART = logPointAt(0);

/**
 * Whether a summary was made of a request's history, and not of the log. Only such a summary has
 * metadata, which identifies that history (src/reads/history-prefix.ts).
 */
export function isOfRequest({ metadataText }: Pick<NewMessage, 'metadataText'>): boolean {
  return metadataText.length > '{}'.length;
}

export function isBefore(a: LogPoint, b: LogPoint): boolean {
  return (a.seq - b.seq || a.part - b.part || a.offset - b.offset) < 0;
}

/** The summary in a window. It covers the log before `end`, but for the system prompt. */
export const SHOWN_SUMMARY = record({ version: UINT, tokens: UINT, end: LOG_POINT });
export interface ShownSummary extends ValueOf<typeof SHOWN_SUMMARY> {}

/** The summary's key in the table `replacement`: the last position, which no compaction uses. */
export function summaryKey({ version }: Pick<ShownSummary, 'version'>): number {
  return replacementKey(version, REPLACEMENT_SPAN - 1);
}

/**
 * The header's field `summary`. It is added once the policy is `summary` or the first piece is
 * stored, and is never removed.
 */
export const SUMMARY_STATE = record({
  /** Messages have left the window that its summary does not cover. */
  isBehind: BOOL,
  /** The summary that waits to enter the window. `isReady`: it needs no further piece. */
  next: nullable(record({ end: LOG_POINT, isReady: BOOL })),
});
export const NEXT_SUMMARY_ROW = row(NEW_MESSAGE);

/** Settings of the policy `summary`; '' and 0 for the defaults. */
export const SUMMARY_SETTINGS = record({ instructions: STRING, tokens: UINT });

/** Fields of the `summarise` command. */
export const SUMMARISE_COMMAND = record({
  /** The context's version when the messages of this piece were read. */
  version: UINT,
  from: LOG_POINT,
  to: LOG_POINT,
  isLast: BOOL,
  /**
   * The summary of the log before `to`. Null if the piece has no new messages, and only declares
   * the waiting summary ready.
   */
  message: nullable(NEW_MESSAGE),
});
export type PieceRange = Omit<ValueOf<typeof SUMMARISE_COMMAND>, 'message'>;
