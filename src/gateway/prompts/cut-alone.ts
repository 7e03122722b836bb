/** Cuts a request while the store cannot give its window. The newest messages replace the window. */
import { dialectOf } from '../../messages/dialects.ts';
import { listBytes } from '../../ingest/index.ts';
import type { ModelCall } from '../call.ts';
import { CHARS_PER_TOKEN } from '../plan/budgets.ts';
import { withoutPrefill } from '../protocols/contents.ts';
import { chooseMessages } from './cut-request.ts';
import { acceptLoss, losesTask } from './lost-task.ts';

/** The newest messages' share of the bytes. The rest is for the system prompt and the tasks. */
const TAIL_SHARE = 0.7;

/** Aims at so many bytes of messages. False if the request cannot be shorter than it is. */
export function cutAlone(
  { protocol, body, cuts }: ModelCall,
  bytes: number,
  { isBudgetSet = false } = {},
): boolean {
  // The answer so far does not count, so that a resumed turn gets the cut of the paused one.
  const asked = protocol.resumeTokenIn ? withoutPrefill(body.messages) : body.messages;
  if (cuts === 'never' || asked.length === 0 || listBytes(asked) <= bytes) return false;
  const request = [...protocol.messagesOf({ fields: body.fields, messages: asked })];
  // A system prompt that is a member of its own counts as a message.
  const first = request.length - asked.length;
  let room = TAIL_SHARE * bytes;
  const tailStart = 1 + asked.findLastIndex(({ json }) => (room -= json.length) < 0);
  const alternates = dialectOf(protocol.modelOf(body.fields), undefined).alternates === true;
  const options = { isExact: false, alternates, budget: bytes / CHARS_PER_TOKEN };
  const chosen = new Set(chooseMessages(request, request.slice(first + tailStart), options));
  const shown = request.filter((_, i) => chosen.has(i));
  const kept = asked.filter((_, i) => chosen.has(first + i));
  const dropped = asked.filter((_, i) => !chosen.has(first + i));
  const valid = protocol.validCut?.({ kept, dropped }, body) ?? kept;
  const fresh = protocol.withFreshThinking?.(valid, 0) ?? valid;
  const messages = [...fresh, ...body.messages.slice(asked.length)];
  if (dropped.length === 0 || listBytes(messages) >= body.sentJson.length) return false;
  if (losesTask(request, shown) && !acceptLoss(body, isBudgetSet)) return false;
  body.replace({ messages, isCut: true });
  return true;
}
