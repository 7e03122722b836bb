/**
 * Content of foreign messages as parts. A layout that the server's renderer reads stays as it is;
 * only the others are translated.
 */
import { stringFrom } from '../../../src/base/json.ts';
import { chatParts } from '../../../src/messages/chat-messages.ts';
import { isSnakeCase, respelled } from '../../../src/messages/gemini-spelling.ts';
import { GEMINI_MEMBERS } from '../../../src/messages/native-parts.ts';
import { CHAT_FIELDS, partType } from '../../../src/messages/part-types.ts';
import { speakerNamed } from '../../../src/messages/roles.ts';
import { classifyPart, NO_ID, PartRole, toolNameOf } from '../../../src/messages/tool-parts.ts';
import { fromVersion4, isOfVersion4 } from '../../../sdk/src/adapters/mastra/ai-sdk-4.ts';
import {
  described,
  Fields,
  filtered,
  idOf,
  isJson,
  isScalar,
  isText,
  listIn,
  objectIn,
  parseExactly,
  unpacked,
  type Json,
} from './fields.ts';
import { Refusal, type ForeignMessage } from './format.ts';

/** The field of a call in older messages of OpenAI, and the role of a call in ShareGPT. */
export const OLDER_CALL = 'function_call';
export const SKIPPED_CALLS = 'unreadable tool calls are skipped';
/** Calls of other types, such as built-in tools, need no name. */
const NAMED_CALL = /^(function|tool_use|dynamic-tool)$/;
/** Members of Gemini's and Bedrock's parts that hold a file. */
const FILE_MEMBERS = ['inlinedata', 'filedata', 'image', 'document', 'video', 'audio'];

export function textPart(text: unknown): Json {
  return { type: 'text', text };
}

/** Stands for a file that an export only names. */
export function missingFile(name: unknown): Json {
  return textPart(`[file not shown${isText(name) ? `: ${name}` : ''}]`);
}

export function filePart(url: unknown, mediaType: unknown, filename?: unknown): Json {
  if (!isText(url) || !/^(data|https?):/.test(url)) return missingFile(filename ?? url);
  return { type: 'file', mediaType: mediaType ?? /^data:([^;,]+)/.exec(url)?.[1], url, filename };
}

/** A call without an id. `withoutUnreadableCalls` removes it if it has no name either. */
export function callPart(call: unknown): Json {
  return { type: 'function', function: objectIn(call) };
}

/** Removes calls with neither a name nor an id. The message must be `pairable`. */
export function withoutUnreadableCalls(
  message: ForeignMessage,
  note: (text: string) => void,
): ForeignMessage {
  const parts = message.parts.filter((part) => !isUnreadableCall(part));
  if (parts.length === message.parts.length) return message;
  note(SKIPPED_CALLS);
  return { ...message, parts };
}

function isUnreadableCall(part: Json): boolean {
  const type = stringFrom(part['type']);
  if (!NAMED_CALL.test(type) || toolNameOf(type, part) !== '') return false;
  if (type === 'function') return isJson(part['function']) && !isText(part['id']);
  const { role, callId } = classifyPart(part);
  return role === PartRole.call && callId === NO_ID;
}

/** A call together with its result, as the AI SDK has it. */
export function toolPart({ id, name, args, output }: Json): Json {
  const state = output === undefined ? 'input-available' : 'output-available';
  return {
    type: 'dynamic-tool',
    toolCallId: id ?? NO_ID,
    toolName: name,
    state,
    input: unpacked(args),
    output,
  };
}

/** The parts that the server makes of a message of Chat Completions. */
export function partsOfChat(message: Json): Json[] {
  const parts = chatParts(message, (field) => JSON.stringify(message[field]), '');
  return parts.map(({ json }) => objectIn(parseExactly(json)));
}

export function isToolPart(part: Json): boolean {
  return classifyPart(part).role !== PartRole.none;
}

/** Marks the calls and results that the server would take for other parts. It pairs them in order. */
export function pairable(message: ForeignMessage): ForeignMessage {
  const parts = message.parts.map((part) => {
    const type = stringFrom(part['type']);
    const field = type === 'tool_result' ? 'tool_use_id' : 'id';
    const lacksId = !isToolPart(part) || typeof part[field] === 'number';
    return lacksId && /^(function|tool_use|tool_result)$/.test(type)
      ? { ...part, [field]: idOf(part[field]) ?? '' }
      : part;
  });
  // Inside a result, windows would show a part with data.
  const isContent = (part: Json): boolean =>
    classifyPart(part, message).role === PartRole.none &&
    !stringFrom(part['type']).startsWith('data-');
  if (speakerNamed(message.role) !== 'tool' || parts.length === 0 || !parts.every(isContent))
    return { ...message, parts };
  // The last part holds the tool's name, which belongs to the whole result.
  const { [CHAT_FIELDS]: fields, ...last } = objectIn(parts.at(-1));
  const content = parts.length === 1 ? (last['text'] ?? [last]) : parts.with(-1, last);
  const [result] = partsOfChat({ content, tool_call_id: NO_ID });
  return { ...message, parts: [{ ...result, ...(isJson(fields) && { [CHAT_FIELDS]: fields }) }] };
}

export function readParts(content: unknown): Json[] {
  if (content === undefined || content === null) return [];
  if (Array.isArray(content)) return content.filter((part) => part !== null).map(readPart);
  // Mastra and Gemini wrap the list.
  return isJson(content) && Array.isArray(content['parts'])
    ? readParts(content['parts'])
    : [readPart(content)];
}

function readPart(part: unknown): Json {
  if (isScalar(part)) return textPart(String(part));
  if (isJson(part) && isOutputText(part)) return textPart(part['text']);
  const read = isJson(part) ? (isText(part['type']) ? typedPart(part) : untypedPart(part)) : null;
  if (read !== null) return read;
  throw new Refusal(
    `a part of its content is ${described(part)}. Make it text, or give it a "type".`,
  );
}

function typedPart(part: Json): Json {
  if (isOfVersion4(part)) return fromVersion4(part);
  const { type, text, think } = part;
  const inner = objectIn(part[stringFrom(type)]);
  // OpenAI's threads.
  if (type === 'text' && isJson(text) && typeof text['value'] === 'string') {
    const { value, annotations } = text;
    return { ...part, text: value, ...(listIn(annotations).length > 0 ? { annotations } : {}) };
  }
  if (type === 'image_file' && isText(inner['file_id'])) {
    return { type: 'input_image', detail: 'auto', ...inner };
  }
  // LibreChat.
  if (type === 'think' && typeof think === 'string') return { type: 'reasoning', text: think };
  if (type === 'tool_call' && isJson(part['tool_call'])) {
    const call = { ...inner, ...objectIn(inner['function']) };
    return toolPart({ args: call['arguments'], ...call });
  }
  // OpenCode.
  if (type === 'tool' && isText(part['callID']) && isJson(part['state'])) {
    const { input, output, error } = part['state'];
    return toolPart({
      id: part['callID'],
      name: part['tool'],
      args: input,
      output: output ?? error,
    });
  }
  const renamed = isTracedTool(part) ? tracedTool(part) : renamedPart(part);
  if (renamed !== null) return renamed;
  return type !== 'text' && /^\s*text\s*$/i.test(stringFrom(type))
    ? typedPart({ ...part, type: 'text' })
    : part;
}

/** OpenTelemetry has the substance of a part in `content`, and LLaMA-Factory in `value`. */
function renamedPart(part: Json): Json | null {
  if ('text' in part || 'part_kind' in part) return null;
  const { type, content, value, uri, mime_type: mediaType } = part;
  const given = content ?? value;
  if (type === 'text') {
    if (typeof given === 'string') return textPart(given);
    if (Object.keys(part).every((key) => /^(type|id|index)$/.test(key))) return null;
    throw new Refusal(`a text part is ${described(part)}. Put its text into "text".`);
  }
  if (/^(reasoning|thinking)$|\.TextReasoningContent$/.test(stringFrom(type))) {
    const text = objectIn(given)['text'] ?? given;
    return typeof text === 'string' ? { type: 'reasoning', text } : null;
  }
  if (type === 'tool_call' && isText(value)) return callPart(unpacked(value));
  if (type === 'blob' && isText(content)) return inlineFile(content, mediaType);
  if (type === 'uri' && isText(uri))
    return filePart(uri, mediaType ?? `${stringFrom(part['modality'])}/*`);
  const kind = /^(image|video|audio)_url$/.exec(stringFrom(type))?.[1];
  return kind !== undefined && isText(value) ? filePart(value, `${kind}/*`) : null;
}

/** The content of a tool's message, whose call that message names. */
function isOutputText(part: Json): boolean {
  return part['type'] === 'tool_output' && isText(part['text']) && !isToolPart(part);
}

/** A result of OpenTelemetry, or a call whose id is absent or a list. */
function isTracedTool(part: Json): boolean {
  const { type, arguments: args } = part;
  if (type === 'tool_call_response') return true;
  const { callId } = classifyPart(part);
  return type === 'tool_call' && args !== undefined && (callId === '' || callId === NO_ID);
}

function tracedTool({ type, id: given, name, arguments: args, response, result }: Json): Json {
  const id = idOf(Array.isArray(given) ? given.at(-1) : given);
  if (type === 'tool_call') return { ...callPart({ name, arguments: args }), id };
  const output = response ?? result ?? '';
  const content = typeof output === 'string' ? output : JSON.stringify(output);
  return { type: 'tool_result', tool_use_id: id, content };
}

/** Parts of Gemini, Bedrock and LlamaIndex are known by their members. */
function untypedPart(part: Json): Json | null {
  // Traces of the AI SDK list the calls of an answer without their type.
  if (isBareCall(part))
    return { type: 'tool-call', ...part, input: unpacked(part['input'] ?? part['args']) };
  const native = isSnakeCase(part) ? objectIn(parseExactly(respelled(JSON.stringify(part)))) : part;
  const { inlineData: file } = native;
  if (isJson(file) && isText(file['data'])) {
    // The server refuses members that it does not know.
    const known = filtered(native, (_, name) => GEMINI_MEMBERS.has(name));
    return { ...known, inlineData: { ...file, data: standardBase64(file['data']) } };
  }
  if (typeof partType(native) === 'string') return native;
  const fields = new Fields(part);
  const text = fields.take('text');
  if (typeof text === 'string') {
    fields.take('type');
    fields.take('blocktype');
    return { type: fields.take('thought') === true ? 'reasoning' : 'text', text, ...fields.rest() };
  }
  // Logs leave out the bytes of a file.
  const named = fields.get(fields.find(FILE_MEMBERS, isJson));
  return named === undefined ? llamaIndexPart(part) : missingFile(objectIn(named)['name']);
}

export function isBareCall(part: Json): boolean {
  return (
    isText(part['toolCallId']) &&
    isText(part['toolName']) &&
    !('output' in part || 'result' in part)
  );
}

function llamaIndexPart({ block_type: type, ...block }: Json): Json | null {
  if (type === 'thinking') return { type: 'reasoning', text: block['content'] ?? '' };
  if (type === 'tool_call') {
    return {
      type,
      id: block['tool_call_id'],
      name: block['tool_name'],
      args: block['tool_kwargs'],
    };
  }
  if (type !== 'image') return null;
  const { image, url, path, image_mimetype: mediaType } = block;
  return isText(image)
    ? inlineFile(image, mediaType)
    : filePart(url ?? path, mediaType ?? 'image/*');
}

function inlineFile(data: string, type: unknown): Json {
  const mediaType = isText(type) ? type : 'application/octet-stream';
  return filePart(`data:${mediaType};base64,${standardBase64(data)}`, mediaType);
}

/** Python's libraries write the URL-safe alphabet, which the server does not store as a file. */
export function standardBase64(data: string): string {
  return data.replaceAll('-', '+').replaceAll('_', '/');
}
