/**
 * Lets a caller without the right `write` replace its own refusals, prefills, and unchosen or
 * incomplete answers. Each such message is stored with a metadata label that identifies its caller.
 * Forging a label is harmless: labelling somebody else's message needs an edit, and so `write`. A
 * forger can only make its own messages removable.
 */
import { hash } from 'node:crypto';
import { ApiError } from '../../base/errors.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { StoredMessage, TurnWrite } from '../../service/index.ts';
import type { Turn } from '../call.ts';
import { answerBefore } from './choices.ts';

const REPLACER_FIELD = 'fastpaca_replaceable_by';
const DIGEST_CHARS = 16;
/** Most messages that one turn removes by their labels. Each is an edit in its command. */
const REMOVED_MAX = 64;

/**
 * The label on the messages that a caller may replace. Null for a caller with the right `write`,
 * who may replace any message.
 */
export type Replacer = string | null;

type Changes = Pick<TurnWrite, 'edits' | 'rewindTo' | 'messages'>;

export function replacerOf({ rights, caller }: Turn): Replacer {
  if (rights.includes('write')) return null;
  return hash('sha256', `${REPLACER_FIELD} ${caller}`, 'base64url').slice(0, DIGEST_CHARS);
}

export function asReplaceable(messages: ItemMessage[], replacer: Replacer): ItemMessage[] {
  if (replacer === null) return messages;
  return messages.map((each) => ({
    ...each,
    metadata: { ...each.metadata, [REPLACER_FIELD]: replacer },
  }));
}

export function mayRemove(messages: readonly ItemMessage[], replacer: Replacer): boolean {
  if (replacer === null) return true;
  const isOwn = ({ metadata }: ItemMessage) => metadata?.[REPLACER_FIELD] === replacer;
  return messages.length <= REMOVED_MAX && messages.every(isOwn);
}

/**
 * Converts a plan for a caller without the right `write`. The rewind becomes one removal per
 * message, because a rewind would also undo a later compaction. A prefill gets the caller's label.
 * Throws ApiError forbidden if the plan changes messages that the caller may not replace.
 */
export function withoutRewind(
  { edits, rewindTo, messages }: Changes,
  log: readonly StoredMessage[],
  replacer: string,
): Changes {
  const removed = rewindTo === null ? [] : log.filter(({ seq }) => seq > rewindTo);
  if (edits.length > 0 || !mayRemove(removed, replacer))
    throw new ApiError('forbidden', 'Changing stored messages needs the right "write".');
  const prefill = answerBefore(messages, messages.length);
  const asked = messages.slice(0, messages.length - prefill.length);
  return {
    edits: removed.toReversed().map(({ seq }) => ({ seq, message: null })),
    rewindTo: null,
    messages: [...asked, ...asReplaceable(prefill, replacer)],
  };
}
