/**
 * Gemini's parts as Python's model_dump() writes them, with snake_case and nulls. They are stored
 * as the API returns them, so that all readers know one spelling.
 */
import {
  asObject,
  elementTexts,
  isObject,
  memberTexts,
  stringFrom,
  type JsonObject,
} from '../base/json.ts';
import { GEMINI_MEMBERS } from './native-parts.ts';
import { partType } from './part-types.ts';

/** Members whose keys are the application's. */
const DATA: readonly string[] = ['args', 'response', 'partMetadata'];

/** The JSON text of a message in the API's spelling; null if it has that already. */
export function inApiSpelling(message: JsonObject, textOf: () => string): string | null {
  const { role, parts } = message;
  // An answer that was blocked or cut off may lack its parts.
  if (
    role === 'model' &&
    parts == null &&
    Object.keys(message).every((name) => /^(role|parts)$/.test(name))
  )
    return '{"role":"model","parts":[]}';
  if (!Array.isArray(parts) || !parts.some(isSnakeCase)) return null;
  const members = memberTexts(textOf()).map(([key, value]) => {
    if (JSON.parse(key) !== 'parts') return `${key}:${value}`;
    return `${key}:[${elementTexts(value).map((part, i) => (isSnakeCase(parts[i]) ? respelled(part) : part))}]`;
  });
  return `{${members}}`;
}

export function isSnakeCase(part: unknown): part is JsonObject {
  if (!isObject(part) || 'type' in part || 'part_kind' in part) return false;
  // Earlier releases stored these as they came. Readers would miss only the files of a result.
  const { parts: files } = asObject(part['functionResponse']);
  if (stringFrom(partType(part)).startsWith('function'))
    return Array.isArray(files) && files.some(isSnakeCase);
  const isGemini = (name: string): boolean => name.includes('_') && GEMINI_MEMBERS.has(camel(name));
  const { inlineData, fileData } = part;
  return (
    Object.keys(part).some(isGemini) ||
    'mime_type' in asObject(inlineData) ||
    'file_uri' in asObject(fileData)
  );
}

/** The JSON text of such a part in the API's spelling. The caller has bounded its depth. */
export function respelled(json: string): string {
  if (json.startsWith('[')) return `[${elementTexts(json).map(respelled)}]`;
  if (!json.startsWith('{')) return json;
  const members = memberTexts(json).flatMap(([key, value]) => {
    const name = camel(String(JSON.parse(key)));
    if (value === 'null') return [];
    return `${/^\w+$/.test(name) ? `"${name}"` : key}:${DATA.includes(name) ? value : respelled(value)}`;
  });
  return `{${members}}`;
}

function camel(name: string): string {
  return name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
}
