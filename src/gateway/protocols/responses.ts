/**
 * OpenAI's Responses API in the gateway. The store keeps the conversation's state, so the upstream
 * is asked to keep none.
 */
import { ApiError } from '../../base/errors.ts';
import { parseExact } from '../../base/exact-json.ts';
import { asObject, isObject, listIn, stringFrom, type JsonObject } from '../../base/json.ts';
import { lazyMap } from '../lazy-map.ts';
import { hasValue } from '../../messages/chat-messages.ts';
import { newResponseId, placeOfResponse } from '../../base/response-ids.ts';
import { invalid } from '../../base/validation.ts';
import type { WireMessage } from '../../ingest/index.ts';
import {
  isPlainMessage,
  itemsOfMessage,
  messageOfItem,
  speltMessageOf,
  type ItemMessage,
  type SpeltMessage,
} from '../../providers/index.ts';
import { endingOf } from '../../models/index.ts';
import { redactedMessage, redactedResponse } from '../../requests/index.ts';
import { isAbridged } from '../plan/item-references.ts';
import { withNamedServers } from './named-servers.ts';
import { isEcho } from '../relay/echoes.ts';
import { openai, stopReasonOf } from './openai.ts';
import type { Protocol, RequestState } from './protocol.ts';
import { ResponseAccumulator, withOwn } from './responses-stream-accumulator.ts';
import { typedPart, withSpelling, type SentMessage } from './spelling.ts';
import { windowMessages } from './window-messages.ts';

const FORMAT = 'openai-responses';
/** Members of a response that repeat its request, each with its empty value. */
const REPEATED = { tools: [], instructions: null, prompt: null };
const REASONING = 'reasoning.encrypted_content';
/**
 * OpenAI's reasoning models. For any other model, OpenAI rejects a request to include REASONING.
 */
const THINKS = /^(?:o\d|gpt-[5-9])(?!.*chat)/;
/** Removes the members that name a conversation of the store. */
export const WITHOUT_STATE = { previous_response_id: undefined, conversation: undefined };

type ReadItem = ItemMessage & { readonly spelt: SpeltMessage };
type TypedEvent = JsonObject & { readonly type: string };

export const responses: Protocol = {
  ...openai,
  api: 'responses',
  path: '/responses',
  format: FORMAT,
  member: 'input',
  messagesOf({ fields: { input = '' }, messages }) {
    if (typeof input !== 'string')
      throw invalid('input', 'input must be a string or a list of items.');
    const read = itemReader({ isAnswer: undefined });
    return lazyMap(messages, (message, i) => {
      const { value } = message;
      if (value['type'] ?? value['role'] ?? value['id'])
        return read(message.converted(sentItemOf), i);
      throw invalid(`input[${i}]`, `input[${i}] must have a role and content, or another type.`);
    });
  },
  stateOf,
  changesOf({ model, include }) {
    const given = Array.isArray(include) ? include : [];
    const needsReasoning = THINKS.test(stringFrom(model)) && !given.includes(REASONING);
    const stateless = { store: false, ...WITHOUT_STATE };
    return needsReasoning ? { ...stateless, include: [...given, REASONING] } : stateless;
  },
  usageRequestOf: () => ({}),
  withWindow({ fields, messages: items }, window) {
    // A request may refer to an item by its id alone. The upstream stores no items, so use only the
    // window's messages then, which have the full content.
    const sent = items.some(({ value }) => isAbridged(value)) ? [] : items;
    const shown = windowMessages(window, { fields, messages: sent }, sentItemOf);
    const messages = withNamedServers(shown, { fields, messages: items });
    const stored = window.fields.instructions;
    if (!stored) return { fields: {}, messages };
    const both = [fields['instructions'], stored].filter((text) => typeof text === 'string');
    return { fields: { instructions: both.join('\n\n') }, messages };
  },
  afterWindow({ fields, messages: added }, window) {
    const answered = new Set(added.filter(isOutput).map(({ value }) => value['call_id']));
    // A window has a placeholder output for each unanswered tool call. Drop the placeholder if the
    // request brings the real output.
    const stays = (item: WireMessage) => !isOutput(item) || !answered.has(item.value['call_id']);
    const messages = [...window.messages.filter(stays), ...added];
    return responses.withWindow({ fields, messages: [] }, { ...window, messages });
  },
  ownOf({ previous_response_id = null, conversation, store = true }, { context, seq }) {
    const named = conversation == null ? {} : { conversation: { id: context } };
    return { id: newResponseId(context, seq), previous_response_id, store, ...named };
  },
  accumulator: ({ model }, own) => new ResponseAccumulator(model, own),
  errorOf(chunk) {
    const { type, response } = chunk;
    if (type === 'error') return openai.errorOf(chunk) ?? chunk;
    if (type === 'response.failed') return (isObject(response) && openai.errorOf(response)) || {};
    return openai.errorOf(chunk);
  },
  withOwn,
  answerOf(response) {
    const { output, ...head } = redactedResponse(withoutRepeated(response));
    if (!Array.isArray(output) || endingOf(stopReasonOf(head)) === 'discarded') return null;
    const messages = output
      .filter(isObject)
      .map(withItem)
      .map(itemReader({ isAnswer: true }))
      .map(withSpelling);
    return { messages, head: { ...head, output: [] } };
  },
  repeated: Object.keys(REPEATED),
  forReaders(json) {
    if (!json.includes('"response"')) return json;
    const chunk = parseExact<JsonObject>(json);
    const { response } = chunk;
    if (!isObject(response)) return json;
    return JSON.stringify({ ...chunk, response: withoutRepeated(response) });
  },
  responseOf: ({ messages, head }) => ({
    ...head,
    // Receipts from earlier releases have each item's id and member order in `head.output`.
    output: messages
      .flatMap(itemsOf)
      .map((item, i) => ({ ...asObject(listIn(head['output'])[i]), ...item })),
  }),
  eventsOf(response) {
    const started = { ...response, status: 'in_progress', output: [], usage: null };
    const events = [
      { type: 'response.created', response: started },
      ...(response['output'] as JsonObject[]).flatMap(eventsOfItem),
      { type: `response.${stringFrom(response['status'] ?? 'completed')}`, response },
    ];
    return events.map((event, sequence_number) => ({
      event: event.type,
      data: JSON.stringify({ ...event, sequence_number }),
    }));
  },
  errorEvent: (error) => ({
    event: 'error',
    data: JSON.stringify({ type: 'error', ...error, error: { ...error, type: 'server_error' } }),
  }),
};

function withoutRepeated(response: JsonObject): JsonObject {
  const emptied = Object.entries(REPEATED).filter(([name]) => hasValue(response[name]));
  const echoes = Object.keys(response).filter((name) => isEcho(response[name]));
  return {
    ...response,
    ...Object.fromEntries([...echoes.map((name) => [name, null]), ...emptied]),
  };
}

function isOutput({ value: { type } }: WireMessage): boolean {
  return stringFrom(type).endsWith('_output');
}

function stateOf(request: JsonObject): RequestState {
  const { previous_response_id: previous = null, conversation: given, store, background } = request;
  const conversation = (isObject(given) ? given['id'] : given) ?? null;
  if (background === true) {
    throw invalid(
      'background',
      'background is not supported. Stream the response, and follow its draft to resume it.',
    );
  }
  if (conversation !== null && typeof conversation !== 'string') {
    throw invalid('conversation', 'conversation must be the id of a conversation.');
  }
  if (previous !== null && conversation !== null) {
    throw invalid('conversation', 'Send either conversation or previous_response_id, not both.');
  }
  if (previous !== null && (typeof previous !== 'string' || placeOfResponse(previous) === null)) {
    throw new ApiError('not_found', 'previous_response_id names no response of this store.', {
      path: 'previous_response_id',
    });
  }
  return { previous, conversation, isKept: store !== false };
}

function eventsOfItem(item: JsonObject, output_index: number): TypedEvent[] {
  const parts: JsonObject[] =
    item['type'] === 'message' ? [item['content']].flat().filter(isObject) : [];
  const texts = parts.flatMap((part, content_index): TypedEvent[] => {
    const at = { item_id: item['id'], output_index, content_index };
    if (part['type'] !== 'output_text')
      return [{ type: 'response.content_part.added', ...at, part }];
    return [
      { type: 'response.content_part.added', ...at, part: { ...part, text: '' } },
      { type: 'response.output_text.delta', ...at, delta: part['text'] },
    ];
  });
  const empty = parts.length > 0 ? { ...item, content: [] } : item;
  const added = { type: 'response.output_item.added', output_index, item: empty };
  const done = { type: 'response.output_item.done', output_index, item };
  return [added, ...texts, done];
}

/**
 * Returns a parser for items. It must get the items of one answer in order, because it tracks which
 * of them follow a reasoning item.
 */
function itemReader({ isAnswer }: { readonly isAnswer: true | undefined }) {
  const afterReasoning = new Set<number>();
  return ({ spelt: { message: item }, ...stored }: ReadItem, index: number): SentMessage => {
    const followsReasoning =
      (stored.role === 'assistant' && afterReasoning.has(index)) || undefined;
    if (followsReasoning || item['type'] === 'reasoning') afterReasoning.add(index + 1);
    const spelt = { for: FORMAT, message: item, isAnswer, followsReasoning };
    return !isAnswer && isPlainMessage(item) ? stored : { ...stored, spelt };
  };
}

function sentItemOf(wire: WireMessage): ReadItem {
  return withItem(redactedMessage(wire));
}

function withItem(item: JsonObject): ReadItem {
  return { ...messageOf(item), spelt: { for: FORMAT, message: item } };
}

function itemsOf(stored: ItemMessage): JsonObject[] {
  const spelt = speltMessageOf(stored.metadata, stored.parts);
  return spelt === null ? itemsOfMessage(stored) : [spelt.message];
}

/**
 * Converts an item to its stored form. It accepts any object, because validation is left to the
 * upstream.
 */
function messageOf(item: JsonObject): ItemMessage {
  const { type, role, content } = item;
  const stored = role === '' ? null : messageOfItem(item);
  if (stored !== null) return { ...stored, parts: stored.parts.map(typedPart) };
  if (type != null && type !== 'message') return { role: 'assistant', parts: [typedPart(item)] };
  const speaker = typeof role === 'string' && role !== '' ? role : 'assistant';
  const parts = [content ?? []].flat().map(typedPart);
  return (
    messageOfItem({ ...item, type: 'message', role: speaker, content: parts }) ?? {
      role: speaker,
      parts,
    }
  );
}
