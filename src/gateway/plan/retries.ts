/** Recognises a retry: a request whose answer the log already has. */
import { ApiError } from '../../base/errors.ts';
import { mayRetry } from '../../messages/turns.ts';
import type { StoredMessage } from '../../service/index.ts';
import type { Turn } from '../call.ts';
import { hmac } from '../end/hmac.ts';
import { keyOf, receiptOf } from '../end/receipt.ts';

const MARK_CHARS = 16;

/** The facts that are equal for a request and its retries. With a JWT, two people's bodies are equal. */
export interface RequestIdentity {
  /** Digests of the request and of its Idempotency-Key. */
  readonly digest: string;
  readonly key: string | undefined;
  /** '': the request names nobody. */
  readonly person: string;
  /** See `Receipt.callerMark`. */
  readonly callerMark: string;
}

export interface Attempt extends RequestIdentity {
  /** The request has a key, or says that it repeats an earlier one. */
  readonly isRetry: boolean;
  /** The log's last seq when the request arrived. */
  readonly arrivalSeq: number;
}

export function identityOf(call: Turn): RequestIdentity {
  const { body, idempotencyKey, from } = call;
  const callerMark = idempotencyKey === null ? '' : markOf(from.person, idempotencyKey);
  return { digest: body.digest, key: keyOf(call), person: from.person, callerMark };
}

/** A digest of a person's id that cannot be tested without the key. */
export function markOf(person: string, key: string): string {
  return hmac(key, `caller ${person}`).toString('base64url').slice(0, MARK_CHARS);
}

/** The end of the answer to another attempt. Without a key, only the newest answer can be it. */
export function earlierAnswer(
  messages: readonly StoredMessage[],
  request: Attempt,
): StoredMessage | undefined {
  const { key, isRetry, arrivalSeq } = request;
  if (key !== undefined) return keyedAnswer(messages, request);
  const newest = messages.at(-1);
  if (newest === undefined || !repeatsRequestOf(newest, request)) return undefined;
  // A question was taken back since that answer, and the retry is that question's.
  if (newest.seq < arrivalSeq) return undefined;
  // A retry can overtake its first attempt, which then finds an answer that is newer than itself.
  const wasOvertaken = receiptOf(newest)?.isRetry === true && newest.seq > arrivalSeq;
  return isRetry || wasOvertaken ? newest : undefined;
}

/** The last message of the answer with the request's key. Throws ApiError if its request was another. */
export function keyedAnswer(messages: readonly StoredMessage[], request: RequestIdentity) {
  if (request.key === undefined) return undefined;
  const keyed = messages.findLast((message) => receiptOf(message)?.key === request.key);
  if (keyed === undefined || repeatsRequestOf(keyed, request)) return keyed;
  throw new ApiError(
    'idempotency_conflict',
    'This Idempotency-Key was used with another request, or by another person. Use a new key for each call.',
  );
}

/** Whether the answer that ends with `last` was to the same body, and perhaps to the same person. */
export function repeatsRequestOf(
  last: StoredMessage | undefined,
  { digest, person, callerMark }: RequestIdentity,
): boolean {
  const receipt = receiptOf(last);
  if (receipt?.request !== digest) return false;
  if (receipt.callerMark === undefined) return mayRetry(person, last?.author);
  // Somebody else than its author has called for this answer.
  if (person === last?.author) return false;
  return person === '' || receipt.callerMark === callerMark;
}
