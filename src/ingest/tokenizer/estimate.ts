/**
 * Token counts of messages. A part counts by its `type`:
 *
 * | type | counts |
 * |---|---|
 * | text, input_text, output_text, reasoning, thinking | the text in `text` (`thinking` for thinking) |
 * | image, image_url, input_image, file, input_file, document, audio, input_audio, video, input_video, media | FILE_TOKENS |
 * | anything else, and the first row without a text | its compact JSON, as JSON.stringify writes the parsed part |
 *
 * A media block inside another part (a screenshot in a tool result) counts FILE_TOKENS instead of its base64 if its
 * own JSON is longer than NESTED_MEDIA_CHARS or refers to an attachment. Others, such as a listing of {"type":"file"}, count as JSON.
 *
 * Files in unknown places count FILE_TOKENS too, a document of plain text counts as text, and items of
 * OpenAI count without their bookkeeping, messages by their content. For models with a chat template, see templateTokens.
 */
import type { TiktokenBPE } from 'js-tiktoken/lite';
import { isPydanticFile, isPydanticPart, pydanticText } from '../../messages/part-types.ts';
import { FILE_TOKENS, INPUT_MEMBERS, PartRole, documentText, referenceText, replaceFiles, type NewMessage } from '../../contexts/index.ts';
import { Encoding } from './tokens.ts';
import { type RankTable, buildRankTable } from './tokens-table.ts';
import type { MessageDraft, PartDraft } from '../messages.ts';
import type { EncodingName } from './models.ts';
import { dialectOf } from '../../messages/dialects.ts';
import { isStartNote } from '../../messages/message-texts.ts';
import { asTyped } from '../../messages/native-parts.ts';
import { COUNTED_ITEM } from '../../messages/tool-parts.ts';
import { isObject, stringFrom, type JsonObject } from '../../base/json.ts';

export const NESTED_MEDIA_CHARS = 4000;
/** The model reads the plain text: about 4 bytes a token, and base64 takes a third more. As text it would count three times as much. */
const ENCRYPTED_CHARS_PER_TOKEN = 5;
const ENCRYPTED = /(?<="encrypted(?:_c|C)ontent":")[^"]*/g;
const REFERENCE_START = referenceText('');

/** Stored counts depend on this list. Unlike FILE_BLOCK of src/base, it has video and no `image-url`. */
export const MEDIA_TYPES: ReadonlySet<unknown> = new Set(['image', 'image_url', 'input_image', 'file', 'input_file', 'document', 'audio', 'input_audio', 'video', 'input_video', 'media', 'image-data', 'file-data', 'computer_screenshot']);
const TEXT_TYPES: ReadonlySet<string> = new Set(['text', 'input_text', 'output_text', 'reasoning', 'thinking']);
const NATIVE_RESULTS: ReadonlySet<string> = new Set(['functionResponse', 'toolResult']);
const BOOKKEEPING: ReadonlySet<string> = new Set(['id', 'call_id', 'callId', 'status']);
/** Cached pieces per generation and encoding: a few MB. */
const CACHE_ENTRIES = 32_768;

/** Completes drafts. Parts are counted even if the client sent a `token_count`, because skip_parts scales that by them. */
export function estimate(drafts: readonly MessageDraft[], count: (text: string) => number, model = ''): NewMessage[] {
  const hasCalls = drafts.some(({ parts }) => parts.some(({ callId }) => callId !== ''));
  const hasTemplate = hasCalls && model !== '' && dialectOf(model).hasTemplate === true;
  return drafts.map(({ roleText, roleKind, idText, partsText, metadataText, parts, tokenCount, givenMs }) => {
    let sum = 0;
    const counted = parts.map((part) => {
      const tokens = hasTemplate && part.callId !== '' ? templateTokens(part, count) : partTokens(asCounted(part), count);
      sum += tokens;
      return { start: part.start, end: part.end, kind: part.kind, role: part.role, callId: part.callId, tokens };
    });
    const isGiven = tokenCount !== -1;
    return { roleText, roleKind, idText, partsText, metadataText, parts: counted, tokens: isGiven ? tokenCount : sum, tokensGiven: isGiven, givenMs };
  });
}

/** A part of Gemini or Bedrock in a layout with a `type`, and without Gemini's signature. */
function asCounted(part: PartDraft): PartDraft {
  if (part.value['type'] !== undefined) return part;
  const { thoughtSignature: _, ...unsigned } = part.value;
  return { ...part, value: asTyped(part.value) ?? unsigned };
}

/** A call or result as a chat template shows it: without the call's id, and a result of text without JSON around it. */
function templateTokens(part: PartDraft, count: (text: string) => number): number {
  const output = part.role === PartRole.result ? (part.value['content'] ?? part.value['output']) : null;
  if (typeof output === 'string') return tokensWithFiles(output, count);
  return partTokens(asCounted(part), (json) => count(json.replace(`:${JSON.stringify(part.callId)}`, '')));
}

function partTokens(part: PartDraft, count: (text: string) => number): number {
  if (isPydanticPart(part.value)) return pydanticTokens(part, part.role !== PartRole.result ? count : (text) => tokensWithFiles(text, count));
  if (MEDIA_TYPES.has(part.kind)) {
    const document = documentText(part.value);
    return document === null ? FILE_TOKENS : count(document);
  }
  if (isStartNote(part.value)) return 0;
  const { content } = part.value;
  if (part.kind === 'message' && typeof content === 'string') return count(content);
  if (part.kind === 'message' && Array.isArray(content) && content.every(isObject)) {
    return content.reduce((sum, value) => sum + partTokens({ ...part, kind: stringFrom(value['type']), value }, count), 0);
  }
  const text = plainText(part);
  if (text !== null) return count(text);
  const value = COUNTED_ITEM.test(part.kind) ? withoutBookkeeping(part.value) : part.value;
  if (part.kind === 'reasoning' || part.kind === 'compaction') {
    const json = JSON.stringify(value);
    const readable = json.replace(ENCRYPTED, '');
    return count(readable) + Math.ceil((json.length - readable.length) / ENCRYPTED_CHARS_PER_TOKEN);
  }
  let json = part.end - part.start <= NESTED_MEDIA_CHARS && !NATIVE_RESULTS.has(part.kind) ? JSON.stringify(value) : null;
  const media = json === null || json.includes(REFERENCE_START) ? removeMedia(value) : 0;
  if (json === null || media > 0) json = JSON.stringify(value);
  const isText = part.role === PartRole.call || part.kind === 'message';
  const hasFiles = !isText && replaceFiles(json, '').files > 0;
  if (!hasFiles) return media * FILE_TOKENS + count(json);
  const memberTokens = ([name, member]: [string, unknown]): number => {
    const text = JSON.stringify({ [name]: member });
    return INPUT_MEMBERS.has(name) ? count(text) : tokensWithFiles(text, count);
  };
  return Object.entries(value).reduce((sum, member) => sum + memberTokens(member), media * FILE_TOKENS);
}

function tokensWithFiles(whole: string, count: (text: string) => number): number {
  const { text, files } = replaceFiles(whole, '');
  return files * FILE_TOKENS + count(text);
}

/** An item without ids, status and empty lists, which no model reads. Inputs and outputs keep theirs. */
function withoutBookkeeping(item: JsonObject): JsonObject {
  const inner = (value: unknown): unknown => (isObject(value) ? withoutBookkeeping(value) : value);
  const kept: [string, unknown][] = [];
  for (const [name, value] of Object.entries(item)) {
    if (BOOKKEEPING.has(name) || (Array.isArray(value) && value.length === 0)) continue;
    if (name === 'providerData' && isObject(value)) {
      const data = withoutBookkeeping(value);
      if (Object.keys(data).length > 0) kept.push([name, data]);
    } else {
      kept.push([name, name === 'content' && Array.isArray(value) ? value.map(inner) : value]);
    }
  }
  return Object.fromEntries(kept);
}

/** Parts of Pydantic AI count by content: their JSON is mostly timestamps and empty fields, which no model reads. */
function pydanticTokens({ value, callId }: PartDraft, count: (text: string) => number): number {
  const content = value['content'] ?? value['args'] ?? value['transcript'] ?? value['audio'] ?? value['encrypted_content'] ?? [];
  const items = [callId === '' ? [] : [value['tool_name'], callId], content].flat();
  const texts = items.filter((item) => !isPydanticFile(item)).map(pydanticText);
  const files = items.length - texts.length;
  return files * FILE_TOKENS + count(texts.filter((text) => text !== '').join('\n'));
}

/**
 * Removes the media blocks inside `part` and returns their number. Changes the parsed part, which is not used again: a
 * replacer for JSON.stringify takes ten times as long.
 */
function removeMedia(part: object): number {
  let media = 0;
  const open = [part];
  const visit = (holder: object, key: string | number, value: unknown): void => {
    if (typeof value !== 'object' || value === null) return;
    const native = !isObject(value) || !Array.isArray(holder) ? null : asTyped(value);
    const block: object = native ?? value;
    if (!('type' in block && MEDIA_TYPES.has(block.type))) {
      open.push(value);
    } else if (documentText(block) === null && (native !== null || isLong(JSON.stringify(value)))) {
      Reflect.set(holder, key, undefined);
      media += 1;
    }
  };
  for (let holder = open.pop(); holder !== undefined; holder = open.pop()) {
    if (Array.isArray(holder)) for (let i = 0; i < holder.length; i++) visit(holder, i, holder[i]);
    else for (const key of Object.keys(holder)) visit(holder, key, Reflect.get(holder, key));
  }
  return media;
}

/** Whether the JSON of a media block has the content of a file, or a reference to it. */
function isLong(json: string): boolean {
  return json.length > NESTED_MEDIA_CHARS || json.includes(REFERENCE_START);
}

function plainText({ kind, value }: PartDraft): string | null {
  const text = kind === 'thinking' ? (value['thinking'] ?? value['text']) : value['text'];
  return TEXT_TYPES.has(kind) && typeof text === 'string' ? text : null;
}

/** Rank table of an encoding in memory that threads share. */
export interface SharedTable {
  readonly encoding: EncodingName;
  readonly pattern: string;
  readonly ranks: RankTable;
}

const RANKS: Readonly<Record<EncodingName, () => Promise<{ readonly default: TiktokenBPE }>>> = {
  o200k_base: () => import('js-tiktoken/ranks/o200k_base'),
  cl100k_base: () => import('js-tiktoken/ranks/cl100k_base'),
  p50k_base: () => import('js-tiktoken/ranks/p50k_base'),
  p50k_edit: () => import('js-tiktoken/ranks/p50k_edit'),
  r50k_base: () => import('js-tiktoken/ranks/r50k_base'),
  gpt2: () => import('js-tiktoken/ranks/gpt2'),
};

/** Encodings of one thread. Building a table takes 0.1 s and several MB, so one thread builds it for all. */
export class Encodings {
  private readonly known = new Map<EncodingName, { readonly encoding: Encoding; readonly table: SharedTable }>();

  /** Undefined until the table was built or added. */
  get(name: EncodingName): Encoding | undefined {
    return this.known.get(name)?.encoding;
  }

  table(name: EncodingName): SharedTable | null {
    return this.known.get(name)?.table ?? null;
  }

  add(table: SharedTable): Encoding {
    const encoding = this.get(table.encoding) ?? new Encoding(table.pattern, table.ranks, CACHE_ENTRIES);
    this.known.set(table.encoding, { encoding, table });
    return encoding;
  }

  /** Blocks the thread if the table must be built. */
  async load(name: EncodingName): Promise<Encoding> {
    const known = this.get(name);
    if (known !== undefined) return known;
    const { default: ranks } = await RANKS[name]();
    return this.add({ encoding: name, pattern: ranks.pat_str, ranks: buildRankTable(ranks.bpe_ranks) });
  }
}
