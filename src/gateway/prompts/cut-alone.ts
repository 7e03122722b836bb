/** Cuts a request while the store cannot give its window. The newest messages replace the window. */
import { dialectOf } from '../../messages/dialects.ts';
import { listBytes } from '../../ingest/index.ts';
import type { ModelCall } from '../call.ts';
import { CHARS_PER_TOKEN } from '../plan/budgets.ts';
import { chooseMessages } from './cut-request.ts';
import { acceptLoss, losesTask } from './lost-task.ts';

/** The newest messages' share of the bytes. The rest is for the system prompt and the tasks. */
const TAIL_SHARE = 0.7;

/** Aims at so many bytes of messages. False if the request cannot be shorter than it is. */
export function cutAlone({ protocol, body, cuts }: ModelCall, bytes: number, { isBudgetSet = false } = {}): boolean {
  if (cuts === 'never' || body.sentJson.length <= bytes || body.messages.length === 0) return false;
  const request = [...protocol.messagesOf(body)];
  // A system prompt that is a member of its own counts as a message.
  const first = request.length - body.messages.length;
  let room = TAIL_SHARE * bytes;
  const tailStart = 1 + body.messages.findLastIndex(({ json }) => (room -= json.length) < 0);
  const alternates = dialectOf(protocol.modelOf(body.fields), undefined).alternates === true;
  const options = { isExact: false, alternates, budget: bytes / CHARS_PER_TOKEN };
  const chosen = new Set(chooseMessages(request, request.slice(first + tailStart), options));
  const shown = request.filter((_, i) => chosen.has(i));
  const kept = body.messages.filter((_, i) => chosen.has(first + i));
  const dropped = body.messages.filter((_, i) => !chosen.has(first + i));
  const valid = protocol.validCut?.({ kept, dropped }, body) ?? kept;
  const messages = protocol.withFreshThinking?.(valid, 0) ?? valid;
  if (dropped.length === 0 || listBytes(messages) >= body.sentJson.length) return false;
  if (losesTask(request, shown) && !acceptLoss(body, isBudgetSet)) return false;
  body.replace({ messages, isCut: true });
  return true;
}
