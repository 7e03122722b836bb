/** Tool calls and their results in the fields beside the content of a message. */
import { isDeepStrictEqual } from 'node:util';
import { stringFrom } from '../../../src/base/json.ts';
import {
  classifyPart,
  INPUT_FIELDS,
  NO_ID,
  PartRole,
  toolNameOf,
} from '../../../src/messages/tool-parts.ts';
import { partType } from '../../../src/messages/part-types.ts';
import { described, Fields, idOf, isJson, isText, objectIn, unpacked } from './fields.ts';
import type { Json } from './fields.ts';
import { Refusal, type Entry, type Reading } from './format.ts';
import { noteDropped } from './omissions.ts';
import { callPart, isBareCall, partsOfChat, readParts, toolPart } from './parts.ts';

const REFERENCES = ['toolcallid', 'tooluseid', 'sourcecallid', 'callid'];
const NAMES = ['name', 'functionname', 'toolname', 'tool', 'function'];
const INPUTS = ['arguments', 'args', 'input', 'parameters', 'params', 'toolinput', 'toolargs'];
const OUTPUTS = ['result', 'output', 'response', 'observation', 'toolresult', 'tooloutput'];

/** A call apart from its layout. */
interface Call {
  readonly id: string | undefined;
  readonly name: string;
  readonly input: unknown;
  readonly hasResult: boolean;
}

export function isCall(value: unknown): boolean {
  const fields = fieldsOfCall(objectIn(value));
  return fields.find(NAMES, isText) !== '' && fields.has(...INPUTS);
}

export function isResult(value: unknown): boolean {
  const fields = new Fields(objectIn(value));
  return fields.has(...REFERENCES) && fields.has('content', ...OUTPUTS) && !isCall(value);
}

/** An element of `tool_calls` as a part. Layouts that windows show in full stay as they are. */
export function readCall(call: Json, reading: Reading): Json[] {
  if (isBareCall(call)) return readParts(call);
  const fields = fieldsOfCall(call);
  const output = fields.take(fields.find(OUTPUTS, (value) => value !== undefined));
  const isKnown = isJson(call['function']) || isText(call['type']);
  const name = fields.take(fields.find(NAMES, isText));
  if (name === undefined) {
    const isReadable = isKnown || partType(call) !== undefined || isText(call['id']);
    return [isReadable ? call : { ...call, ...callPart({}) }];
  }
  if (isKnown && output === undefined) return [call];
  const id = idOf(fields.take(fields.find([...REFERENCES, 'id'])));
  const args = fields.take(fields.find(INPUTS, (value) => value !== undefined)) ?? {};
  fields.take('type');
  noteDropped(fields.rest(), reading);
  if (output !== undefined) return [toolPart({ id, name, args, output })];
  return [{ id, type: 'function', function: { name, arguments: textOf(args) } }];
}

/** The message of a tool. A result without an id answers the next open call. */
export function readResult(value: unknown, reading: Reading): Entry {
  const fields = new Fields(objectIn(value));
  const id = idOf(fields.take(fields.find([...REFERENCES, 'id']))) ?? NO_ID;
  const name = fields.find(['content', ...OUTPUTS], (each) => each !== undefined);
  if (name === '' && isJson(value) && id === NO_ID && !fields.has('content', ...OUTPUTS)) {
    throw new Refusal(`a result is ${described(value)}. Put its text into "content".`);
  }
  const output = (isJson(value) ? fields.take(name) : value) ?? '';
  const isParts = Array.isArray(output) && output.every((part) => isText(objectIn(part)['type']));
  const content = isParts ? readParts(output) : textOf(output);
  noteDropped(fields.rest(), reading);
  return { message: { role: 'tool', parts: partsOfChat({ content, tool_call_id: id }) } };
}

/**
 * Removes one copy of each call that both lists have. The copy in `first` stays, unless it lacks
 * the other's id, input or result.
 */
export function withoutCopies(first: readonly Json[], second: readonly Json[]): [Json[], Json[]] {
  const unmatched = second.map((part) => ({ part, call: callIn({ type: 'function', ...part }) }));
  const dropped = new Set<Json>();
  for (const part of second.length === 0 ? [] : first) {
    const own = callIn(part);
    const index = unmatched.findIndex(({ call }) => own && call && isSameCall(own, call));
    const [copy] = index === -1 ? [] : unmatched.splice(index, 1);
    if (own === null || !copy?.call) continue;
    dropped.add(own.hasResult || hasAllOf(own, copy.call) ? copy.part : part);
  }
  const isKept = (part: Json): boolean => !dropped.has(part);
  return [first.filter(isKept), second.filter(isKept)];
}

/** Equal for the copies of a call, whatever their layouts. */
export function keyOfPart(part: Json): string {
  return JSON.stringify(callIn(part) ?? part);
}

function isSameCall(a: Call, b: Call): boolean {
  if (a.name !== b.name && a.name !== '' && b.name !== '') return false;
  const haveIds = a.id !== undefined && b.id !== undefined;
  return haveIds ? a.id === b.id : isDeepStrictEqual(a.input, b.input);
}

function hasAllOf(call: Call, other: Call): boolean {
  return isDeepStrictEqual(call, { ...other, id: other.id ?? call.id });
}

function callIn(part: Json): Call | null {
  const { role, callId } = classifyPart(part);
  if (role !== PartRole.call && role !== PartRole.both) return null;
  const type = stringFrom(partType(part));
  const inner = objectIn(part[type] ?? part);
  const name = toolNameOf(type, inner);
  const input = unpacked(INPUT_FIELDS.map((field) => inner[field]).find((each) => each != null));
  // A call of Gemini without an id pairs by its name.
  const id = callId === NO_ID || callId === name ? undefined : callId;
  return { id, name, input, hasResult: role === PartRole.both };
}

function fieldsOfCall(call: Json): Fields {
  const { function: inner, ...outer } = call;
  return new Fields(isJson(inner) ? { ...outer, ...inner } : call);
}

function textOf(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value);
}
