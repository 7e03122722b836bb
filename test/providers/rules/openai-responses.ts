/**
 * Rules of OpenAI's Responses API. Types are those of the package `openai`; "OpenAPI" is
 * github.com/openai/openai-openapi.
 *
 * One rule needs state and is not checked: an item with an id needs the reasoning it came with.
 */
import { assertBreakpoints } from './cache-marks.ts';
import { assertFiles, OPENAI_LIMITS } from './files.ts';
import {
  addUnique,
  assertShape,
  check,
  fields,
  isSet,
  list,
  matching,
  nonBlank,
  objects,
  shape,
  string,
  union,
  type Fields,
  type Request,
  type Value,
} from './json.ts';
import { DETAIL, IMAGE_URL } from './openai.ts';

// OpenAPI, FunctionCallOutputItemParam. Precaution: the alphabet of names.
const CALL_ID = /^.{1,64}$/su;
const NAME = /^[a-zA-Z0-9_-]{1,128}$/;
const NAMESPACE = /^[a-zA-Z0-9_-]{1,64}$/;
const MAX_OUTPUT = 10_485_760;
// Reported: "Expected an ID that contains letters, numbers, underscores, or dashes".
// Reported: "Expected a string with maximum length 64".
const ID = /^[a-zA-Z0-9_-]{1,64}$/;
// Reported for the first three: "Expected an ID that begins with 'fc'". Precaution: the others.
const ID_PREFIXES: Readonly<Record<string, string>> = {
  function_call: 'fc',
  custom_tool_call: 'ctc',
  tool_search_call: 'tsc',
  function_call_output: 'fc',
  message: 'msg',
  reasoning: 'rs',
  web_search_call: 'ws',
  compaction: 'cmp',
};

// ResponseInputItem. Reported for output-only fields such as created_by: "Unknown parameter".
const MESSAGE = shape('role content type? id? status? phase??');
const MODEL_ITEMS = {
  // @ai-sdk/openai, convertToOpenAIResponsesInput: encrypted reasoning needs no id.
  reasoning: 'summary id? encrypted_content?? content?? status?',
  function_call: 'call_id name arguments id? async? caller?? namespace? status?',
  // toResponseInputItems keeps the status of this call.
  custom_tool_call: 'call_id name input id? async? caller?? namespace? status?',
  computer_call: 'id call_id status pending_safety_checks? action? actions?',
  local_shell_call: 'id call_id action status?',
  shell_call: 'call_id action id?? caller?? environment?? status??',
  apply_patch_call: 'call_id operation status id?? caller??',
  tool_search_call: 'arguments id?? call_id?? execution? status??',
  clock_call: 'id call_id',
  video_metadata_call: 'id call_id execution file_id?? video_id??',
  video_read_call:
    'id call_id execution start_seconds end_seconds modalities status ' +
    'compression?? file_id?? frames?? video_id??',
  program: 'id call_id code fingerprint',
  web_search_call: 'id status action? results??',
  file_search_call: 'id queries status results??',
  code_interpreter_call: 'id container_id status code?? outputs??',
  image_generation_call:
    'id status result?? action?? background?? error? output_format?? ' +
    'quality?? revised_prompt?? size?? svg_usage?',
  mcp_list_tools: 'id server_label tools error??',
  mcp_approval_request: 'id arguments name server_label',
  mcp_call: 'id arguments name server_label approval_request_id?? error?? output?? status?',
  compaction: 'encrypted_content id??',
  item_reference: 'id',
};
const OUTPUTS = {
  // Precaution: the type makes this call_id optional.
  function_call_output: 'call_id output id?? caller?? name?? namespace?? status??',
  custom_tool_call_output: 'call_id output id? caller?? status??',
  computer_call_output: 'call_id output id?? acknowledged_safety_checks?? status??',
  // The type names the call in `id`; @ai-sdk/openai sends `call_id`.
  local_shell_call_output: 'output id? call_id? status??',
  shell_call_output: 'call_id output id?? caller?? max_output_length?? status??',
  apply_patch_call_output: 'call_id status id?? caller?? output??',
  tool_search_output: 'tools id?? call_id?? execution? status??',
  clock_call_output: 'id call_id output',
  video_metadata_call_output: 'call_id output id?? execution?',
  video_read_call_output: 'call_id execution output status id??',
  program_output: 'id call_id result status',
};
const itemType = union('an item', {
  ...MODEL_ITEMS,
  ...OUTPUTS,
  mcp_approval_response: 'approval_request_id approve id?? reason??',
  additional_tools: 'role tools id??',
  configuration_update: 'id?? reasoning? text?',
  reasoning_deadline: 'id deadline reason',
  current_time_reminder: 'id current_time',
  compaction_trigger: 'id??',
});
const CALL_TYPES = new Map(
  Object.keys(OUTPUTS).map((type) => [type, type.replace('_output', '')]),
).set('tool_search_output', 'tool_search_call');

// ResponseUserInputContent, ResponseFunctionCallOutputItem.
const inputType = union('an input part', {
  input_text: 'text prompt_cache_breakpoint??',
  input_image: 'image_url?? file_id?? detail?? prompt_cache_breakpoint??',
  input_file: 'file_data?? file_id?? file_url?? filename?? detail? prompt_cache_breakpoint??',
  input_audio: 'audio_url? file_id? format? prompt_cache_breakpoint??',
  input_video_reference: 'execution video_id? file_id? prompt_cache_breakpoint??',
});
const SOURCES = ['image_url', 'audio_url', 'file_url', 'file_data', 'file_id', 'video_id'];
// ResponseOutputMessage.content.
const assistantType = union('an assistant part', {
  output_text: 'text annotations? logprobs??',
  refusal: 'refusal',
});
// ResponseReasoningItem.Summary, ResponseFunctionToolCall.caller.
const summaryType = union('a summary', { summary_text: 'text' });
const callerType = union('a caller', { direct: '', program: 'caller_id' });
// ResponseFunctionShellCallOutputContent.
const SHELL_CHUNK = shape('outcome stderr stdout');

export function assertOpenAIResponses({ system, messages: items }: Request): void {
  assertFiles({ system, messages: items }, OPENAI_LIMITS);
  if (system !== undefined) nonBlank(system, 'instructions');
  assertBreakpoints(items);
  const ids = new Set<string>();
  items.forEach((item, index) => {
    const type = (item['type'] ?? 'message') === 'message' ? 'message' : itemType(item);
    assertItem(item, type, items[index + 1]);
    if (!isSet(item['id'])) return;
    // Reported: "Duplicate item found with id".
    const id = addUnique(ids, matching(item['id'], ID, 'an item id'));
    check(id.startsWith(ID_PREFIXES[type] ?? ''), 'an id has the prefix of its type', item);
  });
  assertPairs(items);
}

/** Each case follows the member of ResponseInputItem with that type. */
function assertItem(item: Fields, type: string, next: Fields | undefined): void {
  const { output } = item;
  switch (type) {
    case 'message':
      return assertMessage(item);
    case 'reasoning':
      return assertReasoning(item, next);
    case 'function_call':
    case 'custom_tool_call':
      matching(item['name'], NAME, 'name');
      if (isSet(item['namespace'])) matching(item['namespace'], NAMESPACE, 'namespace');
      return void string(item['arguments'] ?? item['input'], 'the input of a call');
    case 'function_call_output':
    case 'custom_tool_call_output':
      if (typeof output !== 'string') return objects(output, 'output').forEach(assertInput);
      return check(output.length <= MAX_OUTPUT, 'an output fits its limit', output.length);
    case 'computer_call_output':
      fields(output, 'a screenshot');
      return check(item['status'] !== 'failed', 'a failed screenshot is not replayed');
    case 'shell_call_output':
      return objects(output, 'output').forEach((chunk) => assertShape(chunk, SHELL_CHUNK));
    case 'additional_tools':
      return check(item['role'] === 'developer', 'only the developer adds tools');
    case 'compaction_trigger':
      return check(next === undefined, 'a compaction trigger is last');
  }
}

function assertMessage(message: Fields): void {
  assertShape(message, MESSAGE);
  const { content, phase } = message;
  const role = matching(message['role'], /^(user|assistant|system|developer)$/, 'role');
  // EasyInputMessage.phase.
  if (isSet(phase)) {
    check(role === 'assistant', 'only the assistant has a phase', role);
    matching(phase, /^(commentary|final_answer)$/, 'phase');
  }
  // Precaution: blank text is refused, except in the model's own output parts.
  if (typeof content === 'string') return void nonBlank(content, 'content');
  for (const part of list(content, 'content')) {
    if (role !== 'assistant') assertInput(part);
    else string(part[assistantType(part) === 'refusal' ? 'refusal' : 'text'], 'text');
  }
}

function assertInput(part: Fields): void {
  if (inputType(part) === 'input_text') return void nonBlank(part['text'], 'text');
  // ResponseInputAudioURL. Precaution: the same for other media, and a name for inline files.
  check(SOURCES.filter((name) => isSet(part[name])).length === 1, 'media has one source', part);
  matching(part['detail'] ?? 'auto', DETAIL, 'detail');
  if (isSet(part['image_url'])) matching(part['image_url'], IMAGE_URL, 'image_url');
  if (isSet(part['file_data'])) nonBlank(part['filename'], 'filename');
}

function assertReasoning(item: Fields, next: Fields | undefined): void {
  objects(item['summary'], 'summary').forEach(summaryType);
  nonBlank(item['encrypted_content'] ?? item['id'], 'encrypted_content or id');
  // Reported: "Expected an array with maximum length 0".
  check(objects(item['content'] ?? [], 'content').length === 0, 'reasoning has no plain content');
  // Reported: "was provided without its required following item", also if that item lost its id.
  const type = next?.['type'];
  const isOutput = typeof type === 'string' && Object.hasOwn(MODEL_ITEMS, type);
  check(isOutput || next?.['role'] === 'assistant', 'model output follows reasoning', next);
  // @ai-sdk/openai sends the calls after reasoning without their ids.
  const mayLackId = !isSet(item['id']) || isSet(next?.['call_id']);
  check(mayLackId || isSet(next?.['id']), 'the item after reasoning keeps its id', next);
}

/** Reported: "No tool call found for function call output", and the converse. */
function assertPairs(items: readonly Fields[]): void {
  const ids = new Set<string>();
  const open = new Map<Value, Fields>();
  const programs = new Set<Value>();
  const approvals = new Set<Value>();
  for (const item of items) {
    const { type, caller } = item;
    if (typeof type !== 'string') continue;
    // Precaution: references to a program or an approval resolve within the request.
    if (isSet(caller) && callerType(fields(caller, 'caller')) === 'program') {
      check(programs.has(fields(caller, 'caller')['caller_id']), 'a caller is present', item);
    }
    if (type === 'mcp_approval_request') approvals.add(item['id']);
    if (type === 'mcp_approval_response') {
      check(approvals.delete(item['approval_request_id']), 'an approval follows its request', item);
    }
    const id = item['call_id'] ?? (type === 'local_shell_call_output' ? item['id'] : undefined);
    if (id === undefined) continue;
    if (type === 'program') programs.add(id);
    if (CALL_TYPES.has(type)) {
      check(open.get(id)?.['type'] === CALL_TYPES.get(type), 'an output answers its call', item);
      open.delete(id);
    } else {
      open.set(addUnique(ids, matching(id, CALL_ID, 'call_id')), item);
    }
  }
  // @ai-sdk/openai, "Async Tool Calling": the output may come later. A program waits for its calls.
  for (const call of open.values()) {
    check(call['async'] === true || call['type'] === 'program', 'every call has an output', call);
  }
}
