/**
 * Keeps an erased message out of new records. A program with its own history may go on sending it,
 * and the model then gets what the log no longer has. Nothing is left by which to recognise the
 * message, so after an erasure any message that the log lacks counts as that one.
 */
import { storedId, tenantOf } from '../../contexts/index.ts';
import type { ContextInfo } from '../../service/index.ts';
import type { PlannedTurn } from '../find/finding.ts';
import { StoredConversation } from '../find/stored-conversation.ts';
import type { RunningCall } from '../parts.ts';
import { itemKeysOf } from '../plan/history.ts';
import { promptOf } from '../plan/log-changes.ts';

/** Extra messages to read, because the log may have some that the program has dropped. */
const SPARE_MESSAGES = 64;

/**
 * Whether the request may contain an erased message. Call it once the question is stored. If the
 * check fails, the answer is true.
 */
export function mayRepeatErased(running: RunningCall, planned: PlannedTurn): Promise<boolean> {
  return check(running, planned).catch(() => true);
}

async function check(running: RunningCall, planned: PlannedTurn): Promise<boolean> {
  const { own, messages, plan } = planned;
  if (own === undefined) return false;
  const isDetached = own.conversation !== planned.conversation;
  const info = isDetached ? await own.conversation.info() : planned.info;
  if (info === null) return isDetached;
  if (!(await hasHadErasure(running, own.conversation.context, info))) return false;
  const log = await own.conversation.log.end(2 * messages.length + SPARE_MESSAGES);
  const stored = itemKeysOf([...log.messages, ...(isDetached ? plan.messages : [])]);
  const unmatched = Map.groupBy(stored, (key) => key);
  const sent = itemKeysOf(messages.slice(promptOf(messages).length));
  return sent.some((key) => unmatched.get(key)?.pop() === undefined);
}

/**
 * Whether the context has had an erasure. For a fork, the family's root is asked too: a fork omits
 * what was erased before it, and every erasure in a family reaches the root.
 */
async function hasHadErasure({ parts, call }: RunningCall, context: string, info: ContextInfo) {
  if (info.hasErased) return true;
  const root = info.forked_from && info.family?.root;
  if (root === undefined) return false;
  const conversation = new StoredConversation(parts, storedId(tenantOf(context), root), call);
  return (await conversation.info())?.hasErased === true;
}
