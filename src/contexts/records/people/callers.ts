/**
 * Links a model call to the person who made it. The call's record stores the seq of one of the
 * person's messages instead of the person's id. Erasing those messages thus also anonymises the
 * calls.
 */
import type { Usage } from '../budget.ts';
import type { Origin } from '../commands.ts';
import { decodeMessageRow } from '../message.ts';
import type { Target } from '../outcome.ts';

/** How many of the newest messages are searched for a message by the caller. */
const SEARCHED_MAX = 64;

/**
 * The seq of the caller's newest message, as `authorSeq`. Empty if the request names no person, or
 * that person has no recent message. Needs ROOM_FORMAT.
 */
export function callerIn(
  { rows, context, header }: Target,
  origin: Origin | undefined,
): Pick<Usage, 'authorSeq'> {
  if (!origin?.person) return {};
  const oldest = Math.max(1, header.lastSeq - SEARCHED_MAX + 1);
  for (let seq = header.lastSeq; seq >= oldest; seq--) {
    const row = decodeMessageRow(rows.get('message', context, seq));
    if (row?.author === origin.person) return { authorSeq: seq };
  }
  return {};
}

/** Copies the caller from an earlier report of a call, for a later report of the same call. */
export function callerOf(earlier: Usage | undefined): Pick<Usage, 'authorSeq'> {
  return earlier?.authorSeq === undefined ? {} : { authorSeq: earlier.authorSeq };
}
