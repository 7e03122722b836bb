/** Recognises a request that asks a refused question again, as with another model. */
import { fileDigest } from '../../ingest/index.ts';
import { FILE } from '../../messages/item-keys.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { receiptOf } from '../end/receipt.ts';
import { isRefusal } from '../protocols/openai.ts';
import { itemsOf, overlapBeforeAnswer, type Overlap } from './history.ts';

/** The overlap by which the new answer replaces the refusal that ends `log`. Null for any other request. */
export function overlapOfRepeat(
  log: readonly ItemMessage[],
  messages: readonly ItemMessage[],
): Overlap | null {
  if (!endsRefusal(log, log.length - 1)) return null;
  const stored = itemsOf(log);
  const sent = itemsOf(messages);
  const count = sent.findLastIndex(({ isAnswer }) => !isAnswer) + 1;
  const overlap = count === 0 ? null : overlapBeforeAnswer(stored, sent, count);
  if (overlap === null) return null;

  const keptCount = (stored[overlap.kept - 1]?.owner ?? -1) + 1;
  const removesAnswer = log.some(
    (message, i) => i >= keptCount && receiptOf(message) && !endsRefusal(log, i),
  );
  // Keys do not show files, and the same words about another picture are another question.
  const asked = stored.slice(overlap.kept - overlap.known);
  const hasOtherFile = sent.slice(0, count).some(({ key, owner }, i) => {
    return (
      key.includes(FILE) && contentOf(messages[owner]) !== contentOf(log[asked[i]?.owner ?? -1])
    );
  });
  return removesAnswer || hasOtherFile ? null : overlap;
}

function endsRefusal(log: readonly ItemMessage[], index: number): boolean {
  const receipt = receiptOf(log[index]);
  if (receipt === undefined) return false;
  const messages = log.slice(Math.max(0, index + 1 - receipt.count), index + 1);
  return isRefusal({ messages, head: receipt.head });
}

/** The same for a message with large files as for one with the log's links to them. */
function contentOf(message: ItemMessage | undefined): string {
  return JSON.stringify(message?.parts ?? [], (_, value: unknown) =>
    typeof value === 'string' ? (fileDigest(value) ?? value) : value,
  );
}
