/** Guesses the `--map` for a record of an unknown layout, by the names and values of its fields. */
import { isCall, isResult } from './calls.ts';
import { CHAT_FIELDS, knownRole, TIME_FIELDS } from './chat-messages.ts';
import { answerIn } from './conversations.ts';
import {
  Fields,
  idOf,
  isJson,
  isScalar,
  isText,
  listIn,
  objectIn,
  plainName,
  unpacked,
  type Json,
} from './fields.ts';
import type { FieldMap } from './format.ts';
import { requestOf } from './logs.ts';
import { isMessage } from './messages.ts';

interface Field {
  readonly path: string;
  /** The last step of the path, as a plain name. */
  readonly name: string;
  readonly value: unknown;
}

const FIELDS_MAX = 500;
/** Messages of a list that are searched for calls and results. */
const ROWS_MAX = 100;
/** Names that `--map` reads as they are, and that a terminal shows as they are. */
const NAMEABLE = /^(?!\s*$)[^\p{C}\p{Zl}\p{Zp}=+]{1,100}$/u;
const ROLE = /^(role|from|sender|speaker|author|who|direction|(is|from)(user|bot|human|ai))$/;
const TEXT = /^(message|msg)?(text|content|body|message|msg|utterance|said)$/;
/** The most certain first: a field `user` may also hold a name. */
const QUESTIONS = [
  /^instruction$/,
  /^(user|human|customer)?(question|query|prompt|input|request)s?(text)?$/,
  /^(user|human|customer)(message|msg|text)$/,
  TEXT,
  /^(user|human|customer|q)$/,
];
const ANSWERS = [
  /^(assistant|bot|chatbot|ai|agent|model|llm|gpt)?(answer|response|reply|output|completion)s?(text)?$/,
  /^(assistant|bot|chatbot|ai|agent)(message|msg|text)$/,
  /^(assistant|bot|chatbot|ai|a)$/,
];
const LABEL = /(name|title|summary|description|agent|date|time|timestamp)$/;

/** `byProse`: any two fields with sentences may be a question and its answer. */
export function guessMap(record: Json, { byProse = true } = {}): FieldMap | undefined {
  const keyed = guessKeyed(record);
  if (keyed !== undefined) return keyed;
  const own = fieldsOf(record, { isThroughLists: false });
  const deep = fieldsOf(record, { isThroughLists: true });
  const conversation = conversationOf(own);
  const map =
    guessTree(own) ??
    guessRow(own) ??
    guessRow(deep.filter(({ value }) => !isScalar(value))) ??
    guessList(own, conversation ?? idOf(record['id'])) ??
    guessPair(deep, [...QUESTIONS, /^title$/], [...ANSWERS, /^html$/]) ??
    (byProse ? guessByProse(own) : undefined);
  // The list that was found may be one of many.
  const around = own.filter(({ path }) => map?.messages?.startsWith(`${path}.`));
  const [all] = around.flatMap(({ path, value }) => guessKeyed(objectIn(value), path) ?? []);
  return all ?? (map && { conversation, ...map });
}

function conversationOf(fields: readonly Field[]): string | undefined {
  return fields.find(
    ({ name, value }) => CHAT_FIELDS.includes(name) && /^\S+$/.test(idOf(value) ?? ''),
  )?.path;
}

/** An object with ids as keys. */
function guessKeyed(record: Json, rows = '.'): FieldMap | undefined {
  const entries = Object.entries(record);
  if (!entries.every(([key, value]) => /\d/.test(key) && !isScalar(value))) return undefined;
  const [id, first] = entries[0] ?? [];
  const fields = fieldsOf(isJson(first) ? first : { messages: first }, { isThroughLists: false });
  const map = guessRow(fields) ?? guessList(fields, id);
  return map && { rows, ...map, messages: map.messages === 'messages' ? undefined : map.messages };
}

/** The longest list of messages. Without an `id` around it, its rows may name their own. */
function guessList(fields: readonly Field[], id: string | undefined): FieldMap | undefined {
  const lists = fields
    .map(({ path, value }) => ({ path, list: listIn(unpacked(value)) }))
    .toSorted((a, b) => b.list.length - a.list.length);
  for (const { path, list } of lists) {
    const inner = fieldsOf(objectIn(list[0]), { isThroughLists: false });
    const [map, conversation] = [guessRow(inner), conversationOf(inner)];
    if (map && conversation && id === undefined) return { rows: path, conversation, ...map };
    if (isMessage(list[0])) return { messages: path };
    if (map !== undefined) return { messages: path, ...map, ...guessTools(list) };
  }
  return undefined;
}

/** An object of nodes that name their parents. Its root may have no message. */
function guessTree(fields: readonly Field[]): FieldMap | undefined {
  for (const { path, value } of fields) {
    const nodes = Object.values(objectIn(unpacked(value)))
      .slice(0, ROWS_MAX)
      .map(objectIn);
    if (!nodes.every((node) => new Fields(node).has('parent', 'parentid'))) continue;
    const map = nodes
      .map((node) => guessRow(fieldsOf(node, { isThroughLists: true })))
      .find(Boolean);
    if (map !== undefined) return { messages: path, ...map, ...guessTools(nodes) };
  }
  return undefined;
}

/** The reader finds `tool_calls` by itself. */
function guessTools(rows: readonly unknown[]): FieldMap {
  const fields = rows
    .slice(0, ROWS_MAX)
    .flatMap((row) => fieldsOf(objectIn(row), { isThroughLists: false }));
  const pathOf = (accepts: (item: unknown) => boolean): string | undefined =>
    fields.find(({ value }) => listIn(value).length > 0 && listIn(value).every(accepts))?.path;
  const calls = pathOf(isCall);
  return {
    calls: plainName(calls ?? '') === 'toolcalls' ? undefined : calls,
    results: pathOf(isResult),
  };
}

/** The first field of the first pattern that has text, or what `isWhole` accepts. */
function named(
  fields: readonly Field[],
  patterns: readonly RegExp[],
  isWhole?: (value: unknown) => unknown,
): Field | undefined {
  const filled = fields.filter(({ value }) => typeof value === 'string' || isWhole?.(value));
  return patterns.flatMap((pattern) => filled.filter(({ name }) => pattern.test(name)))[0];
}

function guessPair(
  fields: readonly Field[],
  asked = QUESTIONS,
  answered = ANSWERS,
): FieldMap | undefined {
  const [question, answer] = [named(fields, asked, requestOf), named(fields, answered, answerIn)];
  if (!question || !answer || question.path.startsWith(`${answer.path}.`)) return undefined;
  const isAlpaca = question.path === 'instruction' && named(fields, [/^input$/])?.path === 'input';
  return {
    system: named(fields, [/^system(prompt|message)?$/])?.path,
    question: isAlpaca ? 'instruction+input' : question.path,
    answer: answer.path,
    time: timeOf(fields),
  };
}

function guessRow(fields: readonly Field[]): FieldMap | undefined {
  const pair = guessPair(fields);
  if (pair !== undefined) return pair;
  const role =
    fields.find(({ value }) => knownRole(value) !== undefined) ??
    fields.find(({ name, value }) => ROLE.test(name) && isScalar(value));
  const text =
    named(fields, [TEXT, /^(parts|blocks)$/], isPartList) ??
    proseIn(fields).find((field) => field !== role);
  return role && text && { role: role.path, text: text.path, time: timeOf(fields) };
}

function isPartList(value: unknown): boolean {
  const first = objectIn(listIn(value)[0]);
  return (isText(first['type']) || isText(first['text'])) && !isMessage(first);
}

/** Names in another language: the first two fields with sentences. */
function guessByProse(fields: readonly Field[]): FieldMap | undefined {
  const [question, answer] = proseIn(fields);
  if (!question || !answer || ANSWERS.some((name) => name.test(question.name))) return undefined;
  return { question: question.path, answer: answer.path, time: timeOf(fields) };
}

function proseIn(fields: readonly Field[]): Field[] {
  return fields.filter(
    ({ name, value }) =>
      isText(value) && /\p{L}.?\s\p{L}|\p{Lo}/u.test(value.slice(0, 200)) && !LABEL.test(name),
  );
}

/** Only a time that the reader would not find by itself. */
function timeOf(fields: readonly Field[]): string | undefined {
  const outer = Object.fromEntries(fields.map(({ path, value }) => [path, value]));
  if (new Fields(outer).has(...TIME_FIELDS)) return undefined;
  const isDate = ({ value }: Field): boolean =>
    isText(value) && /^\d{4}-\d\d-\d\d[T ]\d\d:/.test(value);
  const isEpoch = ({ name, value }: Field): boolean =>
    TIME_FIELDS.includes(name) && /^1\d{9}(\d{3})?(\.\d+)?$/.test(idOf(value) ?? '');
  return (fields.find(isDate) ?? fields.find(isEpoch))?.path;
}

/** The outer ones first. A path leads through a list only if that has one element. */
function fieldsOf(record: Json, { isThroughLists }: { readonly isThroughLists: boolean }): Field[] {
  const fields: Field[] = [{ path: '', name: '', value: record }];
  // The loop also visits the fields that it adds.
  for (const { path, value } of fields) {
    const isSingle = isThroughLists && Array.isArray(value) && value.length === 1;
    const inner = isSingle ? { 0: value[0] as unknown } : objectIn(unpacked(value));
    for (const [key, each] of Object.entries(inner)) {
      if (fields.length > FIELDS_MAX) break;
      if (!NAMEABLE.test(key)) continue;
      const name = plainName(key).replace(/.*\./, '');
      fields.push({ path: path === '' ? key : `${path}.${key}`, name, value: each });
    }
  }
  return fields.slice(1);
}
