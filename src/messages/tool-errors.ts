/**
 * Decides whether a tool has failed, for the archive's statistics and the console. Unlike requests
 * to providers, which pass on only explicit marks, it also reads what the tool returned: fields,
 * and the fixed texts that frameworks write where their API has no flag. It never judges prose.
 */
import { asObject, isObject, listIn, mayBeWide, parseOr, type JsonObject } from '../base/json.ts';
import { isPydanticFailure, isPydanticPart, partType } from './part-types.ts';
import { NESTING, OUTPUT_FIELDS } from './tool-parts.ts';

const FAILED_TYPES: readonly unknown[] = ['tool-error', 'retry-prompt'];
const FAILED_STATES: readonly unknown[] = ['output-error', 'output-denied'];
const FAILED_STATUSES: readonly unknown[] = ['failed', 'error', 'incomplete'];
/** Types of outputs: those of the AI SDK, and of Anthropic's server tools. */
const FAILED_OUTPUT = /^(?:error-text|error-json|execution-denied|\w+_result_error)$/;
const FAILED_TEXTS: readonly RegExp[] = [
  // Among others LangChain, LangGraph and MCP's servers in Python.
  /^\s*error\b/i,
  // OpenAI's Agents SDKs.
  /^\s*an error occurred while/i,
  /^Tool '[^'\n]+' (?:timed out after \d|not found\.$)|^Tool execution was not approved\.$/,
  // MCP's servers in TypeScript.
  /^MCP error -?\d+: /,
  // An exception, as JavaScript and Python print it.
  /^(?:[A-Z]\w*(?:Error|Exception)(?:: |\()|Traceback \(most recent call last\):)/,
  // A Python dict that was turned into text by `str()`.
  /^\{'(?:error': (?:True|'[^']|"|\{')|status': 'error'|(?:success|ok)': False)/,
  // The shell of Codex.
  /^(?:Exit code: -?[1-9]\d*\nWall time|(?:Chunk ID: \w+\n)?Wall time: .*\nProcess exited with code -?[1-9])/,
];
/** Pydantic AI ends a retry prompt with this, in APIs that have no flag. */
const RETRY_PROMPT = '\n\nFix the errors and try again.';
/** Quick filter: JSON that does not match reports no failure, and is not parsed. */
const MAY_FAIL = /error|"(?:success|ok)"\s*:\s*false|(?:exit|return)_?code"/i;
const EXIT_CODES = ['exit_code', 'exitCode', 'return_code', 'returncode'];
/** Limit on nested wrappers, of which a stored message may have thousands. */
const DEPTH_MAX = 8;
/** Types of the objects that only wrap an output. */
const WRAPPERS: readonly unknown[] = ['text', 'input_text', 'output_text', 'json', 'content'];

/**
 * Whether a tool has failed. `part` is a result, or a call that carries its result. Never throws.
 */
export function isFailedResult(part: JsonObject): boolean {
  const type = partType(part);
  if (FAILED_TYPES.includes(type)) return true;
  if (isPydanticPart(part) && isPydanticFailure(part)) return true;
  const fields = typeof type === 'string' && NESTING.has(type) ? asObject(part[type]) : part;
  if (hasErrorField(fields) || typeof fields['errorText'] === 'string') return true;
  if (FAILED_STATES.includes(fields['state'])) return true;
  if (FAILED_STATUSES.includes(fields['status'])) return true;
  if (listIn(fields['output']).some(isFailedCommand)) return true;
  // The Agents SDK for JavaScript keeps the fields of OpenAI's own tools there.
  if (hasErrorField(asObject(fields['providerData']))) return true;
  return [...OUTPUT_FIELDS, 'text'].some((name) => isFailedOutput(fields[name]));
}

function isFailedOutput(output: unknown, depth = 0): boolean {
  if (depth > DEPTH_MAX) return false;
  if (typeof output === 'string') {
    if (FAILED_TEXTS.some((form) => form.test(output)) || output.endsWith(RETRY_PROMPT))
      return true;
    const isJson = /^\s*[{[]/.test(output) && MAY_FAIL.test(output) && !mayBeWide(output);
    return isJson && isFailedOutput(parseOr(output, null), depth + 1);
  }
  // A list counts only if it begins with a content block. Other lists are data, such as log lines.
  if (Array.isArray(output)) return isFailedOutput(contentOf(asObject(output[0])), depth + 1);
  if (!isObject(output)) return false;
  return isFailedObject(output) || isFailedOutput(contentOf(output) ?? resultIn(output), depth + 1);
}

function isFailedObject(output: JsonObject): boolean {
  const { type, status, success, ok, metadata } = output;
  if (typeof type === 'string' && FAILED_OUTPUT.test(type)) return true;
  // The status `failed` does not count: it may be that of an order which the tool has looked up.
  if (hasErrorField(output) || status === 'error' || success === false || ok === false) return true;
  // Codex has the exit code in `metadata`.
  return hasExitCode(output) || hasExitCode(asObject(metadata));
}

/** The content of a block; undefined for any other object. Bedrock's have one field and no type. */
function contentOf(block: JsonObject): unknown {
  if (WRAPPERS.includes(block['type'])) return block['text'] ?? block['value'];
  return Object.keys(block).length === 1 ? (block['text'] ?? block['json']) : undefined;
}

/**
 * Unwraps a result such as `{"result": …}`. Gemini takes only objects, so programs wrap other
 * values, and the AI SDK adds the tool's name.
 */
function resultIn({ name: _name, ...fields }: JsonObject): unknown {
  if (Object.keys(fields).length !== 1) return undefined;
  return fields['output'] ?? fields['result'] ?? fields['content'];
}

/** Whether the object reports an error. An `error` that is null, 0 or empty means success. */
function hasErrorField({ error, is_error, isError }: JsonObject): boolean {
  if (is_error === true || isError === true) return true;
  return typeof error === 'object' ? Object.keys(error ?? {}).length > 0 : Boolean(error);
}

function isFailedCommand(command: unknown): boolean {
  const outcome = asObject(asObject(command)['outcome']);
  return outcome['type'] === 'timeout' || hasExitCode(outcome);
}

/** Whether a command has ended with another code than 0. */
function hasExitCode(fields: JsonObject): boolean {
  return EXIT_CODES.some((name) => typeof fields[name] === 'number' && fields[name] !== 0);
}
