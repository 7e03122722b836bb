/**
 * The texts and files in the messages of any API. Each can be replaced by a note, so roles, calls and
 * results stay in their places and the request stays valid.
 */
import {
  asObject,
  isObject,
  listIn,
  parseOr,
  stringFrom,
  type JsonObject,
} from '../../base/json.ts';
import { speakerNamed } from '../../messages/roles.ts';
import { WireMessage, type MessageList } from '../../ingest/index.ts';
import type { Medium } from '../../models/index.ts';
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
/** Members with a text or a list of blocks. */
const HOLDERS = ['content', 'output', 'reasoning_content'];
/** Members of a file's block that have its address, its id or its data, or an object with them. */
const SOURCES = /^(?:source|file|input_audio|(?:\w+_)?(?:url|data)|file_id|video_id)$/;
/** Members that show a file of unknown size in a block of any type, such as an image by its id. */
const UNCOUNTED = /^(?:file_(?:url|id|data)|video_(?:url|id)|audio_url|input_audio)$/;

export interface Content {
  readonly kind: Medium | 'text' | 'reasoning' | 'brokenCall';
  /** The text, or a file's address, id or data. It is the same wherever the content stands. */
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

/** Whether the messages have a file whose tokens the store cannot tell. */
export function hasUncounted(list: MessageList): boolean {
  return list.some(({ value }) => holdsUncounted(value));
}

/** Messages without such a content keep their spelling. */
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
    // An item with an id needs the reasoning that led to it.
    return WireMessage.of(lacksReasoning ? { ...changed, id: undefined } : changed);
  });
}

/** The messages since the last answer. The first words of the next one may end them. */
export function unanswered(list: MessageList): MessageList {
  const end = list.findLastIndex((message) => !isAnswer(message));
  return list.slice(list.findLastIndex((message, i) => i < end && isAnswer(message)) + 1);
}

/** The messages without the first words of the next answer. */
export function withoutPrefill(list: MessageList): MessageList {
  return list.slice(0, list.findLastIndex((message) => !isAnswer(message)) + 1);
}

/** The last text of the user's newest message, which an agent's steps may follow. */
export function newestQuestion(list: MessageList): string | undefined {
  const isResult = (block: unknown) => asObject(block)['type'] === 'tool_result';
  const question = list.findLast(
    ({ value }) => value['role'] === 'user' && !listIn(value['content']).some(isResult),
  );
  return question && contentsOf([question]).findLast(({ kind }) => kind === 'text')?.value;
}

/** Whether the model has declined the request. After some words, `content_filter` is of the output, unless a proxy says it for Claude. */
export function isDeclined(
  response: JsonObject,
  { model, hasOutput }: { model: string; hasOutput: boolean },
): boolean {
  const reason = stopReasonOf(response);
  const isClaude = /claude/i.test(`${model} ${response['model']}`);
  return reason === 'refusal' || (reason === 'content_filter' && (isClaude || !hasOutput));
}

/** Looks only where blocks stand. A tool's schema, its arguments and a citation can have the same members. */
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

/** Null removes the message. */
function withNotes(message: JsonObject, drops: Drops): JsonObject | null {
  const { role, type, encrypted_content: encrypted } = message;
  if (type === 'reasoning')
    return typeof encrypted === 'string' && drops('reasoning', encrypted) ? null : message;
  if (role === undefined || speakerNamed(stringFrom(role)) !== 'system')
    return holderWithNotes(message, drops);
  // A model without its instructions could do harm.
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
    drops(parseOr(given, null) === null ? 'brokenCall' : 'text', given)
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
    // Chat Completions has `input_audio` too, with a member of that name.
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

/** The same for a message's value and its copy, which spell numbers differently. */
function plainJson(value: unknown): string {
  return JSON.stringify(JSON.parse(JSON.stringify(value ?? null)));
}
