/**
 * Stored forms of a context's summary: one message that stands for the log up to a point.
 *
 * It is written in pieces, each from the text before and the next messages. The newest text waits
 * in the table `summary`, where no window shows it. When it enters the window, it becomes a row of
 * the table `replacement`, which the window's history keeps until an erasure.
 */
import { BOOL, nullable, record, row, STRING, UINT } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import { NEW_MESSAGE, REPLACEMENT_SPAN, replacementKey } from './message.ts';

/** A point in the log: before this character of the text of this part. */
export const LOG_POINT = record({ seq: UINT, part: UINT, offset: UINT });
export interface LogPoint extends ValueOf<typeof LOG_POINT> {}

export function logPointAt(seq: number, part = 0): LogPoint {
  return { seq, part, offset: 0 };
}

export function isBefore(a: LogPoint, b: LogPoint): boolean {
  return (a.seq - b.seq || a.part - b.part || a.offset - b.offset) < 0;
}

/** The summary in a window. It covers the log before `end`, but for the system prompt. */
export const SHOWN_SUMMARY = record({ version: UINT, tokens: UINT, end: LOG_POINT });
export interface ShownSummary extends ValueOf<typeof SHOWN_SUMMARY> {}

/** Key in the table `replacement`. No compaction has a message at this position. */
export function summaryKey({ version }: Pick<ShownSummary, 'version'>): number {
  return replacementKey(version, REPLACEMENT_SPAN - 1);
}

/** A header has it for good, from the policy `summary` or from its first piece on. */
export const SUMMARY_STATE = record({
  /** Messages have left the window that its summary does not cover. */
  isBehind: BOOL,
  /** The text that waits. `isReady`: it needs no further piece. */
  next: nullable(record({ end: LOG_POINT, isReady: BOOL })),
});
export const NEXT_SUMMARY_ROW = row(NEW_MESSAGE);

/** Settings of the policy `summary`; '' and 0 for the defaults. */
export const SUMMARY_SETTINGS = record({ instructions: STRING, tokens: UINT });

/** Fields of the `summarise` command. */
export const SUMMARISE_COMMAND = record({
  /** Of the context when the piece was read. */
  version: UINT,
  from: LOG_POINT,
  to: LOG_POINT,
  isLast: BOOL,
  /** The summary of all before `to`. Null for a piece without messages: the waiting text is ready. */
  message: nullable(NEW_MESSAGE),
});
export type PieceRange = Omit<ValueOf<typeof SUMMARISE_COMMAND>, 'message'>;
