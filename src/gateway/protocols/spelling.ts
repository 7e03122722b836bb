/** Makes a message of any form storable, with the spelling by which it returns as it came. */
import { isObject, type JsonObject } from '../../base/json.ts';
import { lazyMap } from '../lazy-map.ts';
import { exceeds, PART_TYPE_BYTES_MAX } from '../../messages/message-limits.ts';
import { invalid } from '../../base/validation.ts';
import type { RequestParts } from '../../ingest/index.ts';
import {
  SPELLING,
  spellingOf,
  type ItemMessage,
  type SpeltMessage,
} from '../../providers/index.ts';

/** A message of a request. Most are stored already, so only the new ones get a spelling. */
export interface SentMessage extends ItemMessage {
  /** Absent for a plain message, which needs none. */
  readonly spelt?: SpeltMessage | undefined;
}

/** Reads the member `messages` of two APIs, and puts `prompt` before it. */
export function messagesWithRoles(
  { fields, messages }: RequestParts,
  read: (message: JsonObject) => SentMessage,
  prompt: readonly SentMessage[] = [],
): readonly SentMessage[] {
  if (messages.length === 0 || 'messages' in fields)
    throw invalid('messages', 'messages must be a list with at least one message.');
  return lazyMap([...prompt, ...messages], (message, index) => {
    if ('parts' in message) return message;
    if (typeof message.value['role'] === 'string') return read(message.value);
    const i = index - prompt.length;
    throw invalid(`messages[${i}]`, `messages[${i}] must be an object with a role.`);
  });
}

/** The message as an append takes it. */
export function withSpelling({ spelt, ...message }: SentMessage): ItemMessage {
  if (spelt === undefined) return message;
  const metadata = { ...message.metadata, [SPELLING]: spellingOf(spelt, message.parts) };
  return { ...message, metadata };
}

/** An append takes only parts that have a type. */
export function typedPart(value: unknown): JsonObject {
  if (typeof value === 'string') return { type: 'text', text: value };
  if (!isObject(value)) return { type: 'unknown', value };
  const { type, text } = value;
  if (typeof type === 'string' && !exceeds(type, PART_TYPE_BYTES_MAX)) return value;
  return { ...value, type: typeof text === 'string' ? 'text' : 'unknown' };
}
