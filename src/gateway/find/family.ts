/**
 * Families of contexts. A family holds one chat: its first context, and the forks and copies that
 * name that context in the metadata field `root_context`.
 */
import { hash } from 'node:crypto';
import { repeatIfUnknown } from '../../base/repeat-write.ts';
import { plainId } from '../../contexts/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { hmac } from '../end/hmac.ts';
import { receiptOf } from '../end/receipt.ts';
import { assertWaiting, type RunningCall } from '../parts.ts';
import { itemKeysOf } from '../plan/history.ts';
import { overlapAfter, type AnchoredRequest } from '../plan/rewind-or-fork.ts';
import type { Found } from './finding.ts';

/** Messages searched before an answer, for its question or the previous answer. */
export const NEAR_MESSAGES = 64;
/**
 * Metadata field on a conversation's first answer. It has one key, a digest, for each distinct
 * continuation: the messages that a request has sent after that answer.
 */
const CONTINUATIONS = 'fastpaca_ways';
const CONTINUATIONS_MAX = 3;
const DIGEST_CHARS = 8;
/** The continuations of an answer with more bytes than this are not counted. */
const BYTES_MAX = 256 * 1024;

export function rootOf({ conversation, info }: Omit<Found, 'log'>): string {
  const root = info?.metadata['root_context'];
  return typeof root === 'string' ? root : plainId(conversation.context);
}

export async function fork(running: RunningCall, source: Found, to: { id: string; atSeq: number }) {
  const { parts, call, abort } = running;
  const { context } = source.conversation;
  const metadata = JSON.stringify({ ...source.info?.metadata, root_context: rootOf(source) });
  await assertWaiting(call, abort.signal);
  const copy = () => parts.store.fork(context, { ...to, metadata }, call.client, call.from);
  await call.creating(to.id, () => repeatIfUnknown(copy));
}

/**
 * Decides whether a request that branches off at a conversation's first answer belongs to the same
 * chat. Records each distinct continuation of that answer, and returns false from the fourth on: so
 * many suggest that unrelated chats share the answer, as a few-shot example or a cached greeting.
 * Concurrent requests agree on the first three, because Raft orders their writes.
 */
export async function joinFamily(running: RunningCall, found: Found, request: AnchoredRequest) {
  const { conversation, info, log } = found;
  const { messages, seq, end } = request;
  const { keptSeq, removed, added } = overlapAfter(log, request);
  if (removed.length === 0 || added.length === 0 || info?.metadata['root_context']) return true;
  const near = await conversation.logEnd(log.messages.length + NEAR_MESSAGES);
  const [first, second] = near.messages.filter((each) => each.seq <= keptSeq && receiptOf(each));
  const secret = info?.checksum_key;
  if (first?.seq !== seq || second !== undefined || secret === undefined) return true;

  let counted = continuationsOf(first);
  const digest = continuationDigest(secret, messages.slice(end), counted);
  if (counted.length < CONTINUATIONS_MAX && !counted.includes(digest)) {
    const later = log.messages.filter((each) => each.seq > seq);
    const present = counted[0] ?? continuationDigest(secret, later, counted);
    const patch = { [CONTINUATIONS]: { [present]: true, [digest]: true } };
    const patchText = Buffer.from(JSON.stringify(patch));
    await running.parts.store
      .patchMessage(conversation.context, { seq, id: '' }, { patchText, bytesMax: BYTES_MAX })
      .catch(() => undefined); // A failure to count must not fail the call.
    counted = continuationsOf((await conversation.info()) && (await conversation.message(seq)));
  }
  return counted.length < CONTINUATIONS_MAX || counted.slice(0, CONTINUATIONS_MAX).includes(digest);
}

/**
 * Digest that identifies a continuation: its messages up to the first stored answer among them. It
 * is keyed by `secret`, which an erasure deletes, so it cannot be used to guess erased text.
 * Release 0.2.0 stored a salted SHA-256 instead. If `counted` has that form of the digest, it is
 * returned, so that the continuation is not counted twice.
 */
export function continuationDigest(
  secret: string,
  messages: readonly ItemMessage[],
  counted: readonly string[],
): string {
  const last = messages.findIndex(receiptOf);
  const receipt = receiptOf(messages[last]);
  const asked = receipt ? messages.slice(0, last + 1 - receipt.count) : messages;
  const text = itemKeysOf(asked).join();
  const nameOf = (hex: string) => `#${hex.slice(0, DIGEST_CHARS)}`;
  const older = nameOf(hash('sha256', secret + text));
  return counted.includes(older) ? older : nameOf(hmac(secret, text).toString('hex'));
}

function continuationsOf(answer: ItemMessage | null): string[] {
  return Object.keys(answer?.metadata?.[CONTINUATIONS] ?? {});
}
