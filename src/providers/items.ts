/**
 * Items of OpenAI's Responses and Conversations APIs, to stored messages and back. An item that came as one returns as it was; parts
 * in other layouts become messages, function calls and their outputs.
 * Short commands of the command line load this file, so it must not load the state machine.
 */
import { stringFrom } from '../base/json.ts';
import { speakerNamed } from '../messages/roles.ts';
import { classifyPart, PartRole, roleOfType } from '../messages/tool-parts.ts';
import { isBlank, mediaNote } from './conversation.ts';
import type { Content, Output } from './conversation.ts';
import { readContent } from './content.ts';
import { isObject, objectOf, stringOf } from './json.ts';
import type { JsonObject, StoredPart } from './json.ts';
import { readValue } from './native.ts';
import { contentOf, callName, readCall, readOutput } from './tools.ts';

export { UNANSWERED } from './tools.ts';

/** A message as appends take it. */
export interface ItemMessage {
  readonly id?: string;
  readonly role: string;
  readonly parts: readonly JsonObject[];
  readonly metadata?: JsonObject;
}

/** Parts of a message item that are shown as they were stored. */
const MESSAGE_PART = /^(input_\w+|output_text|refusal)$/;
/** Fields of such parts in the Agents SDK for JavaScript, which OpenAI refuses. */
export const AGENTS_FIELDS: readonly string[] = ['image', 'file', 'providerData', 'promptCacheBreakpoint'];
/** Types of items other than messages: BetaResponseInputItem of the package openai 7.83. */
const ITEM = /^((function|custom_tool|computer|web_search|file_search|code_interpreter|image_generation|local_shell|shell|multi_agent|apply_patch|tool_search|clock|video_metadata|video_read)_(call|output|call_output)|mcp_(call|list_tools|approval_request|approval_response)|program(_output)?|compaction(_trigger)?|agent_message|item_reference|additional_tools|configuration_update|reasoning_deadline|current_time_reminder)$/;

/** Metadata field of a message in the layout of a framework: by the layout's name, what it has beside role and parts. */
export const LAYOUT = 'fastpaca';
/** Metadata of a message whose only part is an item, of any type. Sessions of the Python client write the same. */
const WHOLE_ITEM = { [LAYOUT]: { openai: null } };

/** OpenAI refuses an item whose id begins otherwise. */
const PREFIXES: Readonly<Record<string, string>> = { message: 'msg', reasoning: 'rs', function_call: 'fc', function_call_output: 'fc', custom_tool_call: 'ctc', custom_tool_call_output: 'ctc', web_search_call: 'ws', file_search_call: 'fs', computer_call: 'cu', code_interpreter_call: 'ci', image_generation_call: 'ig', mcp_call: 'mcp' };

/** Start of the id of an item. */
export function itemPrefix({ type = 'message' }: JsonObject): string {
  return `${stringOf(PREFIXES, stringFrom(type)) || 'item'}_`;
}

/** Whether the id of a message is also that of its first item. OpenAI would refuse the ids of other frameworks. */
export function sharesId({ id, parts }: ItemMessage, item: JsonObject): boolean {
  if (id === undefined) return false;
  if (id === item['id'] || id.startsWith(itemPrefix(item))) return true;
  // Earlier versions took the id out of the part.
  return parts.length === 1 && item === parts[0] && item['id'] === undefined && /^(?!msg_)[a-z]+_/.test(id);
}

/** The message of an item; null if it is none. A given id also stays in the part or the metadata, unlike a generated one. */
export function messageOfItem(item: unknown): ItemMessage | null {
  if (!isObject(item)) return null;
  const { id, ...rest } = item;
  const named = typeof id === 'string' && id !== '' ? { id } : {};
  const isReference = 'id' in named && Object.values(rest).every((value) => value === null);
  if (isReference) return messageOfItem({ type: 'item_reference', id });
  if (rest['type'] !== undefined && rest['type'] !== 'message') {
    if (typeof rest['type'] !== 'string') return null;
    const role = rest['type'].endsWith('_output') ? 'tool' : 'assistant';
    return { ...named, role, parts: ['id' in named ? item : rest], metadata: WHOLE_ITEM };
  }
  const { type: _type, role, content, status, ...others } = rest;
  if (typeof role !== 'string') return null;
  const parts = typeof content === 'string' ? [{ type: role === 'assistant' ? 'output_text' : 'input_text', text: content }] : content;
  if (!Array.isArray(parts) || !parts.every(isObject)) return null;
  const extra = { ...named, ...(typeof status === 'string' && status !== 'completed' ? { status } : {}), ...others };
  if (Object.keys(extra).length === 0 && parts.length > 0) return { role, parts };
  return { ...named, role, parts, metadata: { [LAYOUT]: { openai: { type: 'message', status: 'completed', ...extra } } } };
}

/**
 * Items of a message, with given ids only; none if it has only reasoning in another layout. `isPlain`: only messages, function calls and
 * their outputs, whatever was stored. Reasoning and calls that OpenAI's servers run are left out. Without `hasInputs`, calls have no arguments.
 */
export function itemsOfMessage({ role: storedRole, parts, metadata = {} }: ItemMessage, { isPlain = false, hasInputs = true } = {}): JsonObject[] {
  const speaker = speakerNamed(storedRole);
  const role = speaker === 'system' && !isPlain ? storedRole : speaker === 'tool' ? 'user' : speaker;
  const layouts = isPlain ? {} : (objectOf(metadata, LAYOUT) ?? {});
  if (layouts['openai'] === null && parts.length === 1) return [...parts];
  const extra = objectOf(layouts, 'openai');
  const head = { ...extra, type: 'message', role, status: extra?.['status'] ?? 'completed' };
  if (extra !== null && parts.length === 0) return [{ ...head, content: [] }];
  const items: JsonObject[] = [];
  let content: JsonObject[] = [];
  // Calls of one step are parallel: their outputs follow the last of them.
  let outputs: OutputItem[] = [];
  const endContent = (): void => {
    if (content.length > 0) items.push({ ...head, content });
    content = [];
  };
  const endStep = (): void => {
    items.push(...outputs);
    outputs = [];
  };
  for (const stored of parts) {
    const part = readValue(stored);
    const { kind, value } = part;
    const whole = !isPlain && isItem(value) ? [value] : innerItems(part, { isPlain });
    const tool = whole === null ? toolItems(part, { role: storedRole, parts }, hasInputs) : null;
    if (whole !== null) {
      endContent();
      endStep();
      items.push(...whole);
    } else if (tool !== null) {
      endContent();
      if (tool.call !== null) items.push(tool.call);
      if (tool.output !== null) addOutput(outputs, tool.output, roleOfType(kind) === PartRole.none);
    } else {
      const shown = ITEM.test(kind) ? [] : contentParts(part, role, { isPlain });
      if (shown.length > 0 || kind === 'step-start') endStep();
      content.push(...shown);
    }
  }
  endContent();
  endStep();
  return items;
}

/** Fields that ResponseItem of the package openai requires, and ResponseInputItem does not. */
const LISTED_DEFAULTS: ReadonlyMap<unknown, JsonObject> = new Map<unknown, JsonObject>([
  ['function_call', { status: 'completed' }],
  ['function_call_output', { status: 'completed' }],
  ['custom_tool_call', { status: 'completed' }],
  ['custom_tool_call_output', { status: 'completed' }],
  ['computer_call_output', { status: 'completed' }],
  ['tool_search_call', { status: 'completed', call_id: null, execution: 'server' }],
  ['tool_search_output', { status: 'completed', call_id: null, execution: 'server' }],
  ['shell_call', { status: 'completed', environment: null }],
  ['shell_call_output', { status: 'completed', max_output_length: null }],
  ['video_metadata_call_output', { execution: 'client' }],
  ['output_text', { annotations: [] }],
  ['input_image', { detail: 'auto' }],
]);
/** By the type of an item, the field that may list parts. */
const PART_LISTS: ReadonlyMap<unknown, string> = new Map([['message', 'content'], ['function_call_output', 'output'], ['custom_tool_call_output', 'output']]);

/** An item or one of its parts, with the fields that strict clients require in a listing. Models get the stored item instead. */
export function asListed(item: JsonObject): JsonObject {
  const listed: Record<string, unknown> = { ...item };
  for (const [field, value] of Object.entries(LISTED_DEFAULTS.get(item['type']) ?? {})) listed[field] ??= value;
  const field = PART_LISTS.get(item['type']);
  if (field === undefined) return listed;
  const parts = item[field];
  if (Array.isArray(parts)) listed[field] = parts.map((part: unknown) => (isObject(part) ? asListed(part) : part));
  return listed;
}

export function isItem(value: JsonObject): boolean {
  const kind = stringOf(value, 'type');
  // The Agents SDK for JavaScript has calls of the same name in a layout of its own.
  return kind === 'reasoning' ? Array.isArray(value['summary']) : ITEM.test(kind) && value['callId'] === undefined;
}

/** Whether a part is a text of which no window shows anything, in any format. */
export function isEmptyText(stored: JsonObject): boolean {
  // Fast path: most parts are plain texts, and reading one would serialise it.
  const { type, text, part_kind: partKind } = stored;
  if (type === 'text' && partKind === undefined && typeof text === 'string' && !isBlank(text)) return false;
  // A format may pass on other fields, such as a signature, citations or audio.
  const isBare = Object.entries(stored).every(([name, value]) => TEXT_FIELDS.has(name) || value === null);
  if (!isBare) return false;
  const part = readValue(stored);
  return part.kind === 'text' && classifyPart(stored).role === PartRole.none && readContent(part).length === 0;
}

const TEXT_FIELDS: ReadonlySet<string> = new Set(['type', 'part_kind', 'text', 'content', 'state', 'cache_control']);

/** Whether no reader knows a part, so that windows show its JSON text. */
export function isShownAsJson(stored: JsonObject): boolean {
  if (stored['type'] === 'text' && typeof stored['text'] === 'string') return false;
  if (isItem(stored) || classifyPart(stored).role !== PartRole.none) return false;
  const part = readValue(stored);
  if (innerItems(part, { isPlain: true }) !== null) return false;
  return readContent(part).some((each) => each.type === 'text' && each.text === part.text);
}

/** Items of a message inside a part: one of the Responses API, or what the user of the AI SDK said to a running agent. */
function innerItems({ kind, value }: StoredPart, options: { readonly isPlain: boolean }): JsonObject[] | null {
  if (kind !== 'message' && kind !== 'steering-message') return null;
  const message = messageOfItem(kind === 'message' ? value : { role: 'user', content: value['parts'] });
  return message === null ? null : itemsOfMessage(message, options);
}

function contentParts(part: StoredPart, role: string, { isPlain }: { readonly isPlain: boolean }): JsonObject[] {
  const isExact = MESSAGE_PART.test(part.kind) && !AGENTS_FIELDS.some((field) => part.value[field] !== undefined);
  return isExact && !isPlain ? [part.value] : readContent(part).flatMap((each) => (each.type === 'reasoning' ? [] : [messagePart(each, role)]));
}

interface OutputItem extends JsonObject {
  readonly call_id: string;
  readonly output: string | JsonObject[];
}

/** Function call and output of a part; null for content. */
function toolItems(part: StoredPart, message: ItemMessage, hasInput: boolean): { readonly call: JsonObject | null; readonly output: OutputItem | null } | null {
  const { kind, value } = part;
  const { role, callId } = kind === 'mcp_call' ? { role: PartRole.both, callId: stringOf(value, 'id') } : classifyPart(value, 'tool_call_id' in value ? message : undefined);
  if (role === PartRole.none || callId === '' || kind.includes('approval')) return null;
  const input = hasInput && role !== PartRole.result ? readCall(part).input : '';
  const call = { type: 'function_call', call_id: callId, name: callName(part), arguments: input, status: 'completed' };
  return { call: role === PartRole.result ? null : call, output: role === PartRole.call ? null : outputItem(callId, readOutput(part)) };
}

function outputItem(callId: string, output: Output): OutputItem {
  const isText = output.form === 'text' || output.form === 'json';
  const isFailed = output.form === 'denied' || output.failed;
  return { type: 'function_call_output', call_id: callId, output: isText ? output.text : contentOf(output).map((each) => messagePart(each, 'user')), status: isFailed ? 'incomplete' : 'completed' };
}

/** Each part of a tool message names the call. Together they are one output, which grows in place: there can be thousands. */
function addOutput(outputs: OutputItem[], item: OutputItem, isContent: boolean): void {
  const last = outputs.at(-1);
  if (!isContent || last?.call_id !== item.call_id) return void outputs.push(item);
  const output = outputParts(last);
  for (const part of outputParts(item)) output.push(part);
  outputs.splice(-1, 1, { ...item, output });
}

function outputParts({ output }: OutputItem): JsonObject[] {
  return typeof output === 'string' ? [{ type: 'input_text', text: output }] : output;
}

/** A recording in the layout of the Responses API. Chat Completions has another under the same type. */
export function isInputAudio({ kind, value }: StoredPart): boolean {
  return kind === 'input_audio' && ('audio_url' in value || 'file_id' in value);
}

export function messagePart(content: Content, role: string): JsonObject {
  if (content.type === 'text') return textPart(content.text, role);
  const { kind, data, url, mediaType, name, detail, fileIds: { openai: fileId = '' } } = content;
  // Stored keys of items (src/messages/item-keys.ts) have the JSON of such a recording.
  if (isInputAudio(content.part)) return textPart(content.part.text, role);
  // OpenAI takes no files in answers, and none that are stored elsewhere.
  if (role === 'assistant' || kind === 'audio' || (fileId === '' && data === '' && url === '')) return textPart(mediaNote(content), role);
  const address = data === '' ? url : `data:${mediaType};base64,${data}`;
  if (kind === 'image') return { type: 'input_image', detail: detail === '' ? 'auto' : detail, ...(fileId === '' ? { image_url: address } : { file_id: fileId }) };
  const source = fileId !== '' ? { file_id: fileId } : data === '' ? { file_url: url } : { file_data: address };
  return { type: 'input_file', ...source, ...(name === '' ? {} : { filename: name }) };
}

function textPart(text: string, role: string): JsonObject {
  return role === 'assistant' ? { type: 'output_text', text, annotations: [] } : { type: 'input_text', text };
}
