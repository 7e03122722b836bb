/**
 * Recognises a question that is asked again after a failure: a refusal, or an answer that broke
 * off.
 */
import { parseExact } from '../../base/exact-json.ts';
import { fileDigest } from '../../ingest/index.ts';
import { FILE } from '../../messages/item-keys.ts';
import { valueKey } from '../../messages/turns.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { receiptOf } from '../end/receipt.ts';
import { isRefusal } from '../protocols/openai.ts';
import { itemsOf, overlapBeforeAnswer, type Item, type Overlap } from './history.ts';
import { mayRemove, type Replacer } from './replaceable.ts';

/**
 * If `log` ends with a failed answer and the request repeats its question, returns the overlap that
 * removes the failed answer, so that the new answer replaces it. Otherwise null.
 */
export function overlapOfRepeat(
  log: readonly ItemMessage[],
  messages: readonly ItemMessage[],
  replacer: Replacer,
): Overlap | null {
  if (!endsFailure(log, log.length - 1)) return null;
  const stored = itemsWithFiles(log);
  const sent = itemsWithFiles(messages);
  const count = sent.findLastIndex(({ isAnswer }) => !isAnswer) + 1;
  const overlap = count === 0 ? null : overlapBeforeAnswer(stored, sent, count);
  if (overlap === null) return null;

  const keptCount = (stored[overlap.kept - 1]?.owner ?? -1) + 1;
  const removesAnswer = log.some(
    (message, i) => i >= keptCount && receiptOf(message) && !endsFailure(log, i),
  );
  return removesAnswer || !mayRemove(log.slice(keptCount), replacer) ? null : overlap;
}

/** Whether the message at `index` ends an answer that was refused or broke off. */
export function endsFailure(log: readonly ItemMessage[], index: number): boolean {
  const receipt = receiptOf(log[index]);
  if (receipt === undefined) return false;
  if (receipt.brokeOff === true) return true;
  const messages = log.slice(Math.max(0, index + 1 - receipt.count), index + 1);
  return isRefusal({ messages, head: receipt.head });
}

/**
 * Like `itemsOf`, but the keys include the contents of files: the same words about a different
 * picture are a different question.
 */
function itemsWithFiles(messages: readonly ItemMessage[]): Item[] {
  return itemsOf(messages).map((item) =>
    item.key.includes(FILE) ? { ...item, key: contentOf(messages[item.owner]) } : item,
  );
}

/**
 * A key of a message's content in which large files are replaced by their digests. It is equal
 * whether the message has a file inline, as in a request, or a link to it, as in the log.
 */
function contentOf(message: ItemMessage | undefined): string {
  const json = JSON.stringify(message?.parts ?? [], (_, value: unknown) =>
    typeof value === 'string' ? (fileDigest(value) ?? value) : value,
  );
  return valueKey(parseExact(json));
}
