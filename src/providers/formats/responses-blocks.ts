/** Blocks of the Responses API for the content of a user's message and the output of a tool. */
import { CHAT_FIELDS } from '../../messages/part-types.ts';
import { IMAGES, fileText } from '../content.ts';
import { mediaNote, type Content, type MediaContent } from '../conversation.ts';
import { AGENTS_FIELDS, isInputAudio, messagePart } from '../items.ts';
import { quote, stringOf, withMembers, type JsonObject, type StoredPart } from '../json.ts';

/** Fields that the store and frameworks add, and cache marks, which belong to one request. */
const ADDED: readonly string[] = [
  CHAT_FIELDS,
  'tool_call_id',
  'providerOptions',
  'providerMetadata',
  'provider_data',
  'cache_control',
  'prompt_cache_breakpoint',
];
/** Fields of known blocks that are validated and rewritten. */
const WRITTEN = /^(?:(?:image|audio|file)_url|file_id|file_data|filename)$/;

/** Chat Completions has the content in a member named like the type, and the Agents SDK in others. */
export function isInputBlock(block: JsonObject): boolean {
  const type = stringOf(block, 'type');
  return type.startsWith('input_') && ![type, ...AGENTS_FIELDS].some((name) => name in block);
}

/** One text goes as a string. */
export function inputContent(content: readonly Content[]): string {
  const [only] = content;
  return content.length === 1 && only?.type === 'text' && only.isPart !== true
    ? quote(only.text)
    : `[${content.map(inputPart).join(',')}]`;
}

function inputPart(item: Content): string {
  if (item.type === 'media') {
    if (isReadable(item)) return withStoredFields(mediaBlock(item), item.part);
    return textPart(fileText(item) ?? mediaNote(item));
  }
  if (item.isPart !== true) return textPart(item.text);
  return withMembers(item.text, (name, json) => (ADDED.includes(name) ? null : json));
}

function textPart(text: string): string {
  return `{"type":"input_text","text":${quote(text)}}`;
}

function mediaBlock(media: MediaContent): JsonObject {
  const { kind, data, url, mediaType, name, fileIds } = media;
  if (kind !== 'audio')
    return messagePart(
      { ...media, name: data === '' ? '' : name.toWellFormed() || 'document.pdf' },
      'user',
    );
  if (data === '' && url === '') return { type: 'input_audio', file_id: fileIds['openai'] };
  // Parameters of the stored URL may describe raw audio.
  const address = media.isChanged
    ? `data:${mediaType};base64,${data}`
    : media.part.value['audio_url'];
  return { type: 'input_audio', audio_url: address };
}

/** A block that came in this layout keeps its other fields, such as the `format` of a recording. */
function withStoredFields(block: JsonObject, { kind, value, text }: StoredPart): string {
  const written = JSON.stringify(block);
  if (kind !== block['type'] || !isInputBlock(value)) return written;
  const rest = withMembers(text, (name, json) =>
    name in block || WRITTEN.test(name) || ADDED.includes(name) || json === 'null' ? null : json,
  );
  return rest === '{}' ? written : `${written.slice(0, -1)},${rest.slice(1)}`;
}

/** Uploads and addresses of unknown type are left to the API. */
export function isReadable({ kind, data, url, mediaType, name, part }: MediaContent): boolean {
  // Few models take audio, so a recording of another layout stays a note.
  if (kind === 'audio') return isInputAudio(part);
  if (data === '' && (url === '' || mediaType === '')) return true;
  if (kind === 'image') return IMAGES.has(mediaType);
  return mediaType === 'application/pdf' || (part.kind === 'input_file' && name !== '');
}
