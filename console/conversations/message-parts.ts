/**
 * Reads messages for display, in the layouts of OpenAI, Anthropic, the AI SDK, LangChain and others. It is lenient: what it does not
 * know is shown as data. src/messages/tool-parts.ts says which parts are calls and results.
 */
import { isObject, type JsonObject as Fields } from '../../src/base/json.ts';
import { parseForText } from '../../src/base/exact-json.ts';
import { isStartNote, textsOf } from '../../src/messages/message-texts.ts';
import { asTyped } from '../../src/messages/native-parts.ts';
import { FILE_BLOCK, isPydanticFile, isPydanticPart } from '../../src/messages/part-types.ts';
import { isFailedResult } from '../../src/messages/tool-errors.ts';
import { classifyPart, INPUT_FIELDS, NESTING, OUTPUT_FIELDS, pairType, PartRole, roleOfType, toolNameOf } from '../../src/messages/tool-parts.ts';

export interface FileBlock {
  readonly type: 'file';
  readonly kind: 'image' | 'audio' | 'file';
  /** A link to an attachment, a data URL or a web address; '' if only the provider has the file. */
  readonly url: string;
  readonly mediaType: string;
  readonly name: string;
  /** Present if it is a value that a checkpointer of LangGraph has serialised. */
  readonly packing?: 'plain' | 'gzip';
}
export interface CallBlock {
  readonly type: 'call';
  /** '' if no result can name it. */
  readonly id: string;
  readonly name: string;
  readonly input: unknown;
  /** The result, if the part has it too. */
  readonly output: ResultBlock | null;
}
export interface ResultBlock {
  readonly type: 'result';
  readonly id: string;
  readonly blocks: readonly Block[];
  readonly isError: boolean;
}
export type Block =
  | { readonly type: 'text' | 'reasoning'; readonly text: string; /** A system prompt, whatever the role of its message. */ readonly isSystem?: true }
  | { readonly type: 'json'; readonly value: unknown }
  | FileBlock
  | CallBlock
  | ResultBlock;

const REASONING = /^(redacted[_-])?(reasoning|thinking)(_content)?$/;
const SOURCE = /^(source(-url|-document)?|(web_)?search_result)$/;
const UNSEEN = ['step-start', 'data-cache-point', 'data-empty'];

/** `role`: of their message. */
export function blocksOf(parts: readonly object[], role = ''): readonly Block[] {
  return (parts as Fields[]).flatMap((part) => {
    // AI SDK 4 has the fields of a call in a member.
    const whole = isObject(part['toolInvocation']) ? { ...part, ...part['toolInvocation'] } : part;
    return blocksOfPart(withType(whole), classifyPart(whole, { role, parts: parts as Fields[] }).callId);
  });
}

/** Also the files that no provider takes in a result. */
function isFileType(type: string): boolean {
  return FILE_BLOCK.test(type.replace(/^output_|[_-]id$/g, '').replace('video', 'file'));
}

/** The adapter of Google ADK gives Gemini's parts the name of their member as `type`. */
function withType(part: Fields): Fields {
  const { type, ...rest } = part;
  return asTyped(typeof type === 'string' && type !== 'text' && type in rest ? rest : part) ?? part;
}

/** The parts of a message or an item in a provider's request. */
export function partsOfRequest(message: Fields): readonly object[] {
  if (typeof message['type'] === 'string') return [message];
  const { content = message['parts'], tool_calls: calls, tool_call_id: id } = message;
  if (typeof id === 'string') return [{ type: 'tool_result', tool_call_id: id, content }];
  const thought = textIn(message, 'reasoning_content', 'reasoning');
  const said = typeof content === 'string' ? { type: 'text', text: content } : content;
  return [thought === '' ? null : { type: 'reasoning', text: thought }, said, calls].flat().filter(isObject);
}

/** `id`: of the call that the part makes or answers. */
function blocksOfPart(part: Fields, id = ''): readonly Block[] {
  const type = String(pairType(part) ?? '');
  if (isPydanticPart(part)) return pydanticBlocks(type, part, id);
  const nested = NESTING.has(type) ? part[type] : undefined;
  const fields = isObject(nested) ? { ...part, ...nested } : part;
  const text = textIn(fields, 'text');
  if (isStartNote(part)) return [];
  if (SOURCE.test(type)) return sourceBlocks(isObject(fields['source']) ? fields['source'] : fields);
  const role = roleOfType(textIn(part, 'type') || type);
  if (role === PartRole.call) return [callOf(type, fields, id)];
  // The text of a chat tool message names its call.
  if (role === PartRole.result || (id !== '' && /text$/.test(type))) return [resultOf(fields, id)];
  if (REASONING.test(type)) return [{ type: 'reasoning', text: thinkingIn(fields) || 'Not readable: only the provider can decrypt it.' }];
  if (UNSEEN.includes(type)) return [];
  if (typeof fields['text'] === 'string' && /text$/.test(type)) return text.trim() === '' ? [] : [{ type: 'text', text }];
  if (type === 'refusal') return [{ type: 'text', text: textIn(fields, 'refusal') }];
  if (type === 'message' || type === 'steering-message') return blocksOf(partsOfRequest({ content: fields['content'] ?? fields['parts'] }));
  if (typeof fields['encrypted_content'] === 'string') return [{ type: 'text', text: `Encrypted ${type}` }];
  if (type === 'document' && isObject(fields['source']) && fields['source']['type'] === 'text') return blocksOfPart({ type: 'text', text: [textIn(fields, 'title'), fields['source']['data']].join('\n\n').trim() });
  return [(isFileType(type) ? (packedIn(fields) ?? fileOf(type, fields)) : null) ?? { type: 'json', value: part }];
}

/** Some layouts have the text only in a further list. */
function thinkingIn(part: Fields): string {
  const further = Object.values(part).filter(isObject).flatMap((fields) => [fields['reasoning_details'], fields['thinking_blocks']]);
  const texts = [[part], [part['reasoning_content'], part['rawContent'], ...further].flat().filter(isObject)].map((parts) => textsOf(parts).map(({ text }) => text).join('\n\n'));
  return texts.find((text) => text !== '') ?? '';
}

function sourceBlocks(source: Fields): readonly Block[] {
  const text = ['Source:', textIn(source, 'title', 'filename'), textIn(source, 'url', 'source')].filter((word) => word !== '').join(' ');
  return [{ type: 'text', text }, ...blocksOfValue(source['content'])];
}

function pydanticBlocks(kind: string, part: Fields, id: string): readonly Block[] {
  if ('args' in part) return [callOf(kind, part, id)];
  const content = part['content'] ?? part['transcript'] ?? part['audio'] ?? null;
  if (kind === 'thinking') return blocksOfPart({ type: kind, text: content });
  if (kind === 'system-prompt' && typeof content === 'string') return [{ type: 'text', text: content, isSystem: true }];
  const items = [content].flat();
  if (typeof part['tool_name'] !== 'string') return content === null ? [{ type: 'json', value: part }] : items.flatMap(pydanticContent);
  const hasFile = items.some(isPydanticFile);
  return [{ type: 'result', id, blocks: hasFile ? items.flatMap(pydanticContent) : blocksOfValue(content), isError: isFailedResult(part) }];
}

function pydanticContent(item: unknown): readonly Block[] {
  if (!isObject(item)) return [{ type: 'text', text: typeof item === 'string' ? item : JSON.stringify(item) }];
  const kind = textIn(item, 'kind');
  if (kind === 'cache-point') return [];
  if (kind.endsWith('-content')) return pydanticContent(item['content'] ?? '');
  // Pydantic writes URL-safe base64, which data URLs do not allow. A link to an attachment stays as it is.
  const stored = textIn(item, 'data');
  const data = stored.includes('/') ? stored : stored.replaceAll('-', '+').replaceAll('_', '/');
  return [(isPydanticFile(item) ? fileOf(kind, { ...item, data }) : null) ?? { type: 'json', value: item }];
}

function callOf(type: string, fields: Fields, id: string): CallBlock {
  const input = INPUT_FIELDS.map((name) => fields[name]).find((value) => value != null);
  const hasOutput = fields['output'] !== undefined || fields['state'] === 'result' || ['errorText', 'results', 'outputs'].some((name) => fields[name] != null);
  return { type: 'call', id, name: toolNameOf(type, fields) || type, input: parsed(input), output: hasOutput ? resultOf(fields, id) : null };
}

function resultOf(fields: Fields, id: string): ResultBlock {
  const name = [...OUTPUT_FIELDS, 'text'].find((one) => fields[one] !== undefined && fields[one] !== null);
  const output = name === undefined ? '' : fields[name];
  // The AI SDK says what the value is.
  const typed = isObject(output) && typeof output['type'] === 'string' && ('value' in output || output['type'] === 'execution-denied') ? output : null;
  // Gemini has the files beside the response.
  const files = 'functionResponse' in fields && Array.isArray(fields['parts']) ? blocksOf(fields['parts'].filter(isObject)) : [];
  const blocks = 'toolResult' in fields && Array.isArray(output) && output.every(isObject) ? output.flatMap((one) => ('json' in one ? [{ type: 'json', value: one['json'] } as const] : blocksOf([one]))) : blocksOfValue(typed === null ? output : (typed['value'] ?? typed['reason']));
  return { type: 'result', id, blocks: [...blocks, ...files], isError: isFailedResult(fields) };
}

/** A text, a list of parts, or any other JSON. */
function blocksOfValue(value: unknown): readonly Block[] {
  if (Array.isArray(value) && value.length > 0 && value.every((one) => isObject(one) && typeof one['type'] === 'string')) return blocksOf(value as object[]);
  if (isObject(value) && value['type'] === 'text' && typeof value['text'] === 'string') return blocksOfValue(value['text']);
  if (isObject(value) && typeof value['type'] === 'string' && (isFileType(value['type']) || typeof value['text'] === 'string')) return blocksOf([value]);
  const json = parsed(value);
  return typeof json === 'string' ? (json === '' ? [] : [{ type: 'text', text: json }]) : [{ type: 'json', value: json }];
}

function fileOf(type: string, fields: Fields): FileBlock | null {
  const inner = ['image_url', 'source', 'file', 'image', 'input_audio', 'audio', 'data'].map((name) => fields[name]).find(isObject) ?? {};
  const all = { ...fields, ...inner };
  const format = textIn(all, 'format') && `${/audio|image/.exec(type)?.[0] ?? 'application'}/${textIn(all, 'format')}`;
  const mediaType = textIn(all, 'mediaType', 'media_type', 'mimeType', 'mime_type') || format;
  const at = textIn(all, 'url', 'data', 'file_data', 'image_url', 'file_url', 'image', 'audio');
  const name = textIn(all, 'filename', 'title', 'name') || textIn(all, 'file_id', 'fileId');
  if (at === '' && name === '') return null;
  const known = /^data:([^;,]+)/.exec(at)?.[1] ?? mediaType;
  const kind = /image|screenshot/.test(type) || known.startsWith('image/') ? 'image' : /audio/.test(type) || known.startsWith('audio/') ? 'audio' : 'file';
  const isAddress = at === '' || /^(https?:|data:|\/v1\/)/.test(at);
  return { type: 'file', kind, url: isAddress ? at : `data:${known || (kind === 'image' ? 'image/png' : 'application/octet-stream')};base64,${at}`, mediaType: known, name };
}

/** Python's checkpointer names the `format` of a value, JavaScript's its `encoding`. */
export function packedIn({ type, data, encoding, format = encoding, gzip }: Fields): FileBlock | null {
  const file = type === 'file' && (format === 'msgpack' || format === 'json') ? fileOf(type, { data, format }) : null;
  return file && { ...file, packing: gzip === true ? 'gzip' : 'plain' };
}

/** Arguments and results are often JSON in a text. */
export function parsed(value: unknown): unknown {
  if (typeof value !== 'string' || !/^\s*[[{]/.test(value)) return value ?? '';
  try {
    return parseForText(value);
  } catch {
    return value;
  }
}

function textIn(fields: Fields, ...names: readonly string[]): string {
  for (const name of names) {
    const value = fields[name];
    if (typeof value === 'string' && value !== '') return value;
  }
  return '';
}

/** The text that a chunk of a draft adds, in the layouts of streams; null for anything else. */
export function textOfChunk(chunk: unknown): string | null {
  if (typeof chunk === 'string') return chunk;
  if (!isObject(chunk)) return null;
  const { delta, choices } = chunk;
  // In the Responses API, these repeat the text or have sound.
  if (/^response\.(?:.*\.done|audio\.delta)$/.test(String(chunk['type']))) return null;
  if (typeof delta === 'string') return delta;
  if (Array.isArray(choices) && isObject(choices[0]) && isObject(choices[0]['delta'])) return textIn(choices[0]['delta'], 'content');
  if (isObject(delta)) return textIn(delta, 'text', 'thinking', 'partial_json');
  return typeof chunk['text'] === 'string' ? chunk['text'] : null;
}
