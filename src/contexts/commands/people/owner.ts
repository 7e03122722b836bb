/**
 * Decides who owns a context after a write, and who is billed for it. records/people/ownership.ts
 * has a table of the cases.
 */
import { responds } from '../../../messages/turns.ts';
import { isVisible } from '../../records/context-record.ts';
import { hasRule } from '../../records/format-rules.ts';
import type { MessageRow } from '../../records/message.ts';
import { billedIn, mayGetOwner, ownedBy, personOf } from '../../records/people/ownership.ts';
import type { Ownership } from '../../records/people/ownership.ts';
import { addedQuestions, addedRows, draftOf, hadQuestion, kindIn } from './change.ts';
import { senderOf, type Change } from './change.ts';

/**
 * The ownership after the command. `before` already reflects any `user_id` that the command sets.
 * Returns `before` itself if nothing changes.
 */
export function ownerAfter(change: Change, before: Ownership): Ownership {
  if (before.basis === 'named' && before.owner !== '') return before;
  if (change.command.type === 'repeat_history')
    return mayGetOwner(before) ? ownedBy(before, senderOf(change), 'history') : before;
  const claimed = withClaim(change, before);
  const hasOwner = claimed.owner !== '' && keepsOwner(change, claimed);
  return hasOwner ? claimed : withoutOwner(change, before);
}

function withClaim(change: Change, before: Ownership): Ownership {
  const isNew = change.headerBefore === undefined;
  const sender = senderOf(change);
  if (isNew && sender !== '') return ownedBy(before, sender, 'created');
  // A fork requested without a person keeps the source's owner, but on the weaker basis `alone`.
  if (isNew && before.basis === 'created') return ownedBy(before, before.owner, 'alone');
  if (!mayGetOwner(before)) return before;
  const [first] = peopleOf(change, before);
  if (first === undefined || !addsWords(change)) return before;
  // The owner by `history` now writes in the context, which confirms the guessed ownership.
  if (first === before.owner) return ownedBy(before, first, 'created');
  return hadMessages(change) ? before : ownedBy(before, first, 'alone');
}

function keepsOwner(change: Change, ownership: Ownership): boolean {
  const { command, header, headerBefore } = change;
  const { owner, basis } = ownership;
  if (basis === 'created' && command.type === 'copy') return true;
  if (peopleOf(change, ownership).some((person) => person !== owner)) return false;
  if (basis === 'created') return true;
  // An ownership by `history` is a guess, since another user's chat may have had the same messages
  // so far. It ends when a message is added without that owner's name.
  if (basis === 'history')
    return !isVisible(headerBefore) || header.lastSeq === headerBefore.lastSeq;
  return !addsNamelessWords(change);
}

/**
 * The people who write in this command: the sender, and the authors that it gives the added
 * messages. Except in an import or a fork, other stored authors are ignored, because an edit or a
 * rewind may store other people's messages again.
 */
function peopleOf(change: Change, ownership: Ownership): string[] {
  const { command } = change;
  if (command.type === 'append' && command.messages.length === 0) return [];
  const isImport = command.type === 'append' && command.imported !== undefined;
  const rows = isImport || command.type === 'copy' ? addedRows(change) : givenRows(change);
  const people = [senderOf(change), ...rows.map((row) => personOf(row, ownership))];
  return people.filter((person) => person !== '');
}

/** The added messages whose author the command names, and who is not its sender. */
function givenRows(change: Change): MessageRow[] {
  const { command, format } = change;
  const append = command.type === 'draft_finish' ? command.append : command;
  if (!('messages' in append && 'rewindTo' in append) || !hasRule(format, 'givenAuthors'))
    return [];
  const others = append.messages.flatMap(({ author }) =>
    author && author !== senderOf(change) ? author : [],
  );
  const given = new Set(others);
  return given.size === 0 ? [] : addedRows(change).filter(({ author }) => given.has(author));
}

/**
 * Whether the command adds a message or opens a draft. Only that can make a person the owner: a
 * vote, an edit or a new title cannot.
 */
function addsWords(change: Change): boolean {
  return addedRows(change).length > 0 || draftOf(change.command) !== null;
}

/** Whether the context had any message besides its system prompt before the command. */
function hadMessages({ headerBefore }: Change): boolean {
  return headerBefore !== undefined && headerBefore.lastSeq > headerBefore.leadingSeq;
}

/**
 * Whether the command adds a message without an author that cannot be attributed to the owner: a
 * question, a post, or a greeting (a first message, which answers nobody).
 */
function addsNamelessWords(change: Change): boolean {
  const rows = addedRows(change).filter((row) => kindIn(change, row) !== 'prompt');
  if (rows[0]?.author === '' && !hadMessages(change)) return true;
  return rows.some((row) => row.author === '' && !responds(kindIn(change, row)));
}

function withoutOwner(change: Change, before: Ownership): Ownership {
  const askers = new Set(askersOf(change, before));
  if (hadAskers(change, before)) askers.add(billedIn(before));
  const [asker = ''] = askers.size === 1 ? askers : [];
  if (before.owner === '' && asker === (before.asker ?? '')) return before;
  return { ...ownedBy(before, '', before.basis), ...(asker !== '' && { asker }) };
}

/**
 * The people who ask a question or call a model in this command. '' stands for a question without
 * an author.
 */
function askersOf(change: Change, ownership: Ownership): string[] {
  const askers = addedQuestions(change).map((row) => personOf(row, ownership));
  const isCall = change.command.type === 'call_begin' || change.command.type === 'model_call';
  return isCall && senderOf(change) !== '' ? [...askers, senderOf(change)] : askers;
}

function hadAskers(change: Change, { asker }: Ownership): boolean {
  const { headerBefore } = change;
  if (headerBefore === undefined) return false;
  return asker !== undefined || headerBefore.costKeys !== undefined || hadQuestion(change);
}
