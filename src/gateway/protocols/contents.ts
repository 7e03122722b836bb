/**
 * Contents: the texts and files in the messages of any API. An omitted content is replaced by a
 * note, so that roles, tool calls and results stay in place and the request stays valid.
 */
import {
  asObject,
  isJson,
  isObject,
  listIn,
  stringFrom,
  type JsonObject,
} from '../../base/json.ts';
import { afterLastAnswer } from '../../messages/must-keep.ts';
import { speakerNamed } from '../../messages/roles.ts';
import { WireMessage, type MessageList } from '../../ingest/index.ts';
import { endingOf, type Medium } from '../../models/index.ts';
import { SUMMARY_PREFIX } from '../../reads/index.ts';
import { CACHE_CONTROL } from './cache-breakpoints.ts';
import { stopReasonOf } from './openai.ts';

const NOTE = '[Left out: the model server has refused some earlier content.]';
const MEDIA = new Map<unknown, Medium>([
  ['image', 'image'],
  ['image_url', 'image'],
  ['input_image', 'image'],
  ['audio_url', 'audio'],
  ['input_audio', 'audio'],
  ['video_url', 'video'],
  ['input_video_reference', 'video'],
  ['document', 'document'],
  ['file', 'document'],
  ['input_file', 'document'],
  ['container_upload', 'document'],
]);
/** Members that hold a text or a list of blocks. */
const HOLDERS = ['content', 'output', 'reasoning_content'];
/** Members of a file block that hold the file's address, id or data, or an object with those. */
const SOURCES = /^(?:source|file|input_audio|(?:\w+_)?(?:url|data)|file_id|video_id)$/;
/**
 * Members that indicate a file of unknown token count in a block of any type, such as an image
 * given by its `file_id`.
 */
const UNCOUNTED = /^(?:file_(?:url|id|data)|video_(?:url|id)|audio_url|input_audio)$/;

export interface Content {
  readonly kind: Medium | 'text' | 'reasoning' | 'brokenCall';
  /**
   * The text, or a file's address, id or data. It identifies the content regardless of position.
   */
  readonly value: string;
  /** Index of its message. */
  readonly index: number;
}

type Drops = (kind: Content['kind'], value: string) => boolean;

export function contentsOf(list: MessageList): Content[] {
  const contents: Content[] = [];
  for (const [index, message] of list.entries()) {
    withNotes(message.value, (kind, value) => {
      contents.push({ kind, value, index });
      return false;
    });
  }
  return contents;
}

/** Whether the messages have a file whose tokens the store cannot estimate. */
export function hasUncounted(list: MessageList): boolean {
  return list.some(({ value }) => holdsUncounted(value));
}

/**
 * Replaces `contents` in the messages with notes, and removes those that are reasoning items.
 * Unaffected messages keep their original bytes.
 */
export function without(list: MessageList, contents: readonly Content[]): MessageList {
  const byIndex = Map.groupBy(contents, ({ index }) => index);
  let lacksReasoning = false;
  return list.flatMap((message, index) => {
    const values = new Set(byIndex.get(index)?.map(({ value }) => value));
    lacksReasoning &&= isAnswer(message) && message.value['type'] !== 'reasoning';
    if (values.size === 0 && !lacksReasoning) return message;
    const changed = withNotes(message.copy(), (_, value) => values.has(value));
    lacksReasoning ||= changed === null;
    if (changed === null) return [];
    // The Responses API rejects an item that has an id without the reasoning item that led to it.
    // So once that reasoning is removed, the id is removed too.
    return WireMessage.of(lacksReasoning ? { ...changed, id: undefined } : changed);
  });
}

/**
 * The messages after the last answer. Trailing assistant messages are a prefill (the beginning of
 * the next answer), and are included.
 */
export function unanswered(list: MessageList): MessageList {
  return [...afterLastAnswer(list.toReversed(), isAnswer)].toReversed();
}

/** Drops the prefill: trailing assistant messages, which begin the next answer. */
export function withoutPrefill(list: MessageList): MessageList {
  return list.slice(0, list.findLastIndex((message) => !isAnswer(message)) + 1);
}

/**
 * The last text of the newest user message without tool results. An agent's steps may follow it.
 */
export function newestQuestion(list: MessageList): string | undefined {
  const isResult = (block: unknown) => asObject(block)['type'] === 'tool_result';
  const question = list.findLast(
    ({ value }) => value['role'] === 'user' && !listIn(value['content']).some(isResult),
  );
  return question && contentsOf([question]).findLast(({ kind }) => kind === 'text')?.value;
}

/**
 * Whether the model has declined the request because of its input. `content_filter` after some
 * output normally concerns that output, and does not count. For Claude it does, because proxies
 * translate Claude's `refusal` to `content_filter`.
 */
export function isDeclined(
  response: JsonObject,
  { model, hasOutput }: { model: string; hasOutput: boolean },
): boolean {
  const ending = endingOf(stopReasonOf(response));
  const isClaude = /claude/i.test(`${model} ${response['model']}`);
  return ending === 'refused' || (ending === 'filtered' && (isClaude || !hasOutput));
}

/**
 * Searches only the members that hold blocks, because a tool's schema, its arguments or a citation
 * can have members with the same names as a file's.
 */
function holdsUncounted(held: unknown): boolean {
  if (Array.isArray(held)) return held.some(holdsUncounted);
  if (!isObject(held)) return false;
  const medium = MEDIA.get(held['type']);
  if (medium !== undefined && medium !== 'image') return true;
  if (Object.entries(held).some(([name, value]) => value && UNCOUNTED.test(name))) return true;
  return [...HOLDERS, 'source'].some((name) => holdsUncounted(held[name]));
}

function isAnswer({ value: { role, type } }: WireMessage): boolean {
  return role === undefined
    ? !/_(?:output|response)$/.test(stringFrom(type))
    : role === 'assistant';
}

/**
 * Replaces the contents that `drops` selects with notes. Returns null for a dropped reasoning item,
 * which is removed whole.
 */
function withNotes(message: JsonObject, drops: Drops): JsonObject | null {
  const { role, type, encrypted_content: encrypted } = message;
  if (type === 'reasoning')
    return typeof encrypted === 'string' && drops('reasoning', encrypted) ? null : message;
  if (role === undefined || speakerNamed(stringFrom(role)) !== 'system')
    return holderWithNotes(message, drops);
  // Of a system message only a summary may be omitted: a model without its instructions could do
  // harm.
  return holderWithNotes(
    message,
    (kind, value) => value.startsWith(SUMMARY_PREFIX) && drops(kind, value),
  );
}

/** Replaces the dropped contents of a message, a call or a result with notes. */
function holderWithNotes(holder: JsonObject, drops: Drops): JsonObject {
  const changed = { ...holder };
  for (const name of HOLDERS) {
    const held = holder[name];
    if (dropsText(held, drops)) changed[name] = NOTE;
    if (Array.isArray(held)) changed[name] = held.map((block) => blockWithNotes(block, drops));
  }
  const { arguments: given } = holder;
  if (
    typeof given === 'string' &&
    drops(isJson(given) && given.trim() !== 'null' ? 'text' : 'brokenCall', given)
  )
    changed['arguments'] = '{}';
  if (Array.isArray(holder['tool_calls']))
    changed['tool_calls'] = holder['tool_calls'].map((call) => blockWithNotes(call, drops));
  return changed;
}

function blockWithNotes(block: unknown, drops: Drops): unknown {
  if (!isObject(block)) return block;
  const { type, text, input, function: called } = block;
  const medium = MEDIA.get(type);
  if (medium !== undefined) {
    if (!drops(medium, sourceOf(block) ?? plainJson(block['source']))) return block;
    // Types that begin with `input_` belong to the Responses API, except for the `input_audio`
    // block of Chat Completions, which has a member of that name.
    const isOfResponses = stringFrom(type).startsWith('input_') && !('input_audio' in block);
    const textType = isOfResponses ? 'input_text' : 'text';
    return { type: textType, text: NOTE, [CACHE_CONTROL]: block[CACHE_CONTROL] };
  }
  if (type === 'tool_result') return holderWithNotes(block, drops);
  if (type === 'tool_use') return drops('text', plainJson(input)) ? { ...block, input: {} } : block;
  if (isObject(called)) return { ...block, function: holderWithNotes(called, drops) };
  if (!dropsText(text, drops)) return block;
  return { ...block, text: NOTE, citations: undefined, annotations: block['annotations'] && [] };
}

function dropsText(text: unknown, drops: Drops): boolean {
  return typeof text === 'string' && text.trim() !== '' && drops('text', text.trim());
}

function sourceOf(block: JsonObject): string | undefined {
  const [, source] =
    Object.entries(block).find(([name, value]) => value && SOURCES.test(name)) ?? [];
  if (isObject(source)) return sourceOf(source);
  return typeof source === 'string' ? source : undefined;
}

/**
 * Serialises a value with its numbers normalised. A message's `value` and its `copy()` represent
 * numbers differently, but must give the same text.
 */
function plainJson(value: unknown): string {
  return JSON.stringify(JSON.parse(JSON.stringify(value ?? null)));
}
