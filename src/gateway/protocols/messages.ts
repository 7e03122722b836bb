/**
 * Anthropic's Messages API in the gateway. `system` is stored as the first message, and each block
 * as a part.
 */
import {
  asObject,
  isObject,
  mayBeWide,
  parseOr,
  stringFrom,
  type JsonObject,
} from '../../base/json.ts';
import type { WireMessage } from '../../ingest/index.ts';
import { isAttribution } from '../../messages/preambles.ts';
import { endingOf, type Ending } from '../../models/index.ts';
import { isPlainMessage, speltMessageOf, type ItemMessage } from '../../providers/index.ts';
import { redactedMessage, redactedResponse } from '../../requests/index.ts';
import { messagesWithRoles, typedPart, withSpelling, type SentMessage } from './spelling.ts';
import { withoutBreakpoints } from './cache-breakpoints.ts';
import {
  blocksOf,
  isCompaction,
  validCut,
  validWindow,
  withEndBreakpoint,
  withNotesPlaced,
  withFreshThinking,
} from './messages-cuts.ts';
import { eventOf, eventsOf, MessageAccumulator } from './messages-stream-accumulator.ts';
import { withNamedServers } from './named-servers.ts';
import { openai } from './openai.ts';
import type { Protocol, Window } from './protocol.ts';
import { windowMessages } from './window-messages.ts';

const FORMAT = 'anthropic';
/**
 * Endings with which a response without content is not stored as an answer. `cutOff` is among them
 * because a request with `max_tokens: 0` only fills the prompt cache.
 */
const UNANSWERED: readonly Ending[] = ['refused', 'filtered', 'cutOff', 'interrupted'];

export const messages: Protocol = {
  // Servers that offer both APIs often use OpenAI's errors and headers in the Messages API too.
  ...openai,
  api: 'messages',
  path: '/messages',
  format: FORMAT,
  member: 'messages',
  hasOutput: ({ content }) => blocksOf(content).some((block) => asObject(block)['text'] !== ''),

  messagesOf(request) {
    const parts = promptBlocks(request.fields['system']).map(withoutBreakpoints);
    const prompt = parts.length === 0 ? [] : [{ role: 'system', parts }];
    // A request that continues a `thread` may resume a paused turn without sending any message.
    const continuesThread = asObject(request.fields['thread'])['type'] === 'continue';
    if (continuesThread && request.messages.length === 0 && !('messages' in request.fields))
      return prompt;
    return messagesWithRoles(request, sentMessageOf, prompt);
  },
  stateOf: () => ({ previous: null, conversation: null, isKept: false }),
  userOf({ metadata }) {
    const id = isObject(metadata) ? metadata['user_id'] : null;
    if (typeof id !== 'string') return null;
    // Claude Code's `user_id` is JSON that includes the session's id. Take only the account or
    // device, so that the user stays the same across sessions.
    const ids = id.startsWith('{') && !mayBeWide(id) ? parseOr(id, null) : null;
    const own = isObject(ids) && (ids['account_uuid'] || ids['device_id']);
    return typeof own === 'string' ? own : id;
  },
  roomOf: ({ max_tokens, tools }) => openai.roomOf({ max_tokens, tools }),

  leastTokensOf(list, request) {
    const isCompacted = list.some(({ value }) => blocksOf(value['content']).some(isCompaction));
    // The model may no longer read a system message with `clear_at`.
    const read = list.filter(({ value }) => value['clear_at'] !== 'next_user_message');
    return isCompacted ? 0 : openai.leastTokensOf(read, request);
  },

  // A `thread` asks the provider to keep the history. Here the store keeps it, so remove that.
  changesOf: () => ({ thread: undefined }),
  usageRequestOf: () => ({}),
  withWindow(request, window) {
    const system = systemOf(request.fields, window);
    const fields = system === null ? {} : { system };
    const changed = { fields: { ...request.fields, ...fields }, messages: request.messages };
    const shown = windowMessages(validWindow(window, request), changed, sentMessageOf);
    const placed = withNotesPlaced(withNamedServers(shown, request));
    const isDue = window.fields.cache_due === true;
    return { fields, messages: isDue ? withEndBreakpoint(placed, request) : placed };
  },
  validCut,
  withFreshThinking,
  isPaused: ({ stop_reason }) => endingOf(stop_reason) === 'paused',
  resumeTokenIn(members) {
    const { resumption, fallback_credit_token: credit } = asObject(
      members['stop_details'] ?? members,
    );
    const token = asObject(resumption)['token'] ?? asObject(credit)['token'] ?? credit;
    return typeof token === 'string' ? token : undefined;
  },

  ownOf: () => ({}),
  accumulator: () => new MessageAccumulator(),
  isOpening: ({ type }) => type === 'message_start' || type === 'ping',
  isLast: ({ event, data }) => event === 'message_stop' || data === '[DONE]',
  errorEvent({ code, message }) {
    const type = code.endsWith('_error') ? code : 'api_error';
    return eventOf({ type: 'error', error: { type, message, details: { error_code: code } } });
  },

  answerOf(response) {
    const { content, ...head } = redactedResponse(response);
    if (openai.stopErrorOf(head) !== null && !messages.hasOutput({ content })) return null;
    const ending = endingOf(head['stop_reason']);
    if (!Array.isArray(content) || ending === 'discarded') return null;
    if (content.length === 0 && UNANSWERED.includes(ending)) return null;
    const message = { role: 'assistant', content };
    const spelt = { for: FORMAT, message, isAnswer: true } as const;
    return { messages: [withSpelling({ ...messageOf(message), spelt })], head };
  },
  responseOf({ messages: [stored], head }) {
    const parts = stored?.parts ?? [];
    return {
      ...head,
      content: speltMessageOf(stored?.metadata, parts)?.message['content'] ?? parts,
    };
  },
  eventsOf,
};

function sentMessageOf(wire: WireMessage): SentMessage {
  const message = redactedMessage(wire);
  const stored = messageOf(message);
  // Few models accept the role `system` within `messages`, so a window sends a message with that
  // role only if its spelling says so. Hence even a plain system message needs a spelling.
  const isPlain = isPlainMessage(message) && ['user', 'assistant'].includes(stored.role);
  return isPlain ? stored : { ...stored, spelt: { for: FORMAT, message } };
}

/**
 * Converts a message to its stored form. It accepts any object, because validation is left to the
 * upstream. Cache breakpoints move from request to request, so they are removed from the parts and
 * preserved only in the spelling.
 */
function messageOf({ role, content }: JsonObject): ItemMessage {
  return {
    role: stringFrom(role),
    parts: blocksOf(content).map(typedPart).map(withoutBreakpoints),
  };
}

/** The blocks of `system` that the model reads. */
function promptBlocks(system: unknown): JsonObject[] {
  const blocks = blocksOf(system).map(typedPart);
  return blocks.filter(({ text }) => text !== '' && !isAttribution(text));
}

/**
 * The window's system prompt. Null if there is none, or if the request has the same text: the
 * request's `system` is then sent, with its own cache breakpoints.
 */
function systemOf({ system }: JsonObject, { fields }: Window): readonly JsonObject[] | null {
  const stored = fields.system ?? null;
  const textOf = (blocks: readonly JsonObject[]) =>
    blocks.map(({ text }) => stringFrom(text ?? '')).join('\n\n');
  return stored === null || textOf(stored) === textOf(promptBlocks(system)) ? null : stored;
}
