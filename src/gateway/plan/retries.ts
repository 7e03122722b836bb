/** Recognises a retry: a request whose answer the log already has. */
import { ApiError } from '../../base/errors.ts';
import type { StoredMessage } from '../../service/index.ts';
import { receiptOf } from '../end/receipt.ts';

export interface Attempt {
  /** Digests of the request and of its Idempotency-Key. */
  readonly digest: string;
  readonly key: string | undefined;
  /** The request has a key, or says that it repeats an earlier one. */
  readonly isRetry: boolean;
  /** The log's last seq when the request arrived. */
  readonly arrivalSeq: number;
}

/** The end of the answer to another attempt. Without a key, only the newest answer can be it. */
export function earlierAnswer(
  messages: readonly StoredMessage[],
  request: Attempt,
): StoredMessage | undefined {
  const { digest, key, isRetry, arrivalSeq } = request;
  if (key !== undefined) return keyedAnswer(messages, key, digest);
  const newest = messages.at(-1);
  const receipt = receiptOf(newest);
  if (newest === undefined || receipt?.request !== digest) return undefined;
  // A question was taken back since that answer, and the retry is that question's.
  if (newest.seq < arrivalSeq) return undefined;
  // A retry can overtake its first attempt, which then finds an answer that is newer than itself.
  const wasOvertaken = receipt.isRetry === true && newest.seq > arrivalSeq;
  return isRetry || wasOvertaken ? newest : undefined;
}

/** The last message of the answer with this key. Throws ApiError if its request was another. */
export function keyedAnswer(messages: readonly StoredMessage[], key: string, digest: string) {
  const keyed = messages.findLast((message) => receiptOf(message)?.key === key);
  if (keyed === undefined || receiptOf(keyed)?.request === digest) return keyed;
  throw new ApiError(
    'idempotency_conflict',
    'This Idempotency-Key was used with another request. Use a new key for each call.',
  );
}
