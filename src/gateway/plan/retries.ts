/** Recognises a retry: a request whose answer the log already has. */
import { ApiError } from '../../base/errors.ts';
import { mayRetry } from '../../messages/turns.ts';
import type { StoredMessage } from '../../service/index.ts';
import type { Turn } from '../call.ts';
import { hmac } from '../end/hmac.ts';
import { keyOf, receiptOf } from '../end/receipt.ts';

const MARK_CHARS = 16;

/**
 * The fields that are equal for a request and its retries. They include the person, because a JWT
 * names the person outside the body, so two people can send identical bodies.
 */
export interface RequestIdentity {
  /** Digests of the request and of its Idempotency-Key. */
  readonly digest: string;
  readonly key: string | undefined;
  /** The id of the calling person. Empty if the request names nobody. */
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

/** An HMAC of a person's id. Without `key`, nobody can check whether it belongs to a given id. */
export function markOf(person: string, key: string): string {
  return hmac(key, `caller ${person}`).toString('base64url').slice(0, MARK_CHARS);
}

/**
 * The last message of the stored answer to another attempt of this request. Without an
 * Idempotency-Key, only the log's newest answer is considered.
 */
export function earlierAnswer(
  messages: readonly StoredMessage[],
  request: Attempt,
): StoredMessage | undefined {
  const { key, isRetry, arrivalSeq } = request;
  if (key !== undefined) return keyedAnswer(messages, request);
  const newest = messages.at(-1);
  if (newest === undefined || !repeatsRequestOf(newest, request)) return undefined;
  // Messages after this answer were stored and removed again: a later question was taken back. The
  // request retries that question, so the older answer must not be replayed.
  if (newest.seq < arrivalSeq) return undefined;
  // A retry can overtake its first attempt, which then finds an answer that is newer than itself.
  const wasOvertaken = receiptOf(newest)?.isRetry === true && newest.seq > arrivalSeq;
  return isRetry || wasOvertaken ? newest : undefined;
}

/**
 * The last message of the answer with the request's Idempotency-Key. Throws ApiError
 * idempotency_conflict if the key was used with a different body or by a different person.
 */
export function keyedAnswer(messages: readonly StoredMessage[], request: RequestIdentity) {
  if (request.key === undefined) return undefined;
  const keyed = messages.findLast((message) => receiptOf(message)?.key === request.key);
  if (keyed === undefined || repeatsRequestOf(keyed, request)) return keyed;
  throw new ApiError(
    'idempotency_conflict',
    'This Idempotency-Key was used with another request, or by another person. Use a new key for each call.',
  );
}

/**
 * Whether the answer that ends with `last` was given to the same request body, from a caller who
 * may be the same person.
 */
export function repeatsRequestOf(
  last: StoredMessage | undefined,
  { digest, person, callerMark }: RequestIdentity,
): boolean {
  const receipt = receiptOf(last);
  if (receipt?.request !== digest) return false;
  if (receipt.callerMark === undefined) return mayRetry(person, last?.author);
  // A `callerMark` means that somebody other than the answer's author requested it, as by a
  // regeneration. So a request by the author is not a retry of that call.
  if (person === last?.author) return false;
  return person === '' || receipt.callerMark === callerMark;
}
