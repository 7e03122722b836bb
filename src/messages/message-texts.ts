/** Extracts the searchable texts from parts of any layout: prose, and the values of tool data. */
import { parseForText } from '../base/exact-json.ts';
import { stringFrom, mayBeWide, type JsonObject } from '../base/json.ts';
import { asTyped } from './native-parts.ts';
import { FILE_BLOCK } from './part-types.ts';
import { INPUT_FIELDS, NESTING, OUTPUT_FIELDS, toolNameOf } from './tool-parts.ts';

export interface Text {
  /** The field of a value in tool data, as `name: `. Snippets show it; it is not searched. */
  readonly label: string;
  readonly text: string;
}

/**
 * In a `part` only known fields have content. In tool `data` all have, and strings may be JSON.
 * Windows put no notes in `prose`, the fields of a text part.
 */
type Scope = 'part' | 'prose' | 'data';

interface Field {
  readonly value: unknown;
  readonly scope: Scope;
  readonly name: string;
  /** The value is an element of an array. */
  readonly isItem?: boolean;
}

const namesOf = (...lines: string[]): ReadonlySet<string> => new Set(lines.join(' ').split(' '));

/** Fields of a part with prose, or with further fields of the part. */
const PROSE_FIELDS = namesOf(
  'text thinking reasoning summary refusal transcript errorText title filename source',
  'toolInvocation executableCode codeExecutionResult',
  ...NESTING,
);
const DATA_FIELDS = namesOf('payload', ...INPUT_FIELDS, ...OUTPUT_FIELDS);
/** Types of the blocks that wrap tool data, and their fields without content. */
const TEXT_BLOCK = /^(?:(?:input_|output_|reasoning_|error-)?(?:text|json)|content)$/;
const FILE_SOURCE = /^(?:base64|binary)$/;
const BLOCK_FIELDS = namesOf(
  'type kind mediaType media_type mimeType signature cache_control',
  'providerOptions providerMetadata providerData',
);
const OPAQUE_FIELD = /^(?:encrypted_?(?:content|index|stdout)|thought_?signature)$/i;

const FILE = '\ufffc';
/** A reference to an attachment, after the start of its base64. */
// oxlint-disable-next-line no-control-regex
const REFERENCE = /[\w+/]{0,16}\u0001[0-9a-f]{64}/g;
const LINK = /^\/v1\/contexts\/[^\s/]+\/attachments\/[0-9a-f]{64}(?:\?base64|\?type=[\w%.-]+)?$/;
const LINK_LENGTH_MIN = 90;
/** Notes of a window in the place of a result, a file, or the middle of a result (src/providers). */
const NOTE = /\[(?:This older tool result is no longer shown\.|file not shown)\]/g;
const GAP = /\n\[… (?:about )?\d+ characters not shown …\]\n/;
const DATA_URL = /data:[\w.+/;=-]{0,128};base64,[\w+/=-]*/g;
/** A run of base64, of at least 200 characters. Shorter ones may be ids, hashes or paths. */
const BASE64_RUN = /(?<![\w+/-])[\w+/-]{200}[\w+/-]*=*/g;
/** In JSON that is cut off: a string, with its colon if it is a key; or a number or literal. */
const TOKEN = /"([^"\\]*(?:\\.[^"\\]*)*)"(\s*:)?|[^\s,:[\]{}"]+/g;

/** The texts of the parts, in order. Not recursive, because JSON in a string may have any depth. */
export function textsOf(parts: readonly unknown[]): Text[] {
  const texts: Text[] = [];
  const stack: Field[] = [{ value: parts, scope: 'part', name: '' }];
  for (let field = stack.pop(); field !== undefined; field = stack.pop()) {
    const { scope, name } = field;
    const value = scope === 'data' ? unpacked(field.value) : field.value;
    if (value == null || value === '') continue;
    if (Array.isArray(value)) {
      for (const item of value.toReversed()) stack.push({ value: item, scope, name });
    } else if (typeof value === 'object') {
      const fields = (scope === 'data' ? dataFields : partFields)(value as Record<string, unknown>);
      for (const inner of fields.toReversed()) stack.push(inner);
    } else {
      texts.push({ label: name && `${name}: `, text: leafText(value, scope) });
    }
  }
  return texts;
}

/** The texts of `textsOf` for a reader: one a line, with the names of tools and the nesting of data. `isEnough` ends it early. */
export function readableText(
  parts: readonly unknown[],
  isEnough?: (length: number) => boolean,
): string {
  let all = '';
  let gap = '';
  const write = (text: string, after = '\n'): void => {
    all += gap + text;
    gap = after;
  };
  /** The fields still to visit. A string on the stack is a closing bracket to write. */
  const stack: (Field | string)[] = [{ value: parts, scope: 'part', name: '' }];
  const enter = (fields: readonly Field[], label: string, [open, close]: string): void => {
    if (close !== undefined) {
      write(label + open, '');
      stack.push(close);
    }
    for (const inner of fields.toReversed()) stack.push(inner);
  };
  const read = ({ scope, name, isItem = false, value: given }: Field): void => {
    const value = scope === 'data' ? unpacked(given) : given;
    const label = name && `${name}: `;
    if (Array.isArray(value)) {
      const items = value.map((item) => ({ value: item, scope, name: '', isItem: true }));
      enter(items, label, name && '[]');
    } else if (typeof value !== 'object' || value === null) {
      if (name !== '' || (value != null && value !== '')) write(label + leafText(value, scope));
    } else if (scope === 'data') {
      const fields = dataFields(value as Record<string, unknown>);
      const isRecord = name !== '' || (isItem && fields.some((inner) => inner.name !== ''));
      enter(fields, label, isRecord ? '{}' : '');
    } else {
      const fields = partFields(value as Record<string, unknown>);
      const tool = fields.some((inner) => inner.scope === 'data') && toolOf(value as JsonObject);
      if (tool) write(`${tool}()`);
      enter(fields, '', '');
    }
  };
  for (let next = stack.pop(); next !== undefined && !isEnough?.(all.length); next = stack.pop()) {
    if (typeof next === 'string') {
      gap = '';
      write(next);
    } else read(next);
  }
  return all;
}

function toolOf(part: JsonObject): string {
  const type = stringFrom(part['type']);
  return toolNameOf(type === 'tool-result' ? '' : type, part);
}

function leafText(value: unknown, scope: Scope): string {
  return composed(withoutFiles(scope === 'prose' ? String(value) : withoutNotes(String(value))));
}

function partFields(stored: Record<string, unknown>): Field[] {
  const part = asTyped(stored) ?? stored;
  const kind = part['part_kind'];
  // Pydantic AI has prose in `content`, and Anthropic's text documents have it in `data`.
  const isProse = (name: string): boolean =>
    PROSE_FIELDS.has(name) ||
    (name === 'content' && typeof kind === 'string' && !kind.includes('tool')) ||
    (name === 'data' && part['type'] === 'text');
  // Results of OpenAI's chat format and of LangChain are text parts.
  const isResult = 'tool_call_id' in part;
  const scope = part['type'] === 'text' && !('toolCallId' in part) ? 'prose' : 'part';
  return Object.entries(part)
    .filter(([name]) => isProse(name) || DATA_FIELDS.has(name))
    .map(([name, value]) => ({
      value,
      scope: isProse(name) && !isResult ? scope : 'data',
      name: '',
    }));
}

function dataFields(data: Record<string, unknown>): Field[] {
  const type = data['type'] ?? data['kind'];
  const isText = typeof type === 'string' && TEXT_BLOCK.test(type);
  const isFile = typeof type === 'string' && (FILE_BLOCK.test(type) || FILE_SOURCE.test(type));
  const fields: Field[] = [];
  for (const [name, value] of Object.entries(data)) {
    if (OPAQUE_FIELD.test(name) || ((isText || isFile) && BLOCK_FIELDS.has(name))) continue;
    if (isFile && name === 'data' && typeof value === 'string' && /^[\w+/-]*=*$/.test(value))
      continue;
    const isWrapped = isText && (name === 'text' || name === 'value');
    fields.push({ value, scope: 'data', name: isWrapped ? '' : name });
  }
  return fields;
}

/** Parses a string that holds JSON, as arguments and results often do. */
function unpacked(value: unknown): unknown {
  if (typeof value !== 'string' || mayBeWide(value)) return value;
  try {
    const [head = '', tail, further] = value.split(GAP, 3);
    if (tail !== undefined && further === undefined) return endsOf(head, tail);
    const isJson = /^\s*["[{]/.test(value) && /["\]}]/.test(value.trimEnd().slice(-1));
    return isJson ? parseForText(value) : value;
  } catch {
    return value;
  }
}

/** The head and tail of a shortened result, each as its values if it is cut from JSON. */
function endsOf(head: string, tail: string): unknown[] {
  const isInString = (json: string): boolean => json.replace(/\\.|[^"]/gs, '').length % 2 === 1;
  // A string that the gap cuts may be JSON too, so it keeps the gap.
  const note = '\\n[… 0 characters not shown …]\\n';
  const start = isInString(head)
    ? `${head.replace(/(\\\\)|\\(?:u\w{0,3})?$/g, '$1')}${note}"`
    : head;
  const end = isInString(tail) ? `"${note}${tail}` : tail;
  return [
    (/^\s*[[{]/.test(head) && valuesOf(start)) || head,
    (/[\]}]/.test(tail.trimEnd().slice(-1)) && valuesOf(end)) || tail,
  ];
}

/** Each value of a stretch of JSON in an object with its key; null for another text. */
function valuesOf(json: string): object[] | null {
  const values: object[] = [];
  let name = '';
  for (const [token, string, colon] of json.matchAll(TOKEN)) {
    if (string === undefined && !/^(?:[\d.eE+-]+|[truefalsn]{1,5})$/.test(token)) return null;
    const value: string = string === undefined ? token : JSON.parse(`"${string}"`);
    if (colon !== undefined) name = value;
    else if (token !== 'null') values.push({ [name]: value });
  }
  return json.includes('"') ? values : null;
}

/** A reviver with the effect of `parseForText`, for the client's calls. */
export function keepSpelling(_key: string, value: unknown, { source = '' }): unknown {
  return typeof value === 'number' ? parseForText(source) : value;
}

function withoutNotes(text: string): string {
  return text.includes('[') ? text.replace(NOTE, FILE).replace(GAP, FILE) : text;
}

function withoutFiles(text: string): string {
  if (!text.includes('\u0001') && !text.includes('base64,') && !hasLongWord(text)) return text;
  return (text.includes('\u0001') ? text.replace(REFERENCE, FILE) : text)
    .replace(LINK, FILE)
    .replace(DATA_URL, FILE)
    .replace(BASE64_RUN, (run) => (/[a-z]/.test(run) && /[A-Z]/.test(run) ? FILE : run));
}

/** Whether a link or a run of base64 would fit between two spaces. Far faster than their patterns. */
function hasLongWord(text: string): boolean {
  for (let at = 0; at + LINK_LENGTH_MIN <= text.length;) {
    const space = text.lastIndexOf(' ', at + LINK_LENGTH_MIN - 1);
    if (space < at) return true;
    at = space + 1;
  }
  return false;
}

/** Unicode NFC, except with very long runs of combining marks, which take quadratic time. */
export function composed(text: string): string {
  const isKept = !/[\u0300-\uffff]/.test(text) || /\p{M}{32}/u.test(text);
  return isKept ? text : text.normalize();
}

/** Whether it is the AI SDK's note of the id and usage of Claude's answer. No model gets it. */
export function isStartNote(part: JsonObject): boolean {
  return part['type'] === 'custom' && part['kind'] === 'anthropic.message_start';
}
