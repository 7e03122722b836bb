/** Decides whether two conversations with the same id are copies of each other. */
import { isDeepStrictEqual } from 'node:util';
import { stringFrom } from '../../../src/base/json.ts';
import { asTyped } from '../../../src/messages/native-parts.ts';
import { CHAT_FIELDS } from '../../../src/messages/part-types.ts';
import { itemsOfMessage } from '../../../src/providers/index.ts';
import { chatFieldsIn, idOf, isText, isToolPart, knownRole, objectIn } from '../formats/index.ts';
import {
  pairable,
  partsOfChat,
  readParts,
  type ForeignMessage,
  type Json,
} from '../formats/index.ts';
import { originalPart } from './unknown-parts.ts';
import type { Slot } from './order.ts';

/** Marks a file among the contents of a message. */
const FILE = '\ufffc';
const OWNER_FIELD = /^(user|customer|owner|account)[_-]?(id|uuid)?$/i;

/** Whether the metadata of two conversations name different people. */
export function haveOtherOwners(a: Json = {}, b: Json = {}): boolean {
  return Object.keys(a).some((key) => OWNER_FIELD.test(key) && differ(idOf(a[key]), idOf(b[key])));
}

/** Whether two databases cannot both have this id: it has a UUID, or a long random run. */
export function isUniqueId(id: string): boolean {
  // A name with a counter.
  if (/^\D*\d+$/.test(id)) return false;
  return /[\da-f]{8}(-[\da-f]{4}){3}-|(?=[a-z]{0,19}\d)[a-z\d]{20}/i.test(id);
}

/** Whether the rows of each file take up the numbering where those of another end. */
export function continuesSeq(rows: readonly Slot[]): boolean {
  if (rows.some(({ seq }) => seq === undefined)) return false;
  const sorted = rows.toSorted((a, b) => Number(a.seq) - Number(b.seq));
  return sorted.every(({ seq, file }, index) => {
    const before = sorted[index - 1];
    return before === undefined || before.file === file || Number(before.seq) + 1 === seq;
  });
}

/** Identifies rows in their order. Between files, a placement does so too, with its count in the file. */
export function rowKeys(isJoined: boolean): (slot: Slot) => string | undefined {
  const counts = new Map<string, number>();
  return ({ node, seq, time, role, file }) => {
    if (node !== undefined) return `id ${node}`;
    if (!isJoined || (seq ?? time) === undefined) return undefined;
    const placement = seq === undefined ? `time ${time} ${role}` : `seq ${seq}`;
    const count = (counts.get(`${placement} ${file}`) ?? 0) + 1;
    counts.set(`${placement} ${file}`, count);
    return `${placement} ${count}`;
  };
}

/** Role and parts are equal, and so are id and time where both have one. */
export function isSameMessage(a: ForeignMessage, b: ForeignMessage): boolean {
  // A system prompt may have the time of the last request.
  if (roleOf(a) !== 'system' && differ(a.inserted_at, b.inserted_at)) return false;
  return hasSameHead(a, b) && haveSameParts(a, b);
}

/**
 * For a stored message without the mark of an import, whose time may be that of its write. Version
 * 0.1.0 translated fewer parts, and left out calls and files that stand beside the content.
 */
export function isSameContent(stored: ForeignMessage, expected: ForeignMessage): boolean {
  if (!hasSameHead(stored, expected)) return false;
  const isOld = ({ type, [CHAT_FIELDS]: fields }: Json): boolean =>
    !/^(function|dynamic-tool|file)$|_call$/.test(stringFrom(type)) &&
    !(type === 'reasoning' && fields);
  if (haveSameParts(stored, expected)) return true;
  return meanTheSame(partsToday({ ...stored, metadata: {} }), partsToday(expected).filter(isOld));
}

/** The first comparison makes no copy of a large text. */
function haveSameParts(a: ForeignMessage, b: ForeignMessage): boolean {
  return isDeepStrictEqual(a.parts, b.parts) || meanTheSame(partsToday(a), partsToday(b));
}

/** Earlier versions stored the thinking of ChatGPT as the message of a tool. */
function hasSameHead(a: ForeignMessage, b: ForeignMessage): boolean {
  const isThought = a.role === 'tool' && b.parts[0]?.['type'] === 'reasoning';
  return (isThought || roleOf(a) === roleOf(b)) && !differ(a.id, b.id);
}

function roleOf({ role }: ForeignMessage): string {
  return knownRole(role) ?? role;
}

function differ(a: string | undefined, b: string | undefined): boolean {
  return a !== undefined && b !== undefined && a !== b;
}

/** Earlier versions kept reasoning and spoken answers in the metadata. Numbers are as the client reads them. */
function partsToday({ role, parts, metadata = {} }: ForeignMessage): readonly Json[] {
  const read = readParts(JSON.parse(JSON.stringify(parts.map(originalPart))));
  const all = pairable({ role, parts: read }).parts;
  const said = all.filter(({ type, text }) => type !== 'function' && text !== '');
  const calls = all.filter(({ type }) => type === 'function');
  return partsOfChat({
    ...chatFieldsIn(metadata),
    content: said.length > 0 ? said : null,
    tool_calls: calls,
  });
}

/** Earlier versions stored a note in place of a file that only its provider can read. */
function meanTheSame(a: readonly Json[], b: readonly Json[]): boolean {
  const [had = [], has = []] = [a, b].map((parts) => parts.flatMap(contentsOf).filter(isText));
  const isNote = (content = ''): boolean => content.startsWith('[file not shown');
  return (
    had.length === has.length &&
    had.every((content, i) => content === has[i] || (isNote(content) && has[i]?.startsWith(FILE)))
  );
}

/** Texts, files, calls and results of a part, whatever its layout and its ids. */
function contentsOf({ tool_call_id: callId, [CHAT_FIELDS]: _fields, ...given }: Json): unknown[] {
  const { id: _id, ...part } = asTyped(given) ?? given;
  const { type, text, content, data, url, source } = part;
  if (type === 'tool_result' && callId !== undefined && Array.isArray(content))
    return readParts(content).flatMap(contentsOf);
  if (isToolPart(given)) {
    const items = itemsOfMessage({ role: 'user', parts: [given] }, { isPlain: true });
    return items
      .flatMap(({ name, arguments: input, output }) => [name, input, output].flat())
      .map((each) => objectIn(each)['text'] ?? (isText(each) ? each : JSON.stringify(each)));
  }
  if (typeof text === 'string') return [text];
  if (type === 'data-cache-point') return [];
  const file = /^(file|image|document)$/.test(stringFrom(type))
    ? (url ?? data ?? source)
    : undefined;
  if (file === undefined) return [JSON.stringify(part)];
  return [FILE + (isText(file) ? file.replace(/^data:.*?,/, '') : JSON.stringify(file))];
}
