/** OpenAI's Chat Completions in the gateway. Of several choices, the first is stored. */
import { isObject, type JsonObject } from '../../base/json.ts';
import { assertChatMessage, chatParts } from '../../base/parts/chat-messages.ts';
import { CHAT_FIELDS } from '../../base/parts/part-types.ts';
import { invalid } from '../../base/validation.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { openai } from './openai.ts';
import type { Accumulator, Protocol } from './protocol.ts';

type Fields = Record<string, unknown>;

/** Members of a delta that arrive in pieces. A later value replaces any other. */
const GROWING =
  /^(?:content|refusal|reasoning(?:_content)?|arguments|input|text|summary|thinking|transcript|data)$/;

export const chatCompletions: Protocol = {
  ...openai,
  path: '/chat/completions',
  format: 'openai',
  member: 'messages',
  messagesOf({ messages }) {
    if (Array.isArray(messages) && messages.length > 0) {
      return messages.map((message, i) => messageOf(message, `messages[${i}]`));
    }
    throw invalid('messages', 'messages must be a list with at least one message.');
  },
  stateOf: () => ({ previous: null, conversation: null, beginsContext: false }),
  changesOf: () => ({}),
  usageRequestOf(request) {
    if (!openai.isStreamed(request) || asksForUsage(request)) return {};
    const { stream_options: options } = request;
    return { stream_options: { ...(isObject(options) && options), include_usage: true } };
  },
  withWindow: (_request, { messages }) => ({ messages }),
  ownOf: () => ({}),
  withOwn: (response) => response,
  accumulator: (request) => new ChatAccumulator(asksForUsage(request)),
  answerOf({ choices, ...head }) {
    const { message, finish_reason } = Object(Array.isArray(choices) ? choices[0] : null);
    if (!isObject(message)) return null;
    const stored = messageOf({ ...message, role: 'assistant' }, 'choices[0].message');
    return { messages: [stored], head: { ...head, finish_reason } };
  },
  responseOf({ messages, head: { finish_reason, ...head } }) {
    const message = chatMessageOf(messages.flatMap(({ parts }) => parts));
    return { ...head, choices: [{ index: 0, message, finish_reason }] };
  },
  eventsOf({ choices, usage, ...head }, request) {
    const [{ message, finish_reason }] = Object(choices);
    const tool_calls = message.tool_calls?.map((call: Fields, index: number) => ({
      index,
      ...call,
    }));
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

/** Leaves out the fields that the store does not know. */
function messageOf(message: unknown, path: string): ItemMessage {
  if (!isObject(message) || typeof message['role'] !== 'string') {
    throw invalid(path, `${path} must be an object with a role.`);
  }
  const { role, content } = message;
  // Nearly all messages of a history are like this, and a request has all of them again.
  if (typeof content === 'string' && content !== '' && Object.keys(message).length === 2) {
    return { role, parts: [{ type: 'text', text: content }] };
  }
  assertChatMessage(message, path);
  const parts = chatParts(message, (field) => JSON.stringify(message[field]), path).map(
    ({ json }) => JSON.parse(json),
  );
  if (parts.every(isObject)) return { role, parts };
  throw invalid(`${path}.content`, `${path}.content must be a string or a list of objects.`);
}

/** The reverse of `chatParts`, for an answer. */
function chatMessageOf(parts: readonly JsonObject[]): JsonObject {
  const message: Fields = { role: 'assistant', content: null };
  for (const { [CHAT_FIELDS]: fields, ...part } of parts) {
    const { type, text, refusal } = part;
    for (const [name, value] of Object.entries(Object(fields))) {
      message[name] = type === 'reasoning' && value === true ? text : value;
    }
    if (type === 'text') merge(message, { content: text });
    else if (type === 'refusal') merge(message, { refusal });
    else if (type === 'function' || type === 'custom') merge(message, { tool_calls: [part] });
  }
  return message;
}

class ChatAccumulator implements Accumulator {
  hasOutput = false;
  readonly #showsUsage: boolean;
  readonly #head: Fields = {};
  readonly #message: Fields = {};
  #finishReason: unknown = null;

  constructor(showsUsage: boolean) {
    this.#showsUsage = showsUsage;
  }

  get isComplete(): boolean {
    return this.#finishReason !== null;
  }

  add(chunk: JsonObject): JsonObject | null {
    const { choices, ...head } = chunk;
    for (const [name, value] of Object.entries(head)) if (value) this.#head[name] = value;
    const all: Fields[] = Array.isArray(choices) ? choices.filter(isObject) : [];
    const { delta, finish_reason: reason } = all.find(({ index }) => !index) ?? {};
    if (isObject(delta)) {
      merge(this.#message, delta);
      this.hasOutput ||= Object.entries(delta).some(([name, value]) => name !== 'role' && value);
    }
    this.#finishReason ??= reason || null;
    return all.length === 0 && head['usage'] && !this.#showsUsage ? null : chunk;
  }

  response(isComplete: boolean): JsonObject {
    const { tool_calls: calls, content = null, ...others } = this.#message;
    const tool_calls = Array.isArray(calls) ? calls.map(withoutIndex) : null;
    const message = isComplete ? { ...others, content, tool_calls } : { content };
    const choices = [{ index: 0, message, finish_reason: this.#finishReason }];
    return { ...this.#head, object: 'chat.completion', choices };
  }
}

function withoutIndex(call: unknown): unknown {
  if (!isObject(call)) return call;
  const { index: _, ...others } = call;
  return others;
}

/**
 * Adds a delta. Elements of lists belong together if they have the same `index` and no other id.
 * The accumulator of the package openai would keep only the last piece of other servers' reasoning.
 */
function merge(whole: Fields, delta: JsonObject): void {
  for (const [name, value] of Object.entries(delta)) {
    const before = Object.hasOwn(whole, name) ? whole[name] : undefined;
    if (value == null || name === '__proto__' || (value === '' && before !== undefined)) continue;
    const add = name === 'tool_calls' ? mergeCall : mergeElement;
    if (Array.isArray(value)) whole[name] = value.reduce(add, Array.isArray(before) ? before : []);
    else if (isObject(value)) merge((whole[name] = isObject(before) ? before : {}), value);
    else whole[name] = typeof before === 'string' && GROWING.test(name) ? before + value : value;
  }
}

/** Gemini sends no `index`. A piece that begins no call then continues the last one. */
function mergeCall(calls: Fields[], piece: JsonObject): Fields[] {
  const last = calls.at(-1);
  if (last === undefined || !isObject(piece) || piece['index'] != null)
    return mergeElement(calls, piece);
  const begins = piece['id'] ? piece['id'] !== last['id'] : Object(piece['function']).name;
  if (begins) calls.push(structuredClone(piece));
  else merge(last, piece);
  return calls;
}

function mergeElement(list: Fields[], element: Fields): Fields[] {
  const agrees = (other: Fields, name: string) =>
    !element[name] || !other[name] || other[name] === element[name];
  const isSame = (other: Fields) =>
    other['index'] === element['index'] && agrees(other, 'id') && agrees(other, 'type');
  const known = element?.['index'] === undefined ? undefined : list.findLast(isSame);
  if (known === undefined) list.push(structuredClone(element));
  else merge(known, element);
  return list;
}
