/** Sessions of the coding agent pi: a header, then a tree of entries. Version 1 has no ids. */
import { scalarsOf } from './conversations.ts';
import { asText, idOf, isJson, isText, listIn, objectIn, quoted, type Json } from './fields.ts';
import type { ForeignMessage, Format, Reading } from './format.ts';
import { textPart } from './parts.ts';
import { logPiece } from './sessions.ts';
import { readTime } from './times.ts';
import { usageIn } from './usage.ts';

export function pi(): Format {
  let session: string | undefined;
  let count = 0;
  return {
    name: 'pi',
    recognises: (record) =>
      isHeader(record) || (session !== undefined && isText(record['type']) && !('role' in record)),
    read(record, reading) {
      const time = readTime(record['timestamp'], reading);
      if (isHeader(record)) {
        const { type: _type, id, timestamp: _time, ...rest } = record;
        session = idOf(id);
        const piece = logPiece(session, { message: null, node: 'header', time });
        return { ...piece, settings: scalarsOf(rest, reading) };
      }
      const id = idOf(record['id']);
      const message = messageIn(record, reading);
      return logPiece(session, {
        node: id ?? `entry-${++count}`,
        parent: 'parentId' in record ? (idOf(record['parentId']) ?? 'header') : undefined,
        time,
        message: message && { ...message, id },
        usage: usageOf(objectIn(record['message'])),
      });
    },
  };
}

function isHeader({ type, id, cwd }: Json): boolean {
  return type === 'session' && isText(id) && isText(cwd);
}

/** Null if the model was not sent the entry, or it only repeats others. */
function messageIn(record: Json, { note }: Reading): ForeignMessage | null {
  const { type, message } = record;
  if (type === 'custom_message') return { role: 'user', parts: partsOf(record['content']) };
  const { role, content, ...rest } = objectIn(message);
  if (role === 'toolResult') {
    const { toolCallId, isError } = rest;
    const result = { type: 'tool_result', tool_use_id: toolCallId, content: partsOf(content) };
    return { role: 'tool', parts: [isError === true ? { ...result, is_error: true } : result] };
  }
  if (role === 'bashExecution' && rest['excludeFromContext'] !== true) {
    const text = `$ ${asText(rest['command'])}\n${asText(rest['output'])}`;
    return { role: 'user', parts: [textPart(text)] };
  }
  if (content !== undefined) {
    return { role: role === 'assistant' ? role : 'user', parts: partsOf(content) };
  }
  note(`records of the type ${quoted(role ?? type)} are not stored`);
  return null;
}

/** Calls and images get Anthropic's layout. */
function partsOf(content: unknown): Json[] {
  if (typeof content === 'string') return [textPart(content)];
  return listIn(content)
    .filter(isJson)
    .map((part) => {
      switch (part['type']) {
        case 'text':
          return textPart(part['text']);
        case 'thinking':
          return { type: 'reasoning', text: part['thinking'] };
        case 'toolCall':
          return { type: 'tool_use', id: part['id'], name: part['name'], input: part['arguments'] };
        case 'image':
          return {
            type: 'image',
            source: { type: 'base64', media_type: part['mimeType'], data: part['data'] },
          };
        default:
          return part;
      }
    });
}

/** Its `input` never has the cached tokens, and early versions have no total that would tell. */
function usageOf({ usage, model, provider, responseId: id }: Json) {
  const { input, output, cacheRead, cacheWrite } = objectIn(usage);
  const beside = { cache_read_input_tokens: cacheRead, cache_creation_input_tokens: cacheWrite };
  return usageIn({ usage: { input, output, ...beside }, model, provider, id });
}
