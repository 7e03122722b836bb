/**
 * Reads name, input and output of calls and results from stored parts. Which part is a call or a result, and its id, is
 * decided when it is appended (src/messages/tool-parts.ts).
 */
import { isAsyncCall } from '../messages/must-keep.ts';
import { NOTES } from '../messages/notes.ts';
import { FILE_BLOCK } from '../messages/part-types.ts';
import { INPUT_FIELDS, isUiTool, NESTING, OUTPUT_FIELDS, toolNameOf } from '../messages/tool-parts.ts';
import { isBlank, mediaNote, movedNote, textContent } from './conversation.ts';
import type { Call, Content, Decision, MediaContent, Output } from './conversation.ts';
import { fileText, optionsOf, readContent } from './content.ts';
import { elementTexts, isObject, lazyPart, memberText, objectOf, objectText, partOf, quote, stringOf } from './json.ts';
import type { JsonObject, StoredPart } from './json.ts';

const NAMELESS = 'unknown_tool';

function unwrapped(part: StoredPart): StoredPart {
  const { kind } = part;
  const value = NESTING.has(kind) ? objectOf(part.value, kind) : null;
  return value === null ? part : lazyPart(kind, value, () => memberText(part.text, kind) ?? '{}');
}

export function callName(part: StoredPart): string {
  const { kind, value } = unwrapped(part);
  return toolNameOf(kind, value) || NAMELESS;
}

export function readCall(part: StoredPart): Pick<Call, 'name' | 'input' | 'freeform' | 'options' | 'decision'> {
  const { kind, value: fields, text } = unwrapped(part);
  // Custom tools of OpenAI take text instead of JSON.
  const freeform = kind.startsWith('custom') && typeof fields['input'] === 'string' ? fields['input'] : null;
  return {
    name: callName(part),
    input: freeform === null ? inputOf(fields, text) : `{"input":${quote(freeform)}}`,
    freeform,
    options: optionsOf(part),
    decision: decisionOf(objectOf(fields, 'approval') ?? {}),
  };
}

/** UI parts of the AI SDK have question and answer in one object, its model messages have two parts. */
export function decisionOf(answer: JsonObject, request = answer): Decision | null {
  const { approved } = answer;
  return typeof approved === 'boolean' ? { approved, reason: stringOf(answer, 'reason'), approvalId: stringOf(request, 'approvalId') || stringOf(request, 'id'), request } : null;
}

/** Always an object, as every provider requires: one in a string is unpacked, other values go under `value`. */
function inputOf(fields: JsonObject, text: string): string {
  for (const field of INPUT_FIELDS) {
    const input = fields[field];
    if (input === undefined || input === null || input === '') continue;
    if (typeof input === 'string') return objectText(input) ?? `{"value":${quote(input)}}`;
    const raw = memberText(text, field) ?? 'null';
    return isObject(input) ? raw : `{"value":${raw}}`;
  }
  return '{}';
}

const failure = (text: string): Output => ({ form: 'text', text, failed: true });

/** Output of a result part, or of a UI part that has both call and result. `own`: its blocks that return unchanged. */
export function readOutput(stored: StoredPart, own: readonly JsonObject[] = []): Output {
  const part = unwrapped(stored);
  const { kind, value } = part;
  if (value['state'] === 'output-denied') return { form: 'denied', reason: stringOf(objectOf(value, 'approval') ?? {}, 'reason') };
  const failed = value['is_error'] === true || value['isError'] === true || value['status'] === 'error' || (value['status'] === 'failed' && 'tool_use_id' in value);
  const content = own.length === 0 ? null : withOwnBlocks(part, new Set(own));
  if (content !== null) return { form: 'content', content, failed };
  switch (kind) {
    case 'tool-error':
      return fieldOutput(part, 'error', true) ?? failure('');
    case 'tool-result':
      return modelOutput(part) ?? fieldOutput(part, 'result', failed) ?? rest(part, failed);
    case 'tool-return':
      return value['toolCallId'] === undefined ? rest(part, failed) : uiOutput(part);
    case 'web_search_tool_result':
      return searchOutput(part) ?? rest(part, failed);
  }
  return isUiTool(kind) ? uiOutput(part) : rest(part, failed);
}

/** Content of the output that lists these blocks. Null for Gemini and Bedrock, which return the whole stored result. */
function withOwnBlocks({ value, text }: Omit<StoredPart, 'kind'>, own: ReadonlySet<unknown>): Content[] | null {
  for (const field of OUTPUT_FIELDS) {
    const list = value[field];
    if (isObject(list) && list['type'] === 'content') return withOwnBlocks({ value: list, text: memberText(text, field) ?? '{}' }, own);
    if (!Array.isArray(list) || !list.some((block) => own.has(block))) continue;
    // The stored text keeps the digits of numbers.
    return elementTexts(memberText(text, field) ?? '[]').flatMap((json, i): Content[] => {
      const part = { ...partOf(list[i]), text: json };
      if (own.has(part.value)) return [{ ...textContent(json), part, isPart: true }];
      return readContent(part).filter((item) => item.type !== 'reasoning');
    });
  }
  return null;
}

function uiOutput(part: StoredPart): Output {
  const { value, text } = part;
  // The chat store saves what `toModelOutput` made of a result.
  const converted = value['isModelOutput'] === true ? modelOutput(part) : null;
  if (converted !== null) return converted;
  const error = value['errorText'];
  if (typeof error === 'string' && value['output'] === undefined) return failure(error);
  return jsonOutput({ text }, 'output', value['output'], false) ?? { form: 'text', text: '', failed: false };
}

/** Output in any of the known fields, or else the content of the part. */
function rest(part: StoredPart, failed: boolean): Output {
  for (const field of OUTPUT_FIELDS) {
    const output = fieldOutput(part, field, failed || field.startsWith('error'));
    if (output !== null) return output;
  }
  if (part.kind.endsWith('result') || part.kind.endsWith('_output')) return { form: 'text', text: '', failed };
  return contentOutput(readContent(part), failed);
}

function fieldOutput(part: StoredPart, field: string, failed: boolean): Output | null {
  const value = part.value[field];
  if (isBlockList(value)) return blocksOutput(value, failed);
  // Computer screenshots, and outputs of the Agents SDK for JavaScript.
  const isOne = field === 'output' && isObject(value) && (value['type'] === 'computer_screenshot' || (part.kind === 'function_call_result' && isBlock(value)));
  if (isOne) return blocksOutput([value], failed);
  return jsonOutput(part, field, value, failed);
}

function jsonOutput(part: Pick<StoredPart, 'text'>, field: string, value: unknown, failed: boolean): Output | null {
  if (value === undefined) return null;
  if (typeof value === 'string') return { form: 'text', text: value, failed };
  return { form: 'json', text: memberText(part.text, field) ?? 'null', failed };
}

/** AI SDK: `{type: text|json|error-text|error-json|content|execution-denied, value}`. */
function modelOutput(part: StoredPart): Output | null {
  const output = objectOf(part.value, 'output');
  if (output === null) return null;
  const value = output['value'];
  const text = memberText(part.text, 'output') ?? '{}';
  switch (output['type']) {
    case 'text':
    case 'json':
      return jsonOutput({ text }, 'value', value, false);
    case 'error-text':
    case 'error-json':
      return jsonOutput({ text }, 'value', value, true);
    case 'content':
      return Array.isArray(value) && value.every(isObject) ? blocksOutput(value, false) : jsonOutput({ text }, 'value', value, false);
    case 'execution-denied':
      return { form: 'denied', reason: stringOf(output, 'reason') };
    default:
      return null;
  }
}

/** Content blocks in tool results of any provider. A list with other values stays JSON; `audio` is often a type of data. */
function isBlock(value: unknown): value is JsonObject & { readonly type: string } {
  if (!isObject(value)) return false;
  const type = stringOf(value, 'type');
  return /^(input_|output_)?text$/.test(type) ? typeof value['text'] === 'string' : FILE_BLOCK.test(type) && type !== 'audio';
}

/** Whether a list is content and not data: its blocks are all known, or some must not become JSON text. */
function isBlockList(value: unknown): value is JsonObject[] {
  if (!Array.isArray(value) || value.length === 0) return false;
  if (value.every(isBlock)) return true;
  if (!value.every((block) => isObject(block) && typeof block['type'] === 'string')) return false;
  return value.map(partOf).some((block) => isResultBlock(block) || readContent(block).some((item) => item.type === 'media' && (item.url === '' || 'source' in block.value)));
}

/** Blocks that only Anthropic has in tool results (BetaToolResultBlockParam in @anthropic-ai/sdk). */
export function isResultBlock({ kind, value }: StoredPart): boolean {
  if (kind === 'search_result') return typeof value['source'] === 'string' && typeof value['title'] === 'string' && Array.isArray(value['content']);
  return (kind === 'tool_reference' && typeof value['tool_name'] === 'string') || (kind === 'browser_state' && Array.isArray(value['tabs']));
}

function blocksOutput(blocks: readonly JsonObject[], failed: boolean): Output {
  return contentOutput(
    blocks.flatMap((value) => readContent(partOf(value))),
    failed,
  );
}

function contentOutput(reading: ReturnType<typeof readContent>, failed: boolean): Output {
  const content = reading.filter((item): item is Content => item.type !== 'reasoning');
  const only = content[0];
  if (only === undefined) return { form: 'text', text: '', failed };
  const isPlain = only.options === '' && (only.part === null || !isResultBlock(only.part));
  if (content.length === 1 && only.type === 'text' && isPlain) return { form: 'text', text: only.text, failed };
  return { form: 'content', content, failed };
}

/** Search hits without their encrypted pages, which only the provider can read. */
function searchOutput(part: StoredPart): Output | null {
  const hits = part.value['content'];
  if (!Array.isArray(hits)) return null;
  const shown = hits.filter(isObject).map(({ encrypted_content: _, ...hit }) => hit);
  return { form: 'json', text: JSON.stringify(shown), failed: false };
}

export const UNANSWERED = { form: 'text', text: 'No result was recorded for this call.', failed: true } as const;
const EMPTY = '(empty result)';

/** The outputs of a call as one. */
export function outcomeOf(call: Call): Output {
  const { outputs } = call;
  const [first, ...more] = outputs;
  if (first === undefined && isAsyncCall(call.part.value)) return { form: 'text', text: NOTES.running, failed: false };
  if (first === undefined) return call.decision?.approved === false ? { form: 'denied', reason: call.decision.reason } : UNANSWERED;
  if (more.length === 0) return first.form === 'text' && isBlank(first.text) ? { ...first, text: EMPTY } : first;
  const content = outputs.flatMap(contentOf);
  const failed = outputs.some((output) => output.form !== 'denied' && output.failed);
  return content.length === 0 ? { form: 'text', text: EMPTY, failed } : { form: 'content', content, failed };
}

/** An output as content, for providers that do not accept JSON. */
export function contentOf(output: Output): readonly Content[] {
  switch (output.form) {
    case 'text':
      return isBlank(output.text) ? [] : [textContent(output.text)];
    case 'json':
      return [textContent(output.text)];
    case 'content':
      return output.content;
    case 'denied':
      return [textContent(denial(output.reason))];
  }
}

/** An output as one text. A file for which `isSent` holds follows in a message of the user. */
export function resultText(output: Output, isSent: (media: MediaContent) => boolean): string {
  const texts = contentOf(output).map((item) => {
    if (item.type === 'text') return item.text;
    return isSent(item) ? movedNote(item) : (fileText(item) ?? mediaNote(item));
  });
  return texts.join('\n\n');
}

export function denial(reason: string): string {
  return isBlank(reason) ? 'The call was not approved and did not run.' : `The call was not approved and did not run: ${reason}`;
}
