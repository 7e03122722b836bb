/** The rule that owner.ts replaces from ROOM_FORMAT on. Commands of earlier formats still follow it. */
import { isVisible } from '../../records/context-record.ts';
import { decodeMessageRow } from '../../records/message.ts';
import { mayGetOwner, namesIn, ownedBy, type Ownership } from '../../records/people/ownership.ts';
import { hadQuestion, senderOf, type Change } from './change.ts';

/** The first speaker owns a context until another person writes. */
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

/** The gateway adds the user of a call to metadata without one. */
function withCaller({ command, outcome, configBefore }: Change, ownership: Ownership): Ownership {
  if (command.type !== 'call_begin' || outcome.config === null) return ownership;
  const { user } = namesIn(outcome.config.metadataText);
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
  // The chat of another visitor may have had the same history so far.
  const goesOn = isVisible(before) && (writer !== undefined || header.lastSeq > before.lastSeq);
  return goesOn && ownership.owner !== '' ? { ...ownership, owner: '' } : ownership;
}

/** Whether the first question that the command stores has no author, as that of an import may. */
function opensWithoutName({ outcome }: Change): boolean {
  for (const { table, value } of outcome.writes) {
    const row = table === 'message' ? decodeMessageRow(value ?? undefined) : null;
    if (row?.beginsTurn === true) return row.author === '';
  }
  return false;
}
