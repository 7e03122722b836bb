/**
 * Reads text, media and reasoning from stored parts in the layouts of OpenAI, Anthropic, the AI SDK and others. Calls and
 * results are in tools.ts. A part of unknown type, or of unknown shape for its type, is shown as its JSON text.
 */
import { CHAT_FIELDS, isReasoningType, mediaTypeOf } from '../messages/part-types.ts';
import { claudeSeal, detailsOf, hasChatFields } from './chat-fields.ts';
import { isBlank } from './conversation.ts';
import type { Content, MediaContent, ProviderFormat, ReasoningContent } from './conversation.ts';
import { isObject, memberText, objectOf, objectsOf, stringOf, withMembers } from './json.ts';
import type { JsonObject, StoredPart } from './json.ts';

export type Reading = readonly (Content | ReasoningContent)[];

const NOTHING: Reading = [];

/** Parts of the AI SDK, the Responses API and Gemini that have no translation. */
const SILENT: ReadonlySet<string> = new Set([
  'step-start',
  'reasoning-file',
  'item_reference',
  'tool-approval-request',
  'tool-approval-response',
  'mcp_approval_request',
  'mcp_approval_response',
  'mcp_list_tools',
  'toolStep',
]);

/** Parts that the AI SDK keeps for the page. They have no effect on any request. */
export function isUnsent(kind: string): boolean {
  return kind.startsWith('data-') || kind === 'source' || kind === 'source-url' || kind === 'source-document';
}

/** Whether a message has blocks that only Claude writes, and that bind what stands around them. */
export function isAnswerOfClaude(parts: readonly StoredPart[]): boolean {
  return parts.some((part) => {
    const { kind, value } = part;
    if (kind === 'text') return objectsOf(value, 'citations').some((citation) => 'cited_text' in citation);
    return kind === 'server_tool_use' || kind === 'mcp_tool_use' || (kind.endsWith('_tool_result') && 'tool_use_id' in value) || signatureOf(part) !== '';
  });
}

/** Content of a part; empty if it has none for the model. */
export function readContent(part: StoredPart): Reading {
  const { kind, value } = part;
  switch (kind) {
    case 'text':
    case 'input_text':
    case 'output_text':
    case 'summary_text':
      return typeof value['text'] === 'string' ? textOf(value['text'], part) : asJson(part);
    case 'refusal':
      return typeof value['refusal'] === 'string' ? textOf(value['refusal'], part) : asJson(part);
    case 'compaction':
      return typeof value['content'] === 'string' || isOpaque(part) ? textOf(stringOf(value, 'content'), part) : asJson(part);
    case 'reasoning':
    case 'thinking':
    case 'redacted_thinking':
    case 'redacted-reasoning':
      return readReasoning(part);
    default: {
      if (SILENT.has(kind) || isUnsent(kind) || isOpaque(part)) return NOTHING;
      const media = readMedia(kind, value);
      return media === null ? asJson(part) : [{ ...media, options: optionsOf(part), part }];
    }
  }
}

/** Whether only its own provider can read a part. Applications use some of these type names too, so the shape decides. */
export function isOpaque({ kind, value }: StoredPart): boolean {
  const hasOnly = (...names: string[]): boolean => Object.keys(value).every((name) => name === 'type' || names.includes(name));
  switch (kind) {
    case 'fallback':
      return isObject(value['from']) && isObject(value['to']);
    case 'mcp_tool_listing':
    case 'additional_tools':
      return Array.isArray(value['tools']);
    case 'compaction':
      return value['content'] === null || (value['content'] === undefined && typeof value['encrypted_content'] === 'string');
    case 'compaction_trigger':
    case 'configuration_update':
      return hasOnly('id', 'reasoning', 'text', 'tools') && typeof value['text'] !== 'string';
    case 'custom':
      return stringOf(value, 'kind').includes('.') && hasOnly('kind', 'providerOptions', 'providerMetadata');
    default:
      return false;
  }
}

function textOf(text: string, part: StoredPart): Reading {
  return isBlank(text) ? NOTHING : [{ type: 'text', text, options: optionsOf(part), part }];
}

function asJson(part: StoredPart): Reading {
  return [{ type: 'text', text: part.text, options: '', part }];
}

const OPENAI: ReadonlySet<string> = new Set(['openai', 'azure']);
/** @ai-sdk/openai replaces a part with an `itemId` by a reference, which OpenAI refuses without the items around it, or once expired. */
const OF_STORED_ITEM: ReadonlySet<string> = new Set(['itemId', 'annotations', 'logprobs']);

/** `providerOptions` of the AI SDK as JSON text, from a model part or the metadata of a UI part; '' for none. */
export function optionsOf(part: StoredPart, names = ['providerOptions', 'callProviderMetadata', 'providerMetadata']): string {
  const { kind, value } = part;
  const name = names.find((field) => isObject(value[field]));
  if (name === undefined) return '';
  const raw = memberText(part.text, name) ?? '{}';
  const given = Object.entries(objectOf(value, name) ?? {});
  if (given.length > 0 && given.every(([provider, options]) => isObject(options) && (kind === 'custom' || !OPENAI.has(provider)))) return raw;
  const kept = withMembers(raw, (provider, options) => {
    if (!options.startsWith('{')) return null;
    if (!OPENAI.has(provider)) return options;
    const rest = withMembers(options, (field, setting) => (OF_STORED_ITEM.has(field) || setting === 'null' ? null : setting));
    return rest === '{}' ? null : rest;
  });
  return kept === '{}' ? '' : kept;
}

function optionsFor({ value }: StoredPart, provider: string): JsonObject {
  return objectOf(objectOf(value, 'providerOptions') ?? objectOf(value, 'providerMetadata') ?? {}, provider) ?? {};
}

/** The signature of reasoning that came through Bedrock, as @ai-sdk/amazon-bedrock keeps it; null for none. */
export function bedrockSeal(part: StoredPart): Pick<ReasoningContent, 'signature' | 'redacted'> | null {
  const options = { ...optionsFor(part, 'bedrock'), ...optionsFor(part, 'amazonBedrock') };
  const seal = { signature: stringOf(options, 'signature'), redacted: stringOf(options, 'redactedContent') || stringOf(options, 'redactedData') };
  return seal.signature === '' && seal.redacted === '' ? null : seal;
}

/** Anthropic refuses signatures of other providers. */
function sealOf(part: StoredPart): Pick<ReasoningContent, 'signature' | 'redacted'> {
  const anthropic = optionsFor(part, 'anthropic');
  return bedrockSeal(part) ?? {
    signature: stringOf(part.kind === 'thinking' ? part.value : anthropic, 'signature') || gatewaySeal(part),
    redacted: part.kind.startsWith('redacted') ? stringOf(part.value, 'data') : stringOf(anthropic, 'redactedData'),
  };
}

function detailsIn(part: StoredPart): JsonObject[] {
  return detailsOf(objectOf(part.value, CHAT_FIELDS) ?? optionsFor(part, 'openrouter'));
}

/** Claude's signature as OpenRouter or LiteLLM passed it on; '' for none. */
export function gatewaySeal(part: StoredPart): string {
  return claudeSeal(detailsIn(part));
}

/** The layout of the format whose request a thinking block was written under. */
export function layoutOf(part: StoredPart): ProviderFormat['thinkingLayout'] {
  if (hasChatFields(part)) return 'chat';
  if (part.native !== undefined) return 'converse';
  return part.kind.endsWith('thinking') ? 'blocks' : 'parts';
}

/** The text that identifies a thinking block of Claude; '' for any other part. */
export function signatureOf(part: StoredPart): string {
  if (!isReasoningType(part.kind)) return '';
  const { signature, redacted } = sealOf(part);
  return redacted || signature;
}

/** OpenAI's encrypted reasoning in a part; '' for none. */
export function encryptedOf(part: StoredPart): string {
  const name = 'reasoningEncryptedContent';
  return stringOf(part.value, 'encrypted_content') || stringOf(optionsFor(part, 'openai'), name) || stringOf(optionsFor(part, 'azure'), name);
}

function readReasoning(part: StoredPart): Reading {
  const { value } = part;
  const text = stringOf(value, 'thinking') || stringOf(value, 'text') || summaryOf(value) || summaryOf(objectOf(value, 'providerData') ?? {}) || textsOf(detailsIn(part), '');
  const { signature, redacted } = sealOf(part);
  const encrypted = encryptedOf(part);
  const options = optionsOf(part);
  if (isBlank(text) && signature === '' && redacted === '' && encrypted === '' && options === '' && !hasChatFields(part)) return NOTHING;
  return [{ type: 'reasoning', text, signature, redacted, encrypted, options, part, isOutdated: false }];
}

/** Lists of texts: of the Responses API, the Agents SDK for JavaScript, and Mistral. */
function summaryOf(value: JsonObject): string {
  return ['summary', 'content', 'rawContent', 'thinking'].map((name) => textsOf(objectsOf(value, name), '\n\n')).find((text) => text !== '') ?? '';
}

function textsOf(pieces: readonly JsonObject[], separator: string): string {
  return pieces.map((piece) => stringOf(piece, 'text') || stringOf(piece, 'summary') || stringOf(piece, 'thinking')).filter((text) => text !== '').join(separator);
}

type Medium = Omit<MediaContent, 'options' | 'part'>;

/** An image, file or recording in any known shape; null for anything else. */
function readMedia(kind: string, value: JsonObject): Medium | null {
  switch (kind) {
    case 'image':
    case 'document':
      if (isObject(value['image'])) return sourceMedia('image', value) ?? modelMedia(kind, value);
      return value['source'] === undefined ? modelMedia(kind, value) : anthropicMedia(kind, value);
    case 'image_url': {
      const image = objectOf(value, 'image_url');
      const url = image === null ? stringOf(value, 'image_url') : stringOf(image, 'url');
      return media({ kind: 'image', at: url, detail: image === null ? '' : stringOf(image, 'detail') });
    }
    case 'input_image':
    case 'computer_screenshot':
      if (value['image'] !== undefined) return sourceMedia('image', value);
      return media({ kind: 'image', at: stringOf(value, 'image_url'), fileIds: { openai: value['file_id'] }, detail: stringOf(value, 'detail') });
    case 'file':
      return value['file'] === undefined ? modelMedia('file', value) : sourceMedia('file', value);
    case 'input_file':
      if (value['file'] !== undefined) return sourceMedia('file', value);
      return media({ kind: 'file', at: stringOf(value, 'file_data') || stringOf(value, 'file_url'), fileIds: { openai: value['file_id'] }, name: stringOf(value, 'filename') });
    case 'audio':
    case 'input_audio': {
      const audio = objectOf(value, 'input_audio') ?? value;
      const format = stringOf(audio, 'format');
      if (kind === 'audio' && audio['audio'] === undefined) return modelMedia(kind, value);
      return media({ kind: 'audio', at: stringOf(audio, 'data') || stringOf(audio, 'audio') || stringOf(audio, 'audio_url'), fileIds: { openai: audio['file_id'] }, mediaType: format === 'mp3' ? 'audio/mpeg' : format === '' ? '' : `audio/${format}` });
    }
    // Parts of AI SDK tool outputs and of MCP results.
    case 'media':
    case 'image-data':
    case 'image-url':
    case 'file-data':
    case 'file-url':
    case 'file-reference':
    case 'image-file-reference':
      return modelMedia(kind.startsWith('image') ? 'image' : 'file', value);
    default:
      return null;
  }
}

function anthropicMedia(kind: 'image' | 'document', value: JsonObject): Medium | null {
  const source = objectOf(value, 'source');
  if (source === null) return null;
  const rest = { kind: kind === 'image' ? 'image' : 'file', mediaType: stringOf(source, 'media_type'), name: stringOf(value, 'title') } as const;
  switch (source['type']) {
    case 'base64':
      return media({ ...rest, at: stringOf(source, 'data') });
    case 'text':
      return media({ ...rest, at: Buffer.from(stringOf(source, 'data')).toString('base64'), mediaType: 'text/plain' });
    case 'url':
      return media({ ...rest, at: stringOf(source, 'url') });
    case 'file':
      return media({ ...rest, fileIds: { anthropic: source['file_id'] } });
    default:
      return null;
  }
}

/** OpenAI's chat and the Agents SDK for JavaScript: the content is in a member named like the kind, often an object. */
function sourceMedia(kind: 'image' | 'file', value: JsonObject): Medium | null {
  const source = objectOf(value, kind) ?? {};
  return media({
    kind,
    at: stringOf(value, kind) || stringOf(source, 'file_data') || stringOf(source, 'data') || stringOf(source, 'url'),
    fileIds: { openai: stringOf(source, 'file_id') || stringOf(source, 'fileId') || stringOf(source, 'id') },
    mediaType: stringOf(source, 'mediaType'),
    name: stringOf(value, 'filename') || stringOf(source, 'filename'),
    detail: stringOf(value, 'detail'),
  });
}

/** AI SDK: `{image|data|url, mediaType|mimeType, filename}`, or `{data: {type, data|url|text}}`; MCP and LangChain have similar fields. */
function modelMedia(kind: string, value: JsonObject): Medium | null {
  const tagged = objectOf(value, 'data') ?? {};
  const text = stringOf(tagged, 'text');
  const mediaType = stringOf(value, 'mediaType') || stringOf(value, 'mimeType') || stringOf(value, 'mime_type') || (text === '' ? '' : 'text/plain');
  const at = stringOf(value, 'image') || stringOf(value, 'data') || stringOf(value, 'url') || stringOf(tagged, 'data') || stringOf(tagged, 'url') || Buffer.from(text).toString('base64');
  // Uploaded files: `providerReference` of UI parts and tool outputs, tagged data, or the bare ids by provider.
  const bare = objectOf(value, 'image') ?? tagged;
  const isBare = at === '' && bare['type'] === undefined && (mediaType !== '' || 'openai' in bare || 'anthropic' in bare);
  const fileIds = objectOf(value, 'providerReference') ?? objectOf(tagged, 'reference') ?? (isBare ? bare : {});
  const image = kind === 'image' || /^image\b/.test(mediaType);
  return media({ kind: image ? 'image' : mediaType.startsWith('audio/') ? 'audio' : 'file', at, fileIds, mediaType, name: stringOf(value, 'filename') || stringOf(objectOf(value, 'metadata') ?? {}, 'filename') });
}

interface MediaFields {
  readonly kind: MediaContent['kind'];
  /** Base64, a data URL or a web address. */
  readonly at?: string;
  readonly fileIds?: JsonObject;
  readonly mediaType?: string;
  readonly name?: string;
  readonly detail?: string;
}

const MEDIA_TYPE = /^[a-z]+\/[a-z0-9.+-]+$/;
/** Matches an invalid character or padding. Matching all of a large file could overflow V8's stack. */
const NOT_BASE64 = /[^A-Za-z0-9+/=]|^=|=[^=]|===/;
/** Start of the base64 of an attachment, with a reference to the rest (src/contexts/records/attachments.ts). */
const ATTACHED = /^[A-Za-z0-9+/]+\u0001[0-9a-f]{64}$/;
const WEB = /^https?:\/\/[^\s]+$/i;
const SLASHES: Readonly<Record<string, string>> = { '-': '+', _: '/' };

/** Null if there is no valid data, address or file id. */
function media(fields: MediaFields): Medium | null {
  const { kind, at = '', name = '', detail = '' } = fields;
  const ids = Object.entries(fields.fileIds ?? {}).filter((entry): entry is [string, string] => typeof entry[1] === 'string' && entry[1] !== '');
  let mediaType = (fields.mediaType ?? '').toLowerCase();
  let data = '';
  let url = '';
  if (at.startsWith('data:')) {
    const comma = at.indexOf(',');
    const head = at.slice('data:'.length, comma === -1 ? 0 : comma).toLowerCase();
    if (!head.endsWith(';base64')) return null;
    mediaType = head.slice(0, head.indexOf(';'));
    data = at.slice(comma + 1);
  } else if (WEB.test(at) && URL.canParse(at)) {
    url = at;
  } else {
    data = at;
  }
  // The first test keeps the pattern away from large files.
  const isAttached = data.includes('\u0001') && ATTACHED.test(data);
  if (data !== '' && !isAttached) {
    if (data.includes('-') || data.includes('_')) data = data.replace(/[-_]/g, (unit) => SLASHES[unit] ?? unit);
    if (NOT_BASE64.test(data)) return null;
    data = data.replace(/=+$/, '');
    if (data.length % 4 === 1) return null;
    data = data.padEnd(Math.ceil(data.length / 4) * 4, '=');
  }
  if (data === '' && url === '' && ids.length === 0) return null;
  mediaType = mediaType.replace(/;.*$/s, '').trim();
  if (mediaType === 'image/jpg') mediaType = 'image/jpeg';
  if (!MEDIA_TYPE.test(mediaType)) mediaType = mediaTypeOf(data);
  return { type: 'media', kind, data, url, fileIds: Object.fromEntries(ids), mediaType, name, detail: ['low', 'high', 'original'].includes(detail) ? detail : '' };
}

/** Image types of OpenAI ("Images and vision") and of Anthropic (Base64ImageSource in @anthropic-ai/sdk). */
export const IMAGES: ReadonlySet<string> = new Set(['image/png', 'image/jpeg', 'image/gif', 'image/webp']);

/** Text of a text file, with its name; null for other files and blank ones. */
export function fileText({ kind, data, mediaType, name }: MediaContent): string | null {
  if (kind !== 'file' || data === '' || ATTACHED.test(data) || !(mediaType.startsWith('text/') || mediaType === 'application/json')) return null;
  const text = Buffer.from(data, 'base64').toString('utf8');
  if (isBlank(text)) return null;
  return name === '' ? text : `[${name}]\n${text}`;
}
