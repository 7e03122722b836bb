/**
 * Decides whether a tool has failed, for the archive's statistics and the console. Unlike requests
 * to providers, which pass on only explicit marks, it also reads what the tool returned.
 */
import { asObject, isObject, listIn, parseOr, type JsonObject } from '../base/json.ts';
import { isPydanticFailure, isPydanticPart, partType } from './part-types.ts';
import { NESTING, OUTPUT_FIELDS } from './tool-parts.ts';

const FAILED_TYPES: readonly unknown[] = ['tool-error', 'retry-prompt'];
const FAILED_STATES: readonly unknown[] = ['output-error', 'output-denied'];
const FAILED_STATUSES: readonly unknown[] = ['failed', 'error', 'incomplete'];
/** Types of outputs: those of the AI SDK, and of Anthropic's server tools. */
const FAILED_OUTPUT = /^(?:error-text|error-json|execution-denied|\w+_result_error)$/;
/** OpenAI's Agents SDKs use the second wording. */
const FAILED_TEXT = /^\s*(?:error\b|an error occurred while)/i;
/** Types of the objects that only wrap an output. */
const WRAPPERS: readonly unknown[] = ['text', 'input_text', 'output_text', 'json', 'content'];

/** `part`: a result, or a call that carries its result. Never throws. */
export function isFailedResult(part: JsonObject): boolean {
  const type = partType(part);
  if (FAILED_TYPES.includes(type)) return true;
  if (isPydanticPart(part) && isPydanticFailure(part)) return true;
  const fields = typeof type === 'string' && NESTING.has(type) ? asObject(part[type]) : part;
  if (hasErrorField(fields) || typeof fields['errorText'] === 'string') return true;
  if (FAILED_STATES.includes(fields['state'])) return true;
  if (FAILED_STATUSES.includes(fields['status'])) return true;
  if (listIn(fields['output']).some(isFailedCommand)) return true;
  return [...OUTPUT_FIELDS, 'text'].some((name) => isFailedOutput(fields[name]));
}

function isFailedOutput(output: unknown): boolean {
  if (typeof output === 'string') return isFailedText(output);
  // Only a block of content speaks for its list. Other items are data, such as the lines of a log.
  if (Array.isArray(output)) return isFailedOutput(unwrapped(asObject(output[0])));
  if (!isObject(output)) return false;
  const { type } = output;
  if (typeof type === 'string' && FAILED_OUTPUT.test(type)) return true;
  return hasErrorField(output) || isFailedOutput(unwrapped(output));
}

function isFailedText(text: string): boolean {
  if (FAILED_TEXT.test(text)) return true;
  return /error"/i.test(text) && hasErrorField(asObject(parseOr(text, null)));
}

/** Undefined if the object is no wrapper. Bedrock's blocks have one field and no type. */
function unwrapped(block: JsonObject): unknown {
  if (WRAPPERS.includes(block['type'])) return block['text'] ?? block['value'];
  return Object.keys(block).length === 1 ? (block['text'] ?? block['json']) : undefined;
}

/** Many APIs report a success with an `error` that is null, 0 or empty. */
function hasErrorField({ error, is_error, isError }: JsonObject): boolean {
  if (is_error === true || isError === true) return true;
  return typeof error === 'object' ? Object.keys(error ?? {}).length > 0 : Boolean(error);
}

function isFailedCommand(command: unknown): boolean {
  const code = asObject(asObject(command)['outcome'])['exit_code'];
  return typeof code === 'number' && code !== 0;
}
