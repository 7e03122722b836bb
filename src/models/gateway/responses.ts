/** OpenAI's Responses API in the gateway. The state is the store's, so the upstream keeps none. */
import { ApiError } from '../../base/errors.ts';
import { isObject, type JsonObject } from '../../base/json.ts';
import { newResponseId, placeOfResponse } from '../../base/response-ids.ts';
import { invalid } from '../../base/validation.ts';
import { itemsOfMessage, messageOfItem } from '../../providers/index.ts';
import { openai } from './openai.ts';
import type { Accumulator, Protocol, RequestState } from './protocol.ts';

const LAST_EVENT = /^response\.(?:completed|incomplete|failed)$/;
const REASONING = 'reasoning.encrypted_content';
/** OpenAI refuses to include reasoning for its other models. */
const THINKS = /^(?:o\d|gpt-[5-9])(?!.*chat)/;

type TypedEvent = JsonObject & { readonly type: string };

export const responses: Protocol = {
  ...openai,
  path: '/responses',
  format: 'openai-responses',
  member: 'input',
  messagesOf({ input = [] }) {
    const items = typeof input === 'string' ? [{ role: 'user', content: input }] : input;
    if (!Array.isArray(items)) throw invalid('input', 'input must be a string or a list of items.');
    return items.map((item, i) => {
      const message = messageOfItem(item);
      if (message !== null) return message;
      throw invalid(`input[${i}]`, `input[${i}] must have a role and content, or another type.`);
    });
  },
  stateOf,
  changesOf({ model, include }) {
    const given = Array.isArray(include) ? include : [];
    const needsReasoning = THINKS.test(String(model)) && !given.includes(REASONING);
    const stateless = { store: false, previous_response_id: undefined, conversation: undefined };
    return needsReasoning ? { ...stateless, include: [...given, REASONING] } : stateless;
  },
  usageRequestOf: () => ({}),
  withWindow({ instructions: given }, { messages: input, fields }) {
    if (!fields.instructions) return { input };
    const both = typeof given === 'string' ? [given, fields.instructions] : [fields.instructions];
    return { input, instructions: Buffer.from(JSON.stringify(both.join('\n\n'))) };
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
  answerOf({ output, ...head }) {
    if (!Array.isArray(output)) return null;
    const items: JsonObject[] = output.filter((item) => messageOfItem(item) !== null);
    // The outline has the order of each item's members, and the id that a message may have lost.
    const outline = items.map((item) => ({
      ...Object.fromEntries(Object.keys(item).map((name) => [name, null])),
      id: item['id'],
    }));
    const messages = items.flatMap((item) => messageOfItem(item) ?? []);
    return { messages, head: { ...head, output: outline } };
  },
  responseOf: ({ messages, head }) => ({
    ...head,
    output: messages
      .flatMap((message) => itemsOfMessage(message))
      .map((item, i) => ({ ...Object(head['output'])[i], ...item })),
  }),
  eventsOf(response) {
    const started = { ...response, status: 'in_progress', output: [], usage: null };
    const events = [
      { type: 'response.created', response: started },
      ...(response['output'] as JsonObject[]).flatMap(eventsOfItem),
      { type: `response.${response['status'] ?? 'completed'}`, response },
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
  return { previous, conversation, beginsContext: store !== false };
}

function eventsOfItem(item: JsonObject, output_index: number): TypedEvent[] {
  const parts: JsonObject[] = item['type'] === 'message' ? Object(item['content']) : [];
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

function withOwn(response: JsonObject, own: JsonObject): JsonObject {
  const { output } = response;
  return { ...response, ...(Array.isArray(output) && { output: output.map(withId) }), ...own };
}

/** llama.cpp's calls have no id, which the AI SDK requires. */
function withId(item: JsonObject): JsonObject {
  return item?.['call_id'] && !item['id'] ? { ...item, id: item['call_id'] } : item;
}

/** Adds the members that llama.cpp leaves out of its events, and that clients require. */
class ResponseAccumulator implements Accumulator {
  hasOutput = false;
  isComplete = false;
  readonly #own: JsonObject;
  readonly #items: unknown[] = [];
  readonly #indexes = new Map<unknown, number>();
  readonly #defaults: JsonObject;
  #response: JsonObject = {};
  #text = '';

  constructor(model: unknown, own: JsonObject) {
    this.#defaults = { created_at: Math.floor(Date.now() / 1000), model, output: [] };
    this.#own = own;
  }

  add(given: JsonObject): JsonObject {
    const chunk = 'output_index' in given ? given : this.#placed(given);
    const { type, response, delta, item } = chunk;
    if (type === 'response.output_text.delta') this.#text += String(delta);
    if (type === 'response.output_item.done') this.#items.push(item);
    this.hasOutput ||= delta !== undefined || this.#items.length > 0;
    if (!isObject(response)) return chunk;
    this.isComplete ||= LAST_EVENT.test(String(type));
    this.#response = { ...this.#defaults, ...withOwn(response, this.#own) };
    return { ...chunk, response: this.#response };
  }

  #placed(chunk: JsonObject): JsonObject {
    const item = isObject(chunk['item']) ? withId(chunk['item']) : undefined;
    const id = item?.['id'] ?? chunk['item_id'];
    if (id === undefined) return chunk;
    if (!this.#indexes.has(id)) this.#indexes.set(id, this.#indexes.size);
    // No event announces the part that takes the deltas of reasoning.
    const isBare = item?.['type'] === 'reasoning' && chunk['type'] === 'response.output_item.added';
    const shown = isBare ? { ...item, content: [{ type: 'reasoning_text', text: '' }] } : item;
    const inner = item ? { item: shown } : { content_index: chunk['content_index'] ?? 0 };
    return { ...chunk, output_index: this.#indexes.get(id), ...inner };
  }

  response(isComplete: boolean): JsonObject {
    const { output, status } = this.#response;
    if (isComplete) {
      // Some servers leave the items out of their last event.
      return {
        ...this.#response,
        output: Array.isArray(output) && output.length > 0 ? output : this.#items,
      };
    }
    const content = [{ type: 'output_text', text: this.#text, annotations: [] }];
    const said = { type: 'message', role: 'assistant', status: 'incomplete', content };
    const ending = status === 'failed' ? status : 'incomplete';
    return { ...this.#response, status: ending, output: this.#text === '' ? [] : [said] };
  }
}
