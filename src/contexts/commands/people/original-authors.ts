/**
 * A program that sends a whole history stores the words of others again, after a rewind or as
 * copies. They stay their author's, or the erasure of that person would miss them.
 */
import { textOf } from '../../../base/codec.ts';
import { seqsOf } from '../../../base/seq-ranges.ts';
import { MESSAGES_MAX } from '../../../messages/message-limits.ts';
import type { CommandOf, TurnChanges } from '../../records/commands.ts';
import { decodeMessageRow, messageOf, type NewMessage } from '../../records/message.ts';
import type { Target } from '../../records/outcome.ts';
import { personOf, UNOWNED } from '../../records/people/ownership.ts';
import { Removals } from '../../records/past-messages.ts';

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

/** A rewind may append messages that it takes back. They have the same role and parts. */
export function withAuthorsOfRewound(
  { rows, context, header, config }: Target,
  { messages, rewindTo, erase }: CommandOf<'append'>,
): readonly NewMessage[] {
  const { ownership = UNOWNED } = config;
  const { owner, hasAuthors } = ownership;
  const mayHaveOthers = hasAuthors || messages.some(({ author = '' }) => author !== owner);
  const isUnowned = owner === '' && !hasAuthors;
  if (erase || messages.length === 0 || isUnowned || !mayHaveOthers) return messages;
  const removals = new Removals(rows, context);
  const authors = new Map<string, string[]>();
  for (const seq of seqsOf(removals.firstCurrent(rewindTo + 1, header.lastSeq + 1, MESSAGES_MAX))) {
    const row = decodeMessageRow(rows.get('message', context, seq));
    if (row === null) continue;
    const content = contentOf(messageOf(row));
    if (!authors.has(content)) authors.set(content, []);
    authors.get(content)?.push(personOf(row, ownership));
  }
  return messages.map((message) => {
    const author = authors.get(contentOf(message))?.shift();
    return author === undefined ? message : { ...message, author };
  });
}

function contentOf({ roleText, partsText }: NewMessage): string {
  return textOf(roleText) + textOf(partsText);
}
