/**
 * Puts a request's system prompt into a window, in place of the stored prompt. Storing a prompt of
 * more messages means rewriting the log behind it. If the log is too long for that
 * (plan/log-changes.ts), the prompt stays unstored, and each call substitutes it here.
 */
import { stringFrom, type JsonObject } from '../../base/json.ts';
import type { MessageList, RequestParts } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { isSystem, promptOf, type UnstoredPrompt } from '../plan/log-changes.ts';
import type { Protocol, Window } from '../protocols/protocol.ts';

interface Request {
  readonly protocol: Protocol;
  readonly body: RequestParts;
}

export function withRequestsPrompt(
  window: Window,
  { protocol, body }: Request,
  { tokens, replacedTexts }: UnstoredPrompt,
): Window {
  const request = protocol.messagesOf(body);
  const prompt = promptOf(request);
  // Anthropic's `system` is the first message of `request`, but is not in `body.messages`.
  const memberCount = request.length - body.messages.length;
  const ownBlocks = prompt.slice(0, memberCount).flatMap(({ parts }) => parts);
  const ownMessages = body.messages.slice(0, prompt.length - memberCount);

  const { system, instructions, changed, used_tokens: usedTokens } = window.fields;
  const storedCount = countReplaced(window.messages, protocol, replacedTexts);
  const shift = ownMessages.length - storedCount;
  const otherBlocks = (system ?? []).filter((block) => !isReplaced([block], replacedTexts));
  const blocks = [...ownBlocks, ...otherBlocks];
  return {
    messages: [...ownMessages, ...window.messages.slice(storedCount)],
    fields: {
      ...window.fields,
      system: blocks.length === 0 ? null : blocks,
      instructions: withoutTexts(instructions ?? '', replacedTexts) || null,
      used_tokens: usedTokens + tokens,
      ...(changed && { changed: changed.filter((i) => i >= storedCount).map((i) => i + shift) }),
    },
  };
}

/**
 * Counts the window's leading messages that hold the stored system prompt. Their texts are
 * compared, because another system message, such as a note, may follow them.
 */
function countReplaced(list: MessageList, protocol: Protocol, texts: readonly string[]): number {
  if (list.length === 0 || texts.length === 0) return 0;
  const isStored = (message: ItemMessage) => isSystem(message) && isReplaced(message.parts, texts);
  const end = protocol.messagesOf({ fields: {}, messages: list }).findIndex((m) => !isStored(m));
  return end === -1 ? list.length : end;
}

function isReplaced(parts: readonly JsonObject[], texts: readonly string[]): boolean {
  const whole = parts.map(({ text }) => stringFrom(text ?? '')).join('');
  return whole !== '' && withoutTexts(whole, texts) === '';
}

/**
 * Strips `texts`, in order, from the start of `joined`. A window may have joined the texts of
 * several system messages into one.
 */
function withoutTexts(joined: string, texts: readonly string[]): string {
  let rest = joined.trim();
  for (const text of texts) if (rest.startsWith(text)) rest = rest.slice(text.length).trim();
  return rest;
}
