/**
 * Generated Go and Java clients write the fields of a message that their program has not set, as null
 * or as an empty text, list or object. Such a field counts as absent wherever it would be refused.
 * Elsewhere it keeps its meaning: `parts: []` alone is a message without parts.
 */
import { isObject, type JsonObject } from '../base/json.ts';
import { CHAT_MESSAGE_FIELDS, isValidField } from '../messages/chat-messages.ts';

const CHAT_FIELDS: ReadonlySet<string> = new Set(CHAT_MESSAGE_FIELDS);
const UNSET_TEXT = /^(?:null|""|\[\s*\]|\{\s*\})$/;
/** Longer JSON is not searched for the end of its white space. */
const UNSET_BYTES_MAX = 64;

export function isUnset(value: unknown): boolean {
  if (value === undefined || value === null || value === '') return true;
  if (Array.isArray(value)) return value.length === 0;
  return isObject(value) && Object.keys(value).length === 0;
}

export function isUnsetJson(json: Buffer): boolean {
  return json.length <= UNSET_BYTES_MAX && UNSET_TEXT.test(json.toString('latin1'));
}

export function withoutUnsetFields(message: JsonObject): JsonObject {
  if (!Object.values(message).some(isUnset)) return message;
  const hasParts = isMadeOfParts(message);
  const kept = Object.entries(message).filter(
    ([name, value]) => !isUnset(value) || isAccepted(name, value, hasParts),
  );
  return Object.fromEntries(kept);
}

/** A message has either `parts`, or `content` with the fields of Chat Completions. */
function isMadeOfParts(message: JsonObject): boolean {
  const { parts, content } = message;
  if (!isUnset(parts)) return true;
  if (!Array.isArray(parts) || content === '') return false;
  return isUnset(content) && CHAT_MESSAGE_FIELDS.every((name) => isUnset(message[name]));
}

function isAccepted(name: string, unset: unknown, hasParts: boolean): boolean {
  switch (name) {
    case 'parts':
      return hasParts;
    case 'id':
    case 'author':
      return unset === '';
    case 'metadata':
      return isObject(unset);
    case 'token_count':
      return false;
    case 'function_call':
      return unset === null && !hasParts;
    default:
      if (name !== 'content' && !CHAT_FIELDS.has(name)) return true;
      return !hasParts && isValidField(name, unset);
  }
}
