/** OpenAI's Chat Completions: `messages`. */
import { authorOf, hasChatFields, reasoningFields } from '../chat-fields.ts';
import { IMAGES, fileText, gatewaySeal } from '../content.ts';
import { mediaNote, returnedBy } from '../conversation.ts';
import type { AssistantTurn, Call, Content, MediaContent, ProviderFormat, ReasoningContent, Turn } from '../conversation.ts';
import type { Dialect } from '../../messages/dialects.ts';
import { CHAT_FIELDS } from '../../messages/part-types.ts';
import { OPENAI_FILES } from '../file-limits.ts';
import { toolName } from '../ids.ts';
import { isObject, memberText, quote, stringOf, textBlock, withMembers } from '../json.ts';
import { sentItems } from '../omissions.ts';
import { chatSpeller, unknownFields } from '../spelling/chat-speller.ts';
import { contentOf, outcomeOf, resultText } from '../tools.ts';

/** Published for the chat models (OpenAI Cookbook, "How to count tokens with tiktoken"): per message, and for the reply. */
const MESSAGE_TOKENS = 3;
const REPLY_TOKENS = 3;
/** FunctionDefinition in the package openai. */
const NAME_UNITS_MAX = 64;

/** Separator for joining two JSON lists or strings, by their first character. */
const SEPARATORS: ReadonlyMap<string, string> = new Map([['[', ','], ['"', '\\n\\n']]);

/** System text stays where it was said. */
export const openai: ProviderFormat = {
  members: { system: 'system', messages: 'messages' },
  render: (turns, _sent, dialect) => ({ system: null, messages: turns.flatMap((turn) => messagesOf(turn, dialect)) }),
  rendersTurnsAlone: true,
  speller: chatSpeller,
  systemSeparator: '',
  hasSystemMessages: true,
  overheadTokens: (messages) => messages * MESSAGE_TOKENS + REPLY_TOKENS,
  // The API answers "Expected a string with maximum length 40".
  idUnitsMax: 40,
  fileLimits: OPENAI_FILES,
  sendsFile: (media, { isAnswer }) => !isAnswer && isSent(media),
  // ChatCompletionAssistantMessageParam has no field for it, but compatible servers have.
  acceptsReasoning: ({ part }) => hasChatFields(part),
  acceptsPlain: (item, dialect) => dialect.reasoning !== 'own' || keepsFields(item, dialect) || isThinkingChunk(item),
  thinkingLayout: 'chat',
  // Compatible servers take these in the layout of `image_url`.
  isOwnBlock: (block) => (block['type'] === 'video_url' || block['type'] === 'audio_url') && isObject(block[stringOf(block, 'type')]),
};

function messagesOf(turn: Turn, dialect: Dialect): string[] {
  switch (turn.role) {
    case 'system':
      return [`{"role":"system","content":${textsOf(turn.texts)}}`];
    case 'user':
      return [userMessage(turn.content, unknownFields(turn))];
    case 'assistant':
      return assistantMessages(turn, dialect);
  }
}

function userMessage(content: readonly Content[], fields = ''): string {
  const only = content.length === 1 ? content[0] : undefined;
  const said = only?.type === 'text' && only.isPart !== true ? quote(only.text) : `[${content.map(userPart).join(',')}]`;
  return `{"role":"user","content":${said}${nameField(content)}${fields}}`;
}

function nameField(items: readonly Pick<Content, 'part'>[]): string {
  const name = authorOf(items.find(({ part }) => authorOf(part) !== '')?.part ?? null);
  return name === '' ? '' : `,"name":${quote(name)}`;
}

/** Mistral's reasoning is a part of `content`. */
function isThinkingChunk({ part }: ReasoningContent): boolean {
  return part.kind === 'thinking' && Array.isArray(part.value['thinking']);
}

/** An open model cannot use Claude's signatures. */
function keepsFields({ part }: ReasoningContent, { hasTemplate }: Dialect): boolean {
  return hasChatFields(part) && (hasTemplate !== true || gatewaySeal(part) === '');
}

/** Reasoning returns in the fields that it came in. Any other becomes `reasoning_content`. */
function reasoningMembers(thoughts: readonly ReasoningContent[], dialect: Dialect): string {
  const own = thoughts.filter((item) => keepsFields(item, dialect));
  const fields = new Map<string, string>();
  for (const [name, json] of own.flatMap(({ part }) => reasoningFields(part))) {
    const before = fields.get(name);
    const separator = before?.[0] === json[0] ? SEPARATORS.get(json.charAt(0)) : undefined;
    fields.set(name, separator === undefined ? json : `${before?.slice(0, -1)}${separator}${json.slice(1)}`);
  }
  if (own.length < thoughts.length || dialect.reasoning === 'required') fields.set('reasoning_content', quote([...new Set(thoughts.map(({ text }) => text))].join('\n\n') || ' '));
  return [...fields].map(([name, json]) => `,${quote(name)}:${json}`).join('');
}

function assistantMessages(turn: AssistantTurn, dialect: Dialect): string[] {
  const texts: string[] = [];
  const calls: Call[] = [];
  const thoughts: ReasoningContent[] = [];
  const chunks: string[] = [];
  const items = sentItems(turn, openai);
  for (const item of items) {
    if (item.type === 'text') texts.push(item.text);
    else if (item.type === 'reasoning' && dialect.reasoning === 'own' && isThinkingChunk(item)) chunks.push(item.part.text);
    else if (item.type === 'reasoning') thoughts.push(item);
    else if (item.type === 'media') texts.push(mediaNote(item));
    else if (item.type === 'call') calls.push(item);
    // The texts so far keep their place before it.
    else chunks.push(...texts.splice(0).map(textBlock), asStored(item.part.text));
  }
  if (items.every(({ type }) => type === 'reasoning')) return [];
  // Templates fail on null.
  const said = chunks.length + texts.length > 0 ? textsOf(texts, chunks) : dialect.hasTemplate === true ? '""' : 'null';
  const content = `${said}${nameField(items)}${thoughts.length === 0 ? '' : reasoningMembers(thoughts, dialect)}${unknownFields(turn)}`;
  if (calls.length === 0) return [`{"role":"assistant","content":${content}}`];
  const messages = [`{"role":"assistant","content":${content},"tool_calls":[${calls.map(toolCall).join(',')}]}`];
  const shown: Content[] = [];
  for (const call of calls) {
    const outcome = outcomeOf(call);
    messages.push(`{"role":"tool","tool_call_id":"${call.id}","content":${quote(resultText(outcome, isSent))}${nameField(call.results.map((part) => ({ part })))}}`);
    const media = contentOf(outcome).filter((item) => item.type === 'media' && isSent(item));
    if (media.length > 0) shown.push(returnedBy(toolName(call.name, NAME_UNITS_MAX)), ...media);
  }
  // A tool message holds text only, so images follow in a message of the user.
  return shown.length > 0 ? [...messages, userMessage(shown)] : messages;
}

function toolCall({ id, name, input, freeform, part, thoughtSignature }: Call): string {
  if (freeform !== null) return `{"id":"${id}","type":"custom","custom":{"name":"${toolName(name, NAME_UNITS_MAX)}","input":${quote(freeform)}}}`;
  // Gemini's OpenAI-compatible endpoint refuses a call without the thought signature that it put here.
  const signed = thoughtSignature === undefined ? '' : `,"extra_content":{"google":{"thought_signature":${quote(thoughtSignature)}}}`;
  const extra = isObject(part.value['extra_content']) ? `,"extra_content":${memberText(part.text, 'extra_content')}` : signed;
  return `{"id":"${id}","type":"function","function":{"name":"${toolName(name, NAME_UNITS_MAX)}","arguments":${quote(input)}}${extra}}`;
}

/** One text goes as a string, which every compatible server takes; anything else as parts. */
function textsOf(texts: readonly string[], partsBefore: readonly string[] = []): string {
  const only = texts.length === 1 && partsBefore.length === 0 ? texts[0] : undefined;
  return only === undefined ? `[${[...partsBefore, ...texts.map(textBlock)].join(',')}]` : quote(only);
}

function asStored(part: string): string {
  return withMembers(part, (name, json) => (name === CHAT_FIELDS ? null : json));
}

function userPart(item: Content): string {
  if (item.type === 'text') return item.isPart === true ? asStored(item.text) : textBlock(item.text);
  return userMedia(item) ?? textBlock(fileText(item) ?? mediaNote(item));
}

const AUDIO: ReadonlyMap<string, string> = new Map([
  ['audio/mpeg', 'mp3'],
  ['audio/mp3', 'mp3'],
  ['audio/wav', 'wav'],
  ['audio/x-wav', 'wav'],
]);

const isSent = (media: MediaContent): boolean => userMedia(media) !== null;

/** The content part for a medium; null where Chat Completions has none. */
function userMedia(media: MediaContent): string | null {
  const { kind, data, url, mediaType, name, detail, fileIds: { openai: fileId } } = media;
  switch (kind) {
    case 'image': {
      const address = data !== '' ? (IMAGES.has(mediaType) ? `data:${mediaType};base64,${data}` : '') : url;
      if (address === '') return null;
      return `{"type":"image_url","image_url":{"url":${quote(address)}${detail === '' ? '' : `,"detail":"${detail}"`}}}`;
    }
    case 'file':
      if (fileId !== undefined) return `{"type":"file","file":{"file_id":${quote(fileId)}}}`;
      if (data === '' || mediaType !== 'application/pdf') return null;
      return `{"type":"file","file":{"filename":${quote(name === '' ? 'document.pdf' : name)},"file_data":${quote(`data:application/pdf;base64,${data}`)}}}`;
    case 'audio': {
      const format = AUDIO.get(mediaType);
      return data === '' || format === undefined ? null : `{"type":"input_audio","input_audio":{"data":${quote(data)},"format":"${format}"}}`;
    }
  }
}
