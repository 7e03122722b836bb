/** Rules of OpenAI Chat Completions. Types are those of the package `openai`. */
import { assertBreakpoints } from './cache-marks.ts';
import { assertFiles, OPENAI_LIMITS } from './files.ts';
import {
  addUnique,
  assertShape,
  BASE64,
  check,
  fields,
  isSet,
  list,
  matching,
  nonBlank,
  shape,
  string,
  union,
  type Fields,
  type Request,
  type Value,
} from './json.ts';

// Reported: "Expected a string with maximum length 40". Precaution: the alphabet.
const ID = /^[a-zA-Z0-9_-]{1,40}$/;
// FunctionDefinition.name.
const NAME = /^[a-zA-Z0-9_-]{1,64}$/;
// Precaution: only the media types that every vision model reads.
export const IMAGE_URL = /^(data:image\/(png|jpeg|gif|webp);base64,[A-Za-z0-9+/]+=*$|https?:\/\/)/;
const PDF = /^data:application\/pdf;base64,[A-Za-z0-9+/]+=*$/;
// ChatCompletionContentPartImage, ImageDetail.
export const DETAIL = /^(auto|low|high|original)$/;

// Reported: Gemini, DeepSeek and other compatible servers need these back; OpenAI ignores them.
const EXTENSIONS = 'extra_content?? reasoning?? reasoning_content?? reasoning_details??';

// ChatCompletionMessageParam, without the deprecated function calls.
const roleOf = union(
  'a message',
  {
    system: 'content name?',
    developer: 'content name?',
    user: 'content name?',
    assistant: `content?? name? tool_calls? refusal?? audio?? ${EXTENSIONS}`,
    tool: 'content tool_call_id',
  },
  'role',
);

// ChatCompletionContentPart, ChatCompletionContentPartRefusal.
const partType = union('a part', {
  text: 'text prompt_cache_breakpoint?',
  image_url: 'image_url prompt_cache_breakpoint?',
  file: 'file prompt_cache_breakpoint?',
  input_audio: 'input_audio prompt_cache_breakpoint?',
  refusal: 'refusal',
});
const IMAGE = shape('url detail?');

// ChatCompletionMessageToolCall.
const callType = union('a call', {
  function: 'id function extra_content??',
  custom: 'id custom extra_content??',
});
const FUNCTION = shape('name arguments');
const CUSTOM = shape('name input');

export function assertOpenAI({ system, messages }: Request): void {
  assertFiles({ system, messages }, OPENAI_LIMITS);
  check(system === undefined, 'system text is a message');
  assertBreakpoints(messages);
  const ids = new Set<string>();
  const due = new Set<Value>();
  for (const message of messages) {
    const role = roleOf(message);
    const { content, tool_calls: calls, tool_call_id: answered } = message;
    // Reported: a message with tool_calls "must be followed by tool messages".
    if (role === 'tool') check(due.delete(answered), 'a result answers an open call', answered);
    else check(due.size === 0, 'results directly follow their calls', message);
    // ChatCompletionAssistantMessageParam.content.
    if (isSet(content)) assertContent(content, role);
    else check(isSet(calls ?? message['audio']), 'content is null only beside calls or audio');
    if (calls === undefined) continue;
    for (const call of list(calls, 'tool_calls')) due.add(addUnique(ids, assertCall(call)));
  }
  check(due.size === 0, 'every call has a result');
}

/** Precaution: blank text is refused for every role. */
function assertContent(content: Value, role: string): void {
  if (typeof content === 'string') return void nonBlank(content, 'content');
  for (const part of list(content, 'content')) {
    const type = partType(part);
    const owner = type === 'refusal' ? 'assistant' : 'user';
    check(type === 'text' || role === owner, 'a part fits its role', part);
    if (type === 'text' || type === 'refusal') nonBlank(part[type], type);
    else assertMedia(fields(part[type], type), type);
  }
}

function assertMedia(media: Fields, type: string): void {
  if (type === 'image_url') {
    assertShape(media, IMAGE);
    matching(media['url'], IMAGE_URL, 'url');
    matching(media['detail'] ?? 'auto', DETAIL, 'detail');
  } else if (type === 'input_audio') {
    // ChatCompletionContentPartInputAudio.
    matching(media['format'], /^(mp3|wav)$/, 'format');
    matching(media['data'], BASE64, 'data');
  } else if (media['file_id'] === undefined) {
    nonBlank(media['filename'], 'filename');
    matching(media['file_data'], PDF, 'file_data');
  } else {
    nonBlank(media['file_id'], 'file_id');
  }
}

function assertCall(call: Fields): string {
  const type = callType(call);
  const tool = fields(call[type], type);
  assertShape(tool, type === 'custom' ? CUSTOM : FUNCTION);
  matching(tool['name'], NAME, 'name');
  if (type === 'custom') string(tool['input'], 'input');
  // Precaution: compatible servers parse the arguments.
  else fields(JSON.parse(string(tool['arguments'], 'arguments')), 'arguments');
  return matching(call['id'], ID, 'a call id');
}
