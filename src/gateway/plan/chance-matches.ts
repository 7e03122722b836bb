/**
 * Protects the log from a request that only looks like an edited history. A program that lets the
 * store keep the history may send a notice or a tool call of its own. That request has an answer,
 * and may repeat an earlier text, but it contradicts nothing:
 *
 *   log       "Hi"  "Hello"  "We close at 6"  "A cot?"  "Yes"
 *   request                  "We close at 6"  "And parking?"
 *   plan      append both messages, and remove nothing
 */
import type { StoredMessage } from '../../service/index.ts';
import { receiptOf } from '../end/receipt.ts';
import type { Item, Overlap } from './history.ts';

type Items = Record<'stored' | 'sent', readonly Item[]>;

/** Whether the request shares too little with the log to remove what `overlap` does not keep. */
export function isChanceMatch(
  log: readonly StoredMessage[],
  { stored, sent }: Items,
  { kept, known }: Overlap,
): boolean {
  const removed = stored.slice(kept);
  if (removed.length === 0) return false;
  const lastReceipt = receiptOf(log.findLast(receiptOf));
  // Without receipts, nothing tells a model's answer from a program's.
  const isOfModel = ({ isAnswer, owner }: Item): boolean =>
    isAnswer && (lastReceipt === undefined || receiptOf(log[owner]) !== undefined);
  const sentKeys = new Set(sent.map(({ key }) => key));
  if (stored.some((item) => isOfModel(item) && sentKeys.has(item.key))) return false;
  if (sharesExchange({ stored, sent })) return false;
  if (known === 0) return true;

  if (!removed.some(isOfModel)) return false;
  const changesLastAnswer =
    removed.every(({ isAnswer }) => isAnswer) && sent[known]?.callId === undefined;
  // A program that sends its whole history may edit the question after its own greeting.
  const restartsHistory = kept === known && lastReceipt?.history !== undefined;
  return !changesLastAnswer && !restartsHistory;
}

/** Whether both have a question with the same answer. A program may have rewritten that answer. */
function sharesExchange({ stored, sent }: Items): boolean {
  const questions = (items: readonly Item[]) =>
    items.flatMap(({ key, isAnswer, callId }, i) => {
      const before = items[i - 1];
      const isReply = isAnswer && callId === undefined && before?.isAnswer === false;
      return isReply ? [[key, before.key] as const] : [];
    });
  const byAnswer = new Map(questions(sent));
  return questions(stored).some(([answer, question]) => byAnswer.get(answer) === question);
}
