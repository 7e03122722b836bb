/**
 * Decides whether a request that repeats another person's message in a room is the caller's own
 * words, or the conversation's history. Ada has posted "Me too!", and Bob calls the model:
 *
 *   Bob's request              is               the log gets
 *   "Me too!"                  his own words    "Me too!" by Bob
 *   "Me too!"  "And a map?"    a history        "And a map?" by Bob
 *
 * A request also counts as history if it repeats an answer, a tool's result, or the posts of
 * several people. History must not be stored again under Bob's name, because erasing Ada would miss
 * that copy of her words.
 */
import { speakerNamed } from '../../messages/roles.ts';
import { mayRetry } from '../../messages/turns.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { StoredMessage } from '../../service/index.ts';
import { itemsOf, type Item } from './history.ts';
import { endsFailure } from './repeated-question.ts';

/** Whether the items have no answer, call or result. */
export function isOnlyWords(items: readonly Item[]): boolean {
  return items.every(({ isAnswer, callId }) => !isAnswer && callId === undefined);
}

/**
 * Whether one person, who is not the caller, has written all these messages. Prompts do not count.
 */
export function isOfOneOther(messages: readonly StoredMessage[], caller: string): boolean {
  const spoken = messages.filter(({ role }) => speakerNamed(role) !== 'system');
  const authors = new Set(spoken.map(({ author }) => author));
  const [author] = authors;
  return authors.size === 1 && !mayRetry(caller, author);
}

/**
 * The index of the log's item from which the request repeats another person's unanswered words, and
 * nothing else; null for any other request. An answer that was refused or broke off counts as none.
 */
export function startOfEqualWords(
  log: readonly StoredMessage[],
  messages: readonly ItemMessage[],
  caller: string,
): number | null {
  if (caller === '') return null;
  const hasFailed = endsFailure(log, log.length - 1);
  const items = itemsOf(messages);
  // A trailing assistant message is the caller's prefill, and is not compared. But if the log ends
  // with a failed answer, the message may repeat that answer, and then marks a history.
  const askedCount = items.findLastIndex(({ isAnswer }) => !isAnswer) + 1;
  const sent = hasFailed ? items : items.slice(0, askedCount);
  if (sent.length === 0 || !isOnlyWords(sent)) return null;
  const stored = itemsOf(log);
  const end = hasFailed ? stored.findLastIndex(({ isAnswer }) => !isAnswer) + 1 : stored.length;
  const start = end - sent.length;
  if (start < 0 || sent.some(({ key }, i) => key !== stored[start + i]?.key)) return null;
  const repeated = stored.slice(start, end).flatMap(({ owner }) => log[owner] ?? []);
  return isOfOneOther(repeated, caller) ? start : null;
}
