/**
 * Converts a request's messages to their stored form. A message is stored with its spelling: a
 * record of its original JSON form, from which it can be sent again exactly as it came.
 */
import { isObject, type JsonObject } from '../../base/json.ts';
import { lazyMap } from '../lazy-map.ts';
import { exceeds, PART_TYPE_BYTES_MAX } from '../../messages/message-limits.ts';
import { invalid } from '../../base/validation.ts';
import type { RequestParts, WireMessage } from '../../ingest/index.ts';
import {
  SPELLING,
  spellingOf,
  type ItemMessage,
  type SpeltMessage,
} from '../../providers/index.ts';

/**
 * A message of a request. Most of them are stored already, so the spelling is computed from `spelt`
 * only when a message is appended (`withSpelling`).
 */
export interface SentMessage extends ItemMessage {
  /** The message in its original form. Absent for a plain message, which needs no spelling. */
  readonly spelt?: SpeltMessage | undefined;
}

/**
 * Lazily parses the member `messages` of Chat Completions or the Messages API, and puts `prompt`
 * before the result.
 */
export function messagesWithRoles(
  { fields, messages }: RequestParts,
  read: (message: WireMessage) => SentMessage,
  prompt: readonly SentMessage[] = [],
): readonly SentMessage[] {
  if (messages.length === 0 || 'messages' in fields)
    throw invalid('messages', 'messages must be a list with at least one message.');
  return lazyMap([...prompt, ...messages], (message, index) => {
    if ('parts' in message) return message;
    if (typeof message.value['role'] === 'string') return message.converted(read);
    const i = index - prompt.length;
    throw invalid(`messages[${i}]`, `messages[${i}] must be an object with a role.`);
  });
}

/** Prepares a message for an append, by putting its spelling into its metadata. */
export function withSpelling({ spelt, ...message }: SentMessage): ItemMessage {
  if (spelt === undefined) return message;
  const metadata = { ...message.metadata, [SPELLING]: spellingOf(spelt, message.parts) };
  return { ...message, metadata };
}

/** Converts any value to a part with a valid `type`, because an append rejects other parts. */
export function typedPart(value: unknown): JsonObject {
  if (typeof value === 'string') return { type: 'text', text: value };
  if (!isObject(value)) return { type: 'unknown', value };
  const { type, text } = value;
  if (typeof type === 'string' && !exceeds(type, PART_TYPE_BYTES_MAX)) return value;
  return { ...value, type: typeof text === 'string' ? 'text' : 'unknown' };
}
