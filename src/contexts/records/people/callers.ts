/**
 * The person who made a model call. Its record has the seq of one of her messages and not her id,
 * so the erasure of her messages also takes her name from her calls.
 */
import type { Usage } from '../budget.ts';
import type { Origin } from '../commands.ts';
import { decodeMessageRow } from '../message.ts';
import type { Target } from '../outcome.ts';

/** The newest messages, which are searched for one of hers. */
const SEARCHED_MAX = 64;

/** Empty if the call names nobody, or she has no such message. Needs ROOM_FORMAT. */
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

/** For a later report of the same call. */
export function callerOf(earlier: Usage | undefined): Pick<Usage, 'authorSeq'> {
  return earlier?.authorSeq === undefined ? {} : { authorSeq: earlier.authorSeq };
}
