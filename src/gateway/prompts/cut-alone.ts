/**
 * Cuts a request without the store, when no window can be read. The request's own newest messages
 * serve as the window.
 */
import { dialectOf } from '../../messages/dialects.ts';
import { listBytes } from '../../ingest/index.ts';
import type { ModelCall } from '../call.ts';
import { CHARS_PER_TOKEN } from '../plan/budgets.ts';
import { withoutPrefill } from '../protocols/contents.ts';
import { chooseMessages } from './cut-request.ts';

/** The newest messages' share of the bytes. The rest is for the system prompt and the tasks. */
const TAIL_SHARE = 0.7;

/** Cuts the request to about `bytes` bytes of messages. Returns false if no cut is made. */
export function cutAlone({ protocol, body, cuts }: ModelCall, bytes: number): boolean {
  // Ignore the partial answer at the end of a resumed request, so that the request is cut exactly
  // as the paused request was.
  const asked = protocol.resumeTokenIn ? withoutPrefill(body.messages) : body.messages;
  if (cuts === 'never' || asked.length === 0 || listBytes(asked) <= bytes) return false;
  const request = [...protocol.messagesOf({ fields: body.fields, messages: asked })];
  // `request` has an extra first message if the system prompt is a separate member of the body,
  // like Anthropic's `system`. `first` is that offset.
  const first = request.length - asked.length;
  let room = TAIL_SHARE * bytes;
  const tailStart = 1 + asked.findLastIndex(({ json }) => (room -= json.length) < 0);
  const alternates = dialectOf(protocol.modelOf(body.fields), undefined).alternates === true;
  const options = { isExact: false, alternates, budget: bytes / CHARS_PER_TOKEN };
  const chosen = new Set(chooseMessages(request, request.slice(first + tailStart), options));
  const kept = asked.filter((_, i) => chosen.has(first + i));
  const dropped = asked.filter((_, i) => !chosen.has(first + i));
  const valid = protocol.validCut?.({ kept, dropped }, body) ?? kept;
  const fresh = protocol.withFreshThinking?.(valid, 0) ?? valid;
  const messages = [...fresh, ...body.messages.slice(asked.length)];
  if (dropped.length === 0 || listBytes(messages) >= body.sentJson.length) return false;
  body.replace({ messages, isCut: true });
  return true;
}
