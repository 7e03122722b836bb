/**
 * Saves the rest of a turn when one of its parts is too large to store. A node may never see such a
 * part, so the clients replace it. Both are held to the notes of test/sdk/adapters/oversize.json.
 */
import { FastpacaError } from '../client/errors.ts';

export type Report = (error: Error) => unknown;

/** A node closes the connection of a larger request, and its refusal may get lost. */
export const REQUEST_CHARS_MAX = 64 * 1024 * 1024;
/** A smaller part is not why a request is too large. */
const PART_CHARS_MIN = 64 * 1024;
/** A list or object of many smaller members is replaced as a whole. */
const MEMBER_CHARS_MIN = 1024 * 1024;
const NOTES_MAX = 1000;
const FILE_BLOCK =
  /^((input_|reasoning-)?(image|file|audio|video)([_-](url|data))?|document|media)$/;
/** One transparent pixel, for places that take only an image. */
const BLANK_PNG =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAAC0lEQVR4nGNgAAIAAAUAAXpeqz8AAAAASUVORK5CYII=';

type Fields = Record<string, unknown>;

/** Calls `write`. After each refusal for size, notes replace the largest quarter of the content. */
export async function saveRest<M extends object, T>(
  given: readonly M[],
  write: (messages: readonly M[]) => Promise<T>,
  report: Report = console.error,
): Promise<T> {
  const [messages, lost] = [given.map((message) => ({ ...message })), [] as Error[]];
  for (let refusal: FastpacaError | undefined; ;) {
    const [count, charsMax] = [lost.length, refusal ? charsOf(messages) * 0.75 : REQUEST_CHARS_MAX];
    while (lost.length < NOTES_MAX && charsOf(messages) > charsMax) {
      const [index, message] = largest(messages) as [string, Fields];
      const [field, value] = largest(message);
      const [k, part] = Array.isArray(value) ? largest(value) : [undefined, value];
      if (charsOf(part) < PART_CHARS_MIN) break;
      lost.push(notSaved(`messages[${index}].${field}${k ? `[${k}]` : ''}`, part, refusal));
      // Only items of the Responses API come with `content`.
      const itemText = message['role'] === 'assistant' ? 'output_text' : 'input_text';
      const noted = withNote(part, field === 'content' ? itemText : 'text');
      message[field] = k ? (value as unknown[]).with(+k, noted) : noted;
    }
    if (refusal && lost.length === count) throw refusal;
    try {
      const written = await write(messages);
      for (const error of lost) await report(error);
      return written;
    } catch (error) {
      if (!isTooLarge(error)) throw error;
      refusal = error;
    }
  }
}

export function notSaved(path: string, value: unknown, cause?: Error): FastpacaError {
  const message =
    `${path} has about ${charsOf(value)} characters, and a note was saved in place of its largest ` +
    `value. ${cause?.message ?? 'Store such content elsewhere, and refer to it.'}`;
  const fields = { code: 'payload_too_large', status: 413, details: { path }, cause } as const;
  return new FastpacaError(message, fields);
}

export function isTooLarge(error: unknown): error is FastpacaError {
  // A write whose window is too large was applied.
  return error instanceof FastpacaError && error.status === 413 && error.outcome === 'not_applied';
}

/** Approximate length of the JSON text, without making it. */
export function charsOf(value: unknown): number {
  if (typeof value !== 'object' || value === null) return String(value).length + 2;
  if (Array.isArray(value)) return value.reduce((sum: number, each) => sum + charsOf(each), 2);
  return Object.entries(value).reduce((sum, [name, each]) => sum + name.length + charsOf(each), 2);
}

/** A copy with a note in place of its largest value. The note has the form of that value. */
export function withNote<T>(part: T, textType = 'text'): T {
  const note = `[Not saved: about ${charsOf(part)} characters, too large to store.]`;
  const noted = (value: unknown): unknown => {
    // Arguments of a call are JSON in a string.
    if (typeof value !== 'object' || value === null)
      return String(value).startsWith('{') ? JSON.stringify({ note }) : note;
    const [name, member] = largest(value);
    const isCrowd = charsOf(member) < Math.min(charsOf(value) / 16, MEMBER_CHARS_MIN);
    if (Array.isArray(value)) return isCrowd ? [noted(member)] : value.with(+name, noted(member));
    const { type, tool_call_id } = value as Fields;
    if (FILE_BLOCK.test(String(type))) {
      const text = /^input_(image|file)/.test(String(type)) ? 'input_text' : textType;
      return { type: text, text: note, tool_call_id };
    }
    if (isCrowd) return { note };
    return { ...value, ...(smallFile(value as Fields, name, note) ?? { [name]: noted(member) }) };
  };
  return noted(part) as T;
}

/** Fields that turn the file in `holder[name]` into a small one. Undefined if there is no file. */
function smallFile(holder: Fields, name: string, note: string): Fields | undefined {
  const file = holder[name];
  if (typeof file !== 'string') return undefined;
  if ([holder['type'], holder['name']].includes('image_generation_call'))
    return { [name]: BLANK_PNG };
  const typeField = Object.keys(holder).find((each) => /^(mime|media|content)_?type$/i.test(each));
  const isUrl = /(data|url)$/.test(name) && file.startsWith('data:');
  if (!isUrl && !(name === 'data' && typeField)) return undefined;
  const [type, data] = file.startsWith('data:image')
    ? ['image/png', BLANK_PNG]
    : ['text/plain', btoa(note)];
  return {
    [name]: isUrl ? `data:${type};base64,${data}` : data,
    ...(typeField && { [typeField]: type }),
  };
}

/** Name and value of the largest member. A `type` always stays. */
function largest(holder: object): [string, unknown] {
  const members = Object.entries(holder).filter(([name]) => name !== 'type');
  const sizes = members.map(([, member]) => charsOf(member));
  return members[sizes.indexOf(sizes.reduce((a, b) => Math.max(a, b), 0))] ?? ['note', ''];
}
