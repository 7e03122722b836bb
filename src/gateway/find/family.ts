/** Families: the contexts of one chat. Each but the first names that one in `root_context`. */
import { hash } from 'node:crypto';
import { repeatIfUnknown } from '../../base/repeat-write.ts';
import { plainId } from '../../contexts/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { receiptOf } from '../end/receipt.ts';
import { assertWaiting, type RunningCall } from '../parts.ts';
import { itemsOf } from '../plan/history.ts';
import { overlapAfter, type AnchoredRequest } from '../plan/in-app.ts';
import type { Found } from './finding.ts';

/** Messages searched before an answer, for its question or the previous answer. */
export const NEAR_MESSAGES = 64;
/** Metadata of a first answer. Its keys are digests of the ways to go on from it. */
const WAYS = 'fastpaca_ways';
const WAYS_MAX = 3;
const WAY_CHARS = 8;
/** The ways of a larger answer are not counted. */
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
  const copy = () => parts.store.fork(context, { ...to, metadata }, call.client);
  await call.creating(to.id, () => repeatIfUnknown(copy));
}

/**
 * Counts the ways in which requests go on from a family's first answer. False from the fourth on:
 * chats share that answer, as an example or a cached greeting. Raft orders concurrent ways.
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

  const way = wayOf(secret, messages.slice(end));
  let ways = waysOf(first);
  if (ways.length < WAYS_MAX && !ways.includes(way)) {
    const later = log.messages.filter((each) => each.seq > seq);
    const present = ways[0] ?? wayOf(secret, later);
    const patchText = Buffer.from(JSON.stringify({ [WAYS]: { [present]: true, [way]: true } }));
    await running.parts.store
      .patchMessage(conversation.context, { seq, id: '' }, { patchText, bytesMax: BYTES_MAX })
      .catch(() => undefined); // A way that is not counted must not cost the call.
    ways = waysOf((await conversation.info()) && (await conversation.message(seq)));
  }
  return ways.length < WAYS_MAX || ways.slice(0, WAYS_MAX).includes(way);
}

/** A digest of the messages before the first stored answer among them. Erasures delete `secret`. */
function wayOf(secret: string, messages: readonly ItemMessage[]): string {
  const last = messages.findIndex(receiptOf);
  const receipt = receiptOf(messages[last]);
  const asked = receipt ? messages.slice(0, last + 1 - receipt.count) : messages;
  const keys = itemsOf(asked).map(({ key }) => key);
  return `#${hash('sha256', secret + keys.join()).slice(0, WAY_CHARS)}`;
}

function waysOf(answer: ItemMessage | null): string[] {
  return Object.keys(answer?.metadata?.[WAYS] ?? {});
}
