/**
 * Translates parts of Gemini and Bedrock Converse into layouts that the other readers know, and
 * finds Gemini's thought signatures. A translated part keeps the stored one in `native`.
 * `readPart` applies this translation and those of chat-fields.ts and pydantic.ts.
 */
import { stringFrom } from '../base/json.ts';
import { asTyped } from '../messages/native-parts.ts';
import { pairType } from '../messages/tool-parts.ts';
import { fromDetail } from './chat-fields.ts';
import {
  quote,
  elementTexts,
  isObject,
  lazyPart,
  memberText,
  objectOf,
  objectsOf,
  partOf,
  stringOf,
  withMembers,
} from './json.ts';
import type { JsonObject, StoredPart } from './json.ts';
import { fromPydantic } from './pydantic.ts';

/** The placeholder signature that Gemini accepts for a call that it did not write. */
const UNSIGNED = 'skip_thought_signature_validator';

const OUTPUTS: readonly string[] = ['content', 'response', 'parts'];
const FILES: readonly string[] = ['file', 'image', 'document'];

/**
 * Translates a part of Gemini or Bedrock, and returns others unchanged. With `isLegacy`, a result
 * stays the JSON that it was.
 */
function fromNative(part: StoredPart, isLegacy = false): StoredPart {
  const typed = asTyped(part.value);
  if (typed !== null) return { ...partOf(typed), native: part };
  const { kind } = part;
  const isResult = kind === 'toolResult' || kind === 'functionResponse';
  const fields = isResult && !isLegacy ? objectOf(part.value, kind) : null;
  if (fields === null) return part;
  const stored = memberText(part.text, kind) ?? '{}';
  const output =
    kind === 'toolResult' ? bedrockOutput(fields, stored) : geminiOutput(fields, stored);
  if (output === null) return part;
  const rest = withMembers(stored, (name, value) => (OUTPUTS.includes(name) ? null : value));
  const text = `{"${kind}":{"content":${output}${rest === '{}' ? '' : ','}${rest.slice(1)}}`;
  return { kind, value: JSON.parse(text) as JsonObject, text, native: part };
}

/** The stored part of an item; null if it has another layout, was changed, or is a broken file. */
export function nativeOf(item: {
  readonly type: string;
  readonly part: StoredPart | null;
}): StoredPart | null {
  const { type, part } = item;
  if ('isChanged' in item || (type === 'text' && FILES.includes(part?.kind ?? ''))) return null;
  return part?.native ?? null;
}

/** The output of a Bedrock result. It works on the JSON text, so that numbers keep their digits. */
function bedrockOutput({ content }: JsonObject, stored: string): string | null {
  if (!Array.isArray(content) || !content.every(isObject)) return null;
  const texts = elementTexts(memberText(stored, 'content') ?? '[]');
  const data = texts.map((text) => memberText(text, 'json'));
  if (data.length <= 1 && data[0] !== null) return data[0] ?? '""';
  const blocks = content.map((block, i) => {
    const typed = block['type'] === undefined ? asTyped(block) : block;
    if (typed === null) return { type: 'text', text: data[i] ?? texts[i] };
    return typed !== block && FILES.includes(stringOf(typed, 'type'))
      ? { ...typed, isOfBedrock: true }
      : typed;
  });
  return JSON.stringify(blocks);
}

/** The output of a Gemini response that has files; null for one without. */
function geminiOutput(fields: JsonObject, stored: string): string | null {
  const files = objectsOf(fields, 'parts').flatMap((part) => asTyped(part) ?? []);
  const text = memberText(stored, 'response') ?? '';
  return files.length === 0 ? null : JSON.stringify([{ type: 'text', text }, ...files]);
}

/** The signature to send with a call. Gemini 3 refuses a step whose first call has none. */
export function sentSignature(part: StoredPart | null, isFirstCall: boolean): string {
  return thoughtSignatureOf(part) || (isFirstCall ? UNSIGNED : '');
}

/** Gemini's signature on a part of Gemini, of Chat Completions or of the AI SDK; '' for none. */
export function thoughtSignatureOf(part: StoredPart | null): string {
  if (part === null) return '';
  const { value } = part.native ?? part;
  const options =
    objectOf(value, 'providerOptions') ??
    objectOf(value, 'callProviderMetadata') ??
    objectOf(value, 'providerMetadata') ??
    objectOf(value, 'extra_content') ??
    {};
  const google = objectOf(options, 'google') ?? objectOf(options, 'vertex') ?? value;
  return stringOf(google, 'thoughtSignature') || stringOf(google, 'thought_signature');
}

/** JSON of a text for Gemini and Bedrock. */
export function textPart(text: string): string {
  return `{"text":${quote(text)}}`;
}

/** As readPart, for a part without its JSON text. Few readers need that, so it is written on demand. */
export function readValue(value: JsonObject): StoredPart {
  const part = lazyPart(stringFrom(pairType(value)), value, () => JSON.stringify(value));
  return fromNative(fromDetail(fromPydantic(part)));
}

/** A stored part in a layout that has a `type`. */
export function readPart(value: JsonObject, text: string, isLegacy = false): StoredPart {
  return fromNative(
    fromDetail(fromPydantic({ kind: stringFrom(pairType(value)), value, text })),
    isLegacy,
  );
}
