/** Limits of the API on messages. Imports check them before they store anything. */
import { encodeUtf8 } from '../base/codec.ts';

/** In one append or replacement. Apply reads it, so a change needs a new command format. */
export const MESSAGES_MAX = 1000;
/** Over all messages of a body, which apply handles in one step. */
export const PARTS_MAX = 10_000;
/** Tool calls and results over all messages. Each costs apply a row. */
export const CALLS_MAX = 4096;
export const ROLE_BYTES_MAX = 64;
export const ID_BYTES_MAX = 256;
/** Bounds a part's `type`, which windows compare with skip_kinds. */
export const PART_TYPE_BYTES_MAX = 128;
/** Above any model's window; a million such messages still sum to a safe integer. */
export const TOKEN_COUNT_MAX = 10_000_000;
/** Of a context. */
export const METADATA_BYTES_MAX = 64 * 1024;
/** Of a request, and so of a message. It has space for 32 MiB of files in base64. */
export const BODY_BYTES_DEFAULT = 48 * 1024 * 1024;
/** Shorter strings stay in the message. */
export const ATTACHMENT_CHARS_MIN = 64 * 1024;

/** Whether paths can name the message by this id. An empty one means none, as the AI SDK sends it. */
export function isMessageId(id: unknown): id is string {
  if (typeof id !== 'string' || id === '.' || id === '..') return false;
  return !exceeds(id, ID_BYTES_MAX) && id.isWellFormed();
}

/** Whether `text` has more than `max` bytes of UTF-8. A UTF-16 unit has one to three. */
export function exceeds(text: string, max: number): boolean {
  return text.length > max || (text.length * 3 > max && encodeUtf8(text).length > max);
}
