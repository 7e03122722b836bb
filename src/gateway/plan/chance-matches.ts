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
  // Without receipts, nothing tells a model's answer from a program's.
  const isOfModel = ({ isAnswer, owner }: Item): boolean =>
    isAnswer && (receipts.length === 0 || hasAnswered(log, owner));
  const sentKeys = new Set(sent.map(({ key }) => key));
  if (stored.some((item) => isOfModel(item) && sentKeys.has(item.key))) return false;
  // A whole history may have brought answers that a model gave elsewhere.
  const sentAll = receipts.at(-1)?.history !== undefined;
  if (sentAll && sharesExchange({ stored, sent })) return false;
  if (known === 0) return true;

  if (!removed.some(isOfModel)) return false;
  const addsOwnCall = sent[known]?.callId !== undefined && !removed.some(({ callId }) => callId);
  const changesLastAnswer = removed.every(({ isAnswer }) => isAnswer) && !addsOwnCall;
  // A program that has sent the model's answers back may edit the question after its greeting.
  const restartsHistory = kept === known && sentAll && receipts.length > 1;
  return !changesLastAnswer && !restartsHistory;
}

/**
 * Whether the message is the model's answer, or the program's rewriting of it. The latter follows
 * its question after a gap, where the model's answer was removed.
 */
function hasAnswered(log: readonly StoredMessage[], index: number): boolean {
  const [before, message] = [log[index - 1], log[index]];
  if (receiptOf(message) !== undefined) return true;
  if (before === undefined || message === undefined) return false;
  return before.role !== message.role && before.seq + 1 < message.seq;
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
