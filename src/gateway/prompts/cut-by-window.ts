/**
 * Cuts the history that a program sent down to the messages that correspond to a stored window. The
 * cut is deterministic, so that a resumed turn can rebuild it (paused-turns.ts).
 */
import { stringFrom } from '../../base/json.ts';
import { dialectOf } from '../../messages/dialects.ts';
import { WireMessage, type MessageList, type RequestParts } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { SUMMARY_PREFIX } from '../../reads/index.ts';
import type { CutRules } from '../end/receipt.ts';
import type { StoredConversation } from '../find/stored-conversation.ts';
import { itemKeysOf } from '../plan/history.ts';
import { isSystem, promptOf } from '../plan/log-changes.ts';
import type { Choice, Protocol, Window } from '../protocols/protocol.ts';
import { hasPassages } from './added-texts.ts';
import { isAnswer } from '../../messages/tool-parts.ts';
import { isQuestion } from '../plan/message-kinds.ts';
import { chooseMessages, estimateTexts, isCompaction } from './cut-request.ts';

/** A budget so large that a read returns the whole stored window. */
const WHOLE_BUDGET = 2 ** 31 - 1;

export interface StoredSummary {
  readonly message: WireMessage;
  readonly text: string;
  readonly version: number;
}

interface Input extends CutRules {
  readonly protocol: Protocol;
  readonly body: RequestParts;
  /** The messages of `body`, parsed. */
  readonly request: readonly ItemMessage[];
  readonly freshCount: number | undefined;
  /** The summary to insert if the window has none. */
  readonly summary?: StoredSummary | undefined;
}

export interface OwnCut {
  readonly messages: MessageList;
  /** The messages of the cut that come from the request, so neither a summary nor passages. */
  readonly own: readonly ItemMessage[];
  readonly freshCount: number;
  readonly equalsWindow: boolean;
  readonly hasSummary: boolean;
  /**
   * Tokens by which the texts of `own` exceed those of the window. Negative if they are shorter.
   */
  readonly addedTokens: number;
}

export function cutByWindow({ fields, messages: list }: Window, input: Input): OwnCut {
  const { protocol, body, request, budget, isExact, takesSummary } = input;
  const shown = list.length === 0 ? [] : protocol.messagesOf({ fields: {}, messages: list });
  const alternates = dialectOf('', fields.dialect).alternates === true;
  const chosen = new Set(chooseMessages(request, shown, { isExact, alternates, budget }));
  // `request` has an extra first message if the system prompt is a separate member of the body,
  // like Anthropic's `system`. `first` is that offset.
  const first = request.length - body.messages.length;
  const places = body.messages.map((message, i) => (chosen.has(first + i) ? [message] : []));
  const dropped = body.messages.filter((_, i) => !chosen.has(first + i));
  let freshCount = input.freshCount ?? request.length;

  const mayAdd = dropped.length > 0 && !alternates && !request.some(isCompaction);
  // Recalled passages come from the log. Add them only if the log equals the request, or they could
  // bring back text that the program has removed.
  const content = mayAdd && isExact ? passagesFor(request, fields) : undefined;
  if (content) {
    const question = request.findLastIndex(isQuestion);
    places[question - first]?.unshift(WireMessage.of({ role: 'user', content }));
    // Thinking is valid only after the messages that preceded it. Earlier turns had other passages,
    // so only the answers of this turn keep their thinking.
    freshCount = Math.min(freshCount, request.slice(question).filter(isAnswer).length);
  }
  const summaryAt = mayAdd && takesSummary ? shown.findIndex(isSummary) : -1;
  const summary = list[summaryAt] ?? (mayAdd ? input.summary?.message : undefined);
  if (summary) places[promptOf(request).length - first]?.unshift(summary);

  const messages = validMessages({ kept: places.flat(), dropped }, freshCount, input);
  const isRecalled = ({ parts }: ItemMessage) => content && parts[0]?.['text'] === content;
  const rest = shown.filter((message, i) => i !== summaryAt && !isRecalled(message));
  const own = request.filter((_, i) => chosen.has(i));
  const equalsWindow = isExact && summary === list[summaryAt] && keysOf(own) === keysOf(rest);
  const addedTokens = estimateTexts(spoken(own)) - estimateTexts(spoken(rest));
  return {
    messages,
    own,
    freshCount,
    equalsWindow,
    hasSummary: summary !== undefined,
    addedTokens,
  };
}

function passagesFor(request: readonly ItemMessage[], { recalled }: Window['fields']) {
  return recalled?.text && hasPassages(request, recalled.text) ? recalled.text : undefined;
}

function validMessages({ kept, dropped }: Choice, freshCount: number, { protocol, body }: Input) {
  const fresh = protocol.withFreshThinking?.(kept, freshCount) ?? kept;
  return protocol.validCut?.({ kept: fresh, dropped }, body) ?? fresh;
}

/**
 * Reads the summary of the stored window at `version`. It reads without a budget, because a smaller
 * window may drop the summary. Throws ApiError.
 */
export async function storedSummary(
  conversation: StoredConversation,
  protocol: Protocol,
  version: number,
): Promise<StoredSummary | undefined> {
  const window = await conversation.window(protocol.format, WHOLE_BUDGET, {
    atVersion: version,
  });
  const text = summaryIn(window, protocol);
  if (text === undefined) return undefined;
  return { message: WireMessage.of({ role: 'user', content: text }), text, version };
}

/** The text of the window's summary. */
export function summaryIn({ messages }: Window, protocol: Protocol): string | undefined {
  const shown = messages.length === 0 ? [] : protocol.messagesOf({ fields: {}, messages });
  const summary = shown.find(isSummary);
  return summary && stringFrom(summary.parts[0]?.['text']);
}

function isSummary({ parts: [part] }: ItemMessage): boolean {
  return stringFrom(part?.['text']).startsWith(SUMMARY_PREFIX);
}

/**
 * Drops system messages before a comparison: a window of the Responses API has its system prompt in
 * `instructions`, and not among its messages.
 */
function spoken(messages: readonly ItemMessage[]): ItemMessage[] {
  return messages.filter((message) => !isSystem(message));
}

function keysOf(messages: readonly ItemMessage[]): string {
  return JSON.stringify(itemKeysOf(spoken(messages)));
}
