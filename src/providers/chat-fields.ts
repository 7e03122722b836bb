/**
 * Reads the fields of Chat Completions that a part keeps (src/messages/chat-messages.ts), and
 * OpenRouter's `reasoning_details` in their other places.
 */
import { CHAT_FIELDS } from '../messages/part-types.ts';
import { memberTexts, objectOf, objectsOf, partOf, quote, stringOf } from './json.ts';
import { memberText, type JsonObject, type StoredPart } from './json.ts';

/** An entry of `reasoning_details` that was stored as a part of its own is reasoning too. */
export function fromDetail(part: StoredPart): StoredPart {
  if (!/^reasoning\.(text|summary|encrypted)$/.test(part.kind)) return part;
  return partOf({ type: 'reasoning', [CHAT_FIELDS]: { reasoning_details: [part.value] } });
}

export function hasChatFields({ value }: StoredPart): boolean {
  return objectOf(value, CHAT_FIELDS) !== null;
}

/** The `name` of the message that a part comes from; '' for none. */
export function authorOf(part: StoredPart | null): string {
  const fields = part === null ? null : objectOf(part.value, CHAT_FIELDS);
  return fields === null ? '' : stringOf(fields, 'name');
}

/** JSON of the fields in which the reasoning of a part came, by name. */
export function reasoningFields({ value, text }: StoredPart): [name: string, json: string][] {
  return memberTexts(memberText(text, CHAT_FIELDS) ?? '{}').map(([key, json]) => [
    String(JSON.parse(key)),
    json === 'true' ? quote(stringOf(value, 'text')) : json,
  ]);
}

/** Entries of OpenRouter's `reasoning_details` and of LiteLLM's `thinking_blocks`. */
export function detailsOf(fields: JsonObject): JsonObject[] {
  return [...objectsOf(fields, 'reasoning_details'), ...objectsOf(fields, 'thinking_blocks')];
}

/** The first signature of Claude among details; '' for none. */
export function claudeSeal(details: readonly JsonObject[]): string {
  const isOfClaude = (detail: JsonObject): boolean =>
    stringOf(detail, 'format').startsWith('anthropic') ||
    stringOf(detail, 'type').endsWith('thinking');
  const seals = details
    .filter(isOfClaude)
    .map((detail) => stringOf(detail, 'signature') || stringOf(detail, 'data'));
  return seals.find((seal) => seal !== '') ?? '';
}
