/** OpenAI's Chat Completions in the gateway. */
import { parseExact } from '../../base/exact-json.ts';
import {
  asObject,
  isObject,
  listIn,
  numberFrom,
  stringFrom,
  type JsonObject,
} from '../../base/json.ts';
import type { WireMessage } from '../../ingest/index.ts';
import { chatMessageOf, chatParts, hasValue, isValidField } from '../../messages/chat-messages.ts';
import { endingOf } from '../../models/index.ts';
import { isPlainMessage, speltMessageOf, type ItemMessage } from '../../providers/index.ts';
import { redactedMessage, redactedResponse } from '../../requests/index.ts';
import { ChatAccumulator } from './chat-stream-accumulator.ts';
import { LongTexts } from './long-texts.ts';
import { withKnownCalls } from './messages-cuts.ts';
import { withNamedServers } from './named-servers.ts';
import { openai } from './openai.ts';
import type { Protocol } from './protocol.ts';
import { messagesWithRoles, typedPart, withSpelling, type SentMessage } from './spelling.ts';
import { windowMessages } from './window-messages.ts';

type Fields = Record<string, unknown>;

const FORMAT = 'openai';

export const chatCompletions: Protocol = {
  ...openai,
  api: 'chat',
  path: '/chat/completions',
  format: FORMAT,
  member: 'messages',
  messagesOf: (request) => messagesWithRoles(request, sentMessageOf),
  stateOf: () => ({ previous: null, conversation: null, isKept: false }),
  changesOf: () => ({}),
  usageRequestOf(request) {
    if (!openai.isStreamed(request) || asksForUsage(request)) return {};
    const { stream_options: options } = request;
    return { stream_options: { ...(isObject(options) && options), include_usage: true } };
  },
  withWindow(request, window) {
    const shown = windowMessages(window, request, sentMessageOf);
    return { fields: {}, messages: withNamedServers(shown, request) };
  },
  // Some programs send Anthropic's tool blocks in this API, so a cut can orphan their results.
  validCut: ({ kept }) => withKnownCalls(kept),
  ownOf: () => ({}),
  accumulator(request) {
    const choiceCount = Math.max(1, numberFrom(request['n']) || 1);
    return new ChatAccumulator({ showsUsage: asksForUsage(request), choiceCount });
  },
  answerOf(response) {
    const { choices, ...head } = redactedResponse(response);
    const answers = listIn(choices).map(asObject).flatMap(storedChoice);
    const first = answers.find(({ message }) => message.parts.length > 0) ?? answers[0];
    if (first === undefined) return null;
    return {
      messages: [first.message],
      head: { ...head, finish_reason: first.finish_reason },
      ...(answers.length > 1 && { choices: answers.map(({ message }) => message) }),
    };
  },
  responseOf({ messages, head: { finish_reason, ...head } }) {
    const parts = messages.flatMap((stored) => stored.parts);
    const message = speltMessageOf(messages[0]?.metadata, parts)?.message ?? chatMessageOf(parts);
    return { ...head, choices: [{ index: 0, message, finish_reason }] };
  },
  eventsOf({ choices, usage, ...head }, request) {
    const { message: first, finish_reason } = firstChoice(choices);
    const message = asObject(first);
    const calls = message['tool_calls'];
    const tool_calls = Array.isArray(calls)
      ? calls.map((call: Fields, index) => ({ index, ...call }))
      : undefined;
    const chunks = [
      { choices: [{ index: 0, delta: { ...message, tool_calls }, finish_reason: null }] },
      { choices: [{ index: 0, delta: {}, finish_reason }] },
      ...(usage && asksForUsage(request) ? [{ choices: [], usage }] : []),
    ].map((chunk) => JSON.stringify({ ...head, object: 'chat.completion.chunk', ...chunk }));
    return [...chunks, '[DONE]'].map((data) => ({ data }));
  },
  errorEvent: (error) => ({ data: JSON.stringify({ error: { ...error, type: 'server_error' } }) }),
};

function asksForUsage({ stream_options: options }: JsonObject): boolean {
  return isObject(options) && options['include_usage'] === true;
}

function sentMessageOf(wire: WireMessage): SentMessage {
  const message = redactedMessage(wire);
  // Fast path: nearly all messages are plain text, and each request repeats the whole history.
  if (isPlainMessage(message)) {
    return { role: String(message['role']), parts: [{ type: 'text', text: message['content'] }] };
  }
  return { ...messageOf(message), spelt: { for: FORMAT, message } };
}

/**
 * Converts a message to its stored form. It accepts any object, because validation is left to the
 * upstream. Fields that map to no part are preserved only in the spelling.
 */
function messageOf(message: JsonObject): ItemMessage {
  const { role, content, function_call: legacy } = message;
  const fields: Fields = Object.fromEntries(
    Object.entries(message).filter(([name, value]) => isValidField(name, value)),
  );
  if (!isValidField('content', content)) fields['content'] = [content];
  // Store a legacy `function_call` as a tool call without an id, and the role `function` as `tool`,
  // so that a window keeps the call and its result together.
  if (isObject(legacy) && hasValue(legacy) && !hasValue(fields['tool_calls'])) {
    fields['tool_calls'] = [{ type: 'function', function: { arguments: '', ...legacy } }];
  }
  if (Array.isArray(fields['content'])) fields['content'] = fields['content'].map(typedPart);
  const texts = new LongTexts();
  const short = asObject(texts.takeOut(fields));
  const parts = chatParts(short, (field) => JSON.stringify(short[field]), '');
  return {
    role: role === 'function' ? 'tool' : stringFrom(role),
    parts: parts.map(({ json }) => typedPart(texts.putBack(parseExact(json)))),
  };
}

/**
 * Converts a choice to its stored form. Empty if it has no message, the provider has discarded it,
 * or a filter removed it all.
 */
function storedChoice({ message: given, finish_reason }: JsonObject) {
  const ending = endingOf(finish_reason);
  if (!isObject(given) || ending === 'discarded') return [];
  const answer = { ...given, role: 'assistant' };
  const message = withSpelling({
    ...messageOf({ ...answer, tool_call_id: null }),
    spelt: isPlainMessage(answer) ? undefined : { for: FORMAT, message: answer, isAnswer: true },
  });
  const isFiltered = ending === 'filtered' && message.parts.length === 0;
  return isFiltered ? [] : [{ message, finish_reason }];
}

function firstChoice(choices: unknown): JsonObject {
  return asObject(listIn(choices)[0]);
}
