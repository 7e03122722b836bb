/** The receipt: metadata of the last message of an answer, by which the answer is found and given again. */
import type { JsonObject } from '../../base/json.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { Answer } from './protocol.ts';

const RECEIPT = 'fastpaca_answer';

export interface Receipt {
  /** Digest of the request. */
  readonly request: string;
  /** Of its Idempotency-Key. */
  readonly key?: string | undefined;
  /** The request said that it was a retry, and had no key. */
  readonly isRetry?: true | undefined;
  /** Messages of the request, if it had the whole history. */
  readonly history?: number | undefined;
  /** Messages of the answer. */
  readonly count: number;
  readonly isComplete: boolean;
  readonly head: JsonObject;
}

export function receiptOf(message: ItemMessage | undefined): Receipt | undefined {
  return message?.metadata?.[RECEIPT] as Receipt | undefined;
}

/** The messages to store. An answer that broke off before its first word has none. */
export function withReceipt(
  { messages, head }: Answer,
  facts: Omit<Receipt, 'count' | 'head'>,
): ItemMessage[] {
  if (!facts.isComplete && messages.every(({ parts }) => parts.length === 0)) return [];
  const last = messages.at(-1) ?? { role: 'assistant', parts: [] };
  const { isComplete, ...names } = facts;
  const receipt: Receipt = { ...names, count: Math.max(1, messages.length), isComplete, head };
  return [
    ...messages.slice(0, -1),
    { ...last, metadata: { ...last.metadata, [RECEIPT]: receipt } },
  ];
}
