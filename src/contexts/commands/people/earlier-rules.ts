/**
 * Rules that later command formats have replaced (records/format-rules.ts). Commands of earlier
 * formats must still produce the same rows, so nothing here may change. Current behaviour is
 * defined elsewhere.
 */
import { equalBytes, textOf } from '../../../base/codec.ts';
import { parseOr } from '../../../base/json.ts';
import { seqsOf } from '../../../base/seq-ranges.ts';
import { isVisible } from '../../records/context-record.ts';
import { decodeMessageRow, type NewMessage } from '../../records/message.ts';
import { mayGetOwner, namesIn, ownedBy, type Ownership } from '../../records/people/ownership.ts';
import { personOf, UNOWNED } from '../../records/people/ownership.ts';
import { Removals } from '../../records/past-messages.ts';
import { hadQuestion, senderOf, type Change } from './change.ts';

/** How many of the newest messages are searched for the question that a draft answers. */
const STEPS_MAX = 64;

/** Before `roomOwners`, the first speaker owns a context until another person writes. */
export function firstSpeakerAfter(
  change: Change,
  before: Ownership,
  writers: readonly string[],
): Ownership {
  const ownership = withFirst(change, withCaller(change, before), writers[0]);
  const { owner, basis } = ownership;
  const isShared = basis !== 'named' && writers.some((person) => person !== owner);
  return isShared && owner !== '' ? { ...ownership, owner: '' } : ownership;
}

/**
 * The gateway writes a call's user into metadata that has no `user_id`. That user becomes the owner
 * as the first speaker, if the context can still get an owner.
 */
function withCaller({ command, newConfig, configBefore }: Change, ownership: Ownership): Ownership {
  if (command.type !== 'call_begin' || newConfig === null) return ownership;
  const { user } = namesIn(newConfig.metadataText);
  const isAdded = user !== '' && user !== (configBefore && namesIn(configBefore.metadataText).user);
  return isAdded && mayGetOwner(ownership) ? ownedBy(ownership, user, 'first') : ownership;
}

/** The creator of an unowned context, or the author of its first question, becomes its owner. */
function withFirst(change: Change, ownership: Ownership, writer: string | undefined): Ownership {
  const { command, header, headerBefore: before } = change;
  if (!mayGetOwner(ownership)) return ownership;
  const sender = senderOf(change);
  if (command.type === 'repeat_history') return ownedBy(ownership, sender, 'history');
  const asker = writer !== undefined && opensWithoutName(change) ? undefined : writer;
  const first = before === undefined ? sender || asker : asker;
  if (first && (first === ownership.owner || !hadQuestion(change)))
    return ownedBy(ownership, first, 'first');
  // An ownership by `history` is a guess, since another user's chat may have had the same messages
  // so far. It is dropped when the context continues without that owner.
  const goesOn = isVisible(before) && (writer !== undefined || header.lastSeq > before.lastSeq);
  return goesOn && ownership.owner !== '' ? { ...ownership, owner: '' } : ownership;
}

/** Whether the first question that the command stores has no author, as that of an import may. */
function opensWithoutName({ writes }: Change): boolean {
  for (const { table, value } of writes) {
    const row = table === 'message' ? decodeMessageRow(value ?? undefined) : null;
    if (row?.beginsTurn === true) return row.author === '';
  }
  return false;
}

/**
 * Before `draftsOfAllAskers`, a draft without an author belongs only to the author of the last
 * question. Returns that person, or ''.
 */
export function lastAskerOf({ stored, command, header, config }: Change): string {
  const { context, type } = command;
  const { ownership = UNOWNED } = config;
  if (type !== 'draft_open' || !ownership.hasAuthors) return '';
  const newest = new Removals(stored, context).lastCurrent(header.lastSeq + 1, STEPS_MAX);
  for (const seq of seqsOf(newest).toReversed()) {
    const row = decodeMessageRow(stored.get('message', context, seq));
    if (row?.beginsTurn === true) return personOf(row, ownership);
  }
  return '';
}

/** Before `sameAsJson`, a draft's question is unchanged only if its keys have kept their order. */
export function isSameInOrder(a: NewMessage, b: NewMessage): boolean {
  if (!equalBytes(a.roleText, b.roleText)) return false;
  return equalBytes(a.partsText, b.partsText) || respelt(a.partsText) === respelt(b.partsText);
}

function respelt(json: Uint8Array): string {
  const text = textOf(json);
  return JSON.stringify(parseOr(text, text));
}
