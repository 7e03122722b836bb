/**
 * A program that sends a whole history stores the words of others again, after a rewind or as
 * copies. They stay their author's, or the erasure of that person would miss them.
 */
import { textOf } from '../../../base/codec.ts';
import { seqsOf } from '../../../base/seq-ranges.ts';
import { MESSAGES_MAX } from '../../../messages/message-limits.ts';
import { contentKey, isSameId, mayShareId } from '../../../messages/turns.ts';
import type { CommandOf, TurnChanges } from '../../records/commands.ts';
import { hasRule } from '../../records/format-rules.ts';
import { LargeTexts } from '../../records/large-texts.ts';
import { decodeMessageRow, messageOf, type NewMessage } from '../../records/message.ts';
import type { Target } from '../../records/outcome.ts';
import { personOf, UNOWNED, type Ownership } from '../../records/people/ownership.ts';
import { Removals } from '../../records/past-messages.ts';
import { bytesKey } from './earlier-rules.ts';

/** Bytes of large texts that one command reads. Further ones are compared by their digests. */
const LARGE_BYTES_MAX = 16 * 1024 * 1024;

/** A turn of the gateway says which of its messages are copies. */
export function withAuthorsOfCopies(
  { rows, context, config }: Target,
  turn: TurnChanges,
): TurnChanges {
  const { append, copies } = turn;
  if (append === null || copies.length === 0) return turn;
  const originals = new Map(copies.map(({ index, seq }) => [index, seq]));
  const messages = append.messages.map((message, index) => {
    const seq = originals.get(index);
    if (seq === undefined) return message;
    const row = decodeMessageRow(rows.get('message', context, seq));
    return { ...message, author: row === null ? '' : personOf(row, config.ownership ?? UNOWNED) };
  });
  return { ...turn, append: { ...append, messages } };
}

/** A message that a rewind takes back. */
export interface Original {
  readonly seq: number;
  readonly author: string;
  /** As JSON text; '' for none. */
  readonly id: string;
}

/**
 * For each message of a rewind, the same message among those that the rewind takes back. Equal
 * messages are paired by their ids, and else in their order. Empty if no author can change.
 */
export function originalsOf(
  target: Target,
  { messages, rewindTo, erase }: CommandOf<'append'>,
): (Original | undefined)[] {
  const { rows, context, header, config, commandFormat = 0 } = target;
  const { ownership = UNOWNED } = config;
  if (rewindTo === -1 || !mayChangeAuthors(ownership, messages)) return [];
  if (erase && !hasRule(commandFormat, 'allCopiesKeepAuthors')) return [];

  const isByJson = hasRule(commandFormat, 'sameAsJson');
  const keyOf = isByJson ? jsonKeys(target) : bytesKey;
  const idOf = (message: NewMessage): string => (isByJson ? textOf(message.idText) : '');
  const taken = new Removals(rows, context).firstCurrent(
    rewindTo + 1,
    header.lastSeq + 1,
    MESSAGES_MAX,
  );
  const byKey = new Map<string, Original[]>();
  for (const seq of seqsOf(taken)) {
    const row = decodeMessageRow(rows.get('message', context, seq));
    if (row === null) continue;
    const message = messageOf(row);
    const key = keyOf(message);
    if (!byKey.has(key)) byKey.set(key, []);
    byKey.get(key)?.push({ seq, author: personOf(row, ownership), id: idOf(message) });
  }

  const sought = messages.map((each) => ({ id: idOf(each), among: byKey.get(keyOf(each)) ?? [] }));
  const byId = sought.map(({ id, among }) => takeFirst(among, (one) => isSameId(one.id, id)));
  return sought.map(
    ({ id, among }, i) => byId[i] ?? takeFirst(among, (one) => mayShareId(one.id, id)),
  );
}

function mayChangeAuthors({ owner, hasAuthors }: Ownership, messages: readonly NewMessage[]) {
  if (hasAuthors) return messages.length > 0;
  return owner !== '' && messages.some(({ author = '' }) => author !== owner);
}

/** A row has a large text by the digest of its spelling, so the text itself must be compared. */
function jsonKeys({ rows, context }: Target): (message: NewMessage) => string {
  const texts = new LargeTexts(rows, context);
  return ({ roleText, partsText }) => {
    const parts = texts.bytesRead < LARGE_BYTES_MAX ? texts.inline(partsText) : partsText;
    return contentKey(roleText, parts);
  };
}

function takeFirst<T>(list: T[], matches: (item: T) => boolean): T | undefined {
  const index = list.findIndex(matches);
  return index === -1 ? undefined : list.splice(index, 1)[0];
}
