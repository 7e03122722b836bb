/** OpenAI's Chat Completions: `messages`. */
import { IMAGES, fileText } from '../content.ts';
import { mediaNote, textContent } from '../conversation.ts';
import type { AssistantTurn, Call, Content, MediaContent, Output, ProviderFormat, Turn } from '../conversation.ts';
import { OPENAI_FILES } from '../file-limits.ts';
import { toolName } from '../ids.ts';
import { isObject, memberText, quote, textBlock } from '../json.ts';
import { sentItems } from '../omissions.ts';
import { contentOf, outcomeOf } from '../tools.ts';

/** Published for the chat models (OpenAI Cookbook, "How to count tokens with tiktoken"): per message, and for the reply. */
const MESSAGE_TOKENS = 3;
const REPLY_TOKENS = 3;
/** FunctionDefinition in the package openai. */
const NAME_UNITS_MAX = 64;

/** System text stays where it was said. */
export const openai: ProviderFormat = {
  members: { system: 'system', messages: 'messages' },
  render: (turns) => ({ system: null, messages: turns.flatMap(messagesOf) }),
  systemSeparator: '',
  hasSystemMessages: true,
  overheadTokens: (messages) => messages * MESSAGE_TOKENS + REPLY_TOKENS,
  // The API answers "Expected a string with maximum length 40".
  idUnitsMax: 40,
  fileLimits: OPENAI_FILES,
  sendsFile: (media, { isAnswer }) => !isAnswer && userMedia(media) !== null,
  // ChatCompletionAssistantMessageParam has no field for it.
  acceptsReasoning: () => false,
};

function messagesOf(turn: Turn): string[] {
  switch (turn.role) {
    case 'system':
      return [`{"role":"system","content":${oneOrMany(turn.texts.map(textBlock), turn.texts)}}`];
    case 'user':
      return [userMessage(turn.content)];
    case 'assistant':
      return assistantMessages(turn);
  }
}

function userMessage(content: readonly Content[]): string {
  const only = content.length === 1 ? content[0] : undefined;
  const text = only?.type === 'text' ? [only.text] : [];
  return `{"role":"user","content":${oneOrMany(content.map(userPart), text)}}`;
}

function assistantMessages(turn: AssistantTurn): string[] {
  const texts: string[] = [];
  const calls: Call[] = [];
  for (const item of sentItems(turn, openai)) {
    if (item.type === 'text') texts.push(item.text);
    else if (item.type === 'media') texts.push(mediaNote(item));
    else if (item.type === 'call') calls.push(item);
  }
  if (texts.length === 0 && calls.length === 0) return [];
  const content = texts.length === 0 ? 'null' : oneOrMany(texts.map(textBlock), texts);
  if (calls.length === 0) return [`{"role":"assistant","content":${content}}`];
  const messages = [`{"role":"assistant","content":${content},"tool_calls":[${calls.map(toolCall).join(',')}]}`];
  const shown: Content[] = [];
  for (const call of calls) {
    const outcome = outcomeOf(call);
    messages.push(`{"role":"tool","tool_call_id":"${call.id}","content":${quote(resultText(outcome))}}`);
    const media = contentOf(outcome).filter((item) => item.type === 'media' && userMedia(item) !== null);
    if (media.length > 0) shown.push(textContent(`[returned by the tool ${toolName(call.name, NAME_UNITS_MAX)}]`), ...media);
  }
  // A tool message holds text only, so images follow in a message of the user.
  return shown.length > 0 ? [...messages, userMessage(shown)] : messages;
}

function toolCall({ id, name, input, freeform, part }: Call): string {
  if (freeform !== null) return `{"id":"${id}","type":"custom","custom":{"name":"${toolName(name, NAME_UNITS_MAX)}","input":${quote(freeform)}}}`;
  // Gemini's OpenAI-compatible endpoint refuses a call without the thought signature that it put here.
  const extra = isObject(part.value['extra_content']) ? `,"extra_content":${memberText(part.text, 'extra_content')}` : '';
  return `{"id":"${id}","type":"function","function":{"name":"${toolName(name, NAME_UNITS_MAX)}","arguments":${quote(input)}}${extra}}`;
}

function resultText(outcome: Output): string {
  if (outcome.form === 'json' || outcome.form === 'text') return outcome.text;
  return contentOf(outcome)
    .map((item) => {
      if (item.type === 'text') return item.text;
      return userMedia(item) === null ? (fileText(item) ?? mediaNote(item)) : `[${item.kind} in the next message]`;
    })
    .join('\n\n');
}

/** One text goes as a string, which every compatible server takes; anything else as parts. */
function oneOrMany(parts: readonly string[], texts: readonly string[]): string {
  const only = texts[0];
  return parts.length === 1 && only !== undefined ? quote(only) : `[${parts.join(',')}]`;
}

function userPart(item: Content): string {
  if (item.type === 'text') return textBlock(item.text);
  return userMedia(item) ?? textBlock(fileText(item) ?? mediaNote(item));
}

const AUDIO: ReadonlyMap<string, string> = new Map([
  ['audio/mpeg', 'mp3'],
  ['audio/mp3', 'mp3'],
  ['audio/wav', 'wav'],
  ['audio/x-wav', 'wav'],
]);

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
