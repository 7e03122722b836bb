/**
 * Families of contexts (src/contexts/records/people/family.ts): how a copy joins one, and when a request
 * that matches a conversation is another chat.
 */
import type { JsonObject } from '../../base/json.ts';
import { repeatIfUnknown } from '../../base/repeat-write.ts';
import { COPY_FIELD, plainId, ROOT_FIELD } from '../../contexts/index.ts';
import { keyMayRecur, mayRecur } from '../../messages/item-keys.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { StoredMessage } from '../../service/index.ts';
import { receiptOf } from '../end/receipt.ts';
import { assertWaiting, type RunningCall } from '../parts.ts';
import { itemKeysOf, itemsOf } from '../plan/history.ts';
import { promptOf } from '../plan/log-changes.ts';
import type { AnchoredRequest } from '../plan/rewind-or-fork.ts';
import type { Found } from './finding.ts';
import { StoredConversation } from './stored-conversation.ts';

/** Messages searched before an answer, for its question or the previous answer. */
export const NEAR_MESSAGES = 64;
/** Most made-up exchanges of an opening (`isOpening`). */
const MADE_UP_MAX = 3;

/** The family that a copy joins. */
export interface Kin {
  readonly root: string;
  /** False if the copy may be a stranger's chat, which an erasure covers only with family=true. */
  readonly isTrusted: boolean;
}

export function familyOf({ conversation, info }: Omit<Found, 'log'>): Kin {
  const id = plainId(conversation.context);
  const root = info?.family?.root;
  if (root === undefined) return { root: id, isTrusted: true };
  const isTrusted = info?.metadata[COPY_FIELD] === id || info?.family?.ownerHash !== undefined;
  return { root, isTrusted };
}

/** The metadata by which the context `id` joins the family. */
export function fieldsOf({ root, isTrusted }: Kin, id: string) {
  return { [ROOT_FIELD]: root, ...(isTrusted && { [COPY_FIELD]: plainId(id) }) };
}

/**
 * Whether any visitor may have the history before `end`: it has only short questions, without a
 * number or an address. It reads no further than it must, since reading a message parses it.
 */
export function mayBeAnybodys(history: readonly ItemMessage[], end = history.length): boolean {
  const isCommon = ({ text }: JsonObject) => typeof text === 'string' && mayRecur(text, 'question');
  const isAnybodys = ({ role, parts }: ItemMessage) =>
    role === 'user' ? parts.every(isCommon) : parts.every(({ type }) => type !== 'compaction');
  return history.values().take(end).every(isAnybodys);
}

/** The family of these contexts (`familyOf`); undefined unless they all have the same one. */
export async function commonFamily({ parts, call }: RunningCall, contexts: readonly string[]) {
  const reads = contexts.map(async (context) => {
    const conversation = new StoredConversation(parts, context, call);
    return familyOf({ conversation, info: await conversation.info() });
  });
  const families = await Promise.all(reads);
  const roots = new Set(families.map((family) => family.root));
  return roots.size === 1 ? families[0] : undefined;
}

export async function fork(
  running: RunningCall,
  source: Found,
  to: { id: string; atSeq: number },
  family = familyOf(source),
) {
  const { parts, call, abort } = running;
  const { context } = source.conversation;
  const { [COPY_FIELD]: _label, ...inherited } = source.info?.metadata ?? {};
  const metadata = JSON.stringify({ ...inherited, ...fieldsOf(family, to.id) });
  const request = { ...to, metadata, isCopy: true } as const;
  await assertWaiting(call, abort.signal);
  const copy = () => parts.store.fork(context, request, call.client, call.from);
  await call.creating(to.id, () => repeatIfUnknown(copy));
}

/**
 * Whether a request shares only the conversation's first exchange, and the conversation has gone on
 * in another way. Unrelated chats may share that exchange, such as "Hi" and a cached greeting.
 */
export async function sharesOnlyOpening(
  { conversation, info, log }: Found,
  request: AnchoredRequest,
): Promise<boolean> {
  const { messages, seq, end } = request;
  if (info === null || info.last_seq === seq) return false;
  const [next] = itemsOf(messages.slice(end));
  // The result of a tool call goes on with the same exchange.
  if (next?.callId !== undefined) return false;
  const beginsAlike = (later: readonly StoredMessage[]) =>
    next !== undefined && itemsOf(later.filter((each) => each.seq > seq))[0]?.key === next.key;
  if (beginsAlike(log.messages)) return false;
  const near = await conversation.log.extend(log, log.messages.length + NEAR_MESSAGES);
  const stored = near.messages.filter((each) => each.seq <= seq);
  if (!near.isWhole || !isOpening(stored, request)) return false;
  // A retry repeats a question that was removed, because the model had not answered it.
  const removed = await conversation.log.removed(info.last_seq);
  const nextSeq = log.messages.find((each) => each.seq > seq)?.seq ?? info.last_seq + 1;
  const between = removed.filter((each) => each.seq < nextSeq);
  const removals = Map.groupBy(between, (each) => each.replaced_at_version);
  return !removals.values().some(beginsAlike);
}

/**
 * Whether the stored messages count as one exchange. Earlier exchanges that the program has made up
 * are ignored in two cases: the request repeats none of them, because it only quotes the last
 * exchange as an example; or they are few and a greeting follows, so that all its chats begin alike.
 */
function isOpening(messages: readonly StoredMessage[], request: AnchoredRequest): boolean {
  const items = itemsOf(messages.slice(promptOf(messages).length));
  const questions = items.filter(
    ({ isAnswer, callId }, i) =>
      !isAnswer && callId === undefined && items[i - 1]?.isAnswer !== false,
  );
  const question = questions.at(-1);
  if (question === undefined || questions.length === 1) return true;
  const hadTurn = messages
    .slice(0, -1)
    .some((each) => receiptOf(each) || each.metadata?.[COPY_FIELD]);
  if (hadTurn) return false;
  const sentKeys = new Set(itemKeysOf(request.messages.slice(0, request.end)));
  const madeUp = items.slice(0, items.indexOf(question));
  // An answer counts only with its question, since different examples may have the same label.
  const isRepeated = madeUp.some(
    ({ isAnswer, key }, i) =>
      isAnswer && sentKeys.has(key) && sentKeys.has(madeUp[i - 1]?.key ?? ''),
  );
  if (!isRepeated) return true;
  return keyMayRecur(question.key, 'word') && questions.length <= 1 + MADE_UP_MAX;
}
