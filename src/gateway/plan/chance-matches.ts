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
  const receipts = log.flatMap((message) => receiptOf(message) ?? []);
  const ofModel = new Set(modelsAnswers(log, stored));
  const sentKeys = new Set(sent.map(({ key }) => key));
  if (stored.some((item) => ofModel.has(item) && sentKeys.has(item.key))) return false;
  // A whole history may have brought answers that a model gave elsewhere.
  const sentAll = receipts.at(-1)?.history !== undefined;
  if (sentAll && sharesExchange({ stored, sent })) return false;
  if (known === 0) return true;

  if (!removed.some((item) => ofModel.has(item))) return false;
  const addsOwnCall = sent[known]?.callId !== undefined && !removed.some(({ callId }) => callId);
  const changesLastAnswer = removed.every(({ isAnswer }) => isAnswer) && !addsOwnCall;
  // A program that has sent the model's answers back may edit the question after its greeting.
  const restartsHistory = kept === known && sentAll && receipts.length > 1;
  return !changesLastAnswer && !restartsHistory;
}

/**
 * The model's answers, and a program's rewritings of them. A rewriting follows its question after a
 * gap, where the model's answer was removed. In a log that did not come through the gateway, any
 * reply to a question counts.
 */
function modelsAnswers(log: readonly StoredMessage[], stored: readonly Item[]): Item[] {
  const hasReceipts = log.some(receiptOf);
  const removedBefore = ({ owner }: Item): number => (log[owner]?.seq ?? 0) - owner;
  return stored.filter((item, i) => {
    if (!item.isAnswer) return false;
    if (receiptOf(log[item.owner]) !== undefined) return true;
    const question = stored[i - 1];
    if (question === undefined || question.isAnswer) return false;
    return !hasReceipts || removedBefore(item) > removedBefore(question);
  });
}

/** Whether both have a question with the same answer. */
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
