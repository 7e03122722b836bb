/** Saves the rest of a turn when one of its parts is too large to store. */
import { FastpacaError } from '../client/errors.ts';
import type { MessageInput } from '../client/types.ts';

export type Report = (error: Error) => unknown;

/** A part of at most this many characters is not why a request is too large. */
const PART_CHARS_MIN = 1024 * 1024;
/** A node closes the connection of a larger request, and its refusal may get lost. */
export const REQUEST_CHARS_MAX = 64 * 1024 * 1024;
/** Values that one write replaces. */
const NOTES_MAX = 32;
const PART_PATH = /^messages?(?:\[(\d+)\])?\.(?:parts\[(\d+)\]|metadata)$/;
const FILE_BLOCK =
  /^(?:(?:input_)?(?:image|file|audio|video)(?:[_-](?:url|data))?|document|media)$/;

type Fields = Readonly<Record<string, unknown>>;

/** A part of a message, or with `part` -1 its metadata. */
interface Place {
  readonly message: number;
  readonly part: number;
  readonly chars: number;
}

/** Calls `write`, and again with a note in place of each value that is too large. */
export async function saveRest<M extends MessageInput, T>(
  given: readonly M[],
  write: (messages: readonly M[]) => Promise<T>,
  report: Report = console.error,
): Promise<T> {
  const lost: Error[] = [];
  for (let messages = given; ;) {
    const places = lost.length < NOTES_MAX ? placesOf(messages) : [];
    let place = places.find(({ chars }) => chars > REQUEST_CHARS_MAX);
    let cause: unknown;
    if (place === undefined) {
      try {
        const written = await write(messages);
        for (const error of lost) await report(error);
        return written;
      } catch (error) {
        place = refusedPlace(error, places);
        if (place === undefined) throw error;
        cause = error;
      }
    }
    const { message: index, part, chars } = place;
    const path = `messages[${index}].${part === -1 ? 'metadata' : `parts[${part}]`}`;
    lost.push(notSaved(path, chars, cause));
    messages = messages.map((message, i) => {
      if (i !== index) return message;
      if (part === -1) return { ...message, metadata: withNote(message.metadata ?? {}) };
      return {
        ...message,
        parts: partsOf(message).map((one, k) => (k === part ? withNote(one) : one)),
      };
    });
  }
}

export function notSaved(path: string, chars: number, cause?: unknown): FastpacaError {
  const problem =
    isTooLarge(cause) && cause.path === null
      ? `and the request body with it was refused ("${cause.message}")`
      : 'too many to store';
  const message =
    `${path} has about ${chars} characters, ${problem}. A note was saved in place of its ` +
    'largest value. Store such content elsewhere, and refer to it.';
  return new FastpacaError(message, {
    code: 'payload_too_large',
    status: 413,
    details: { path },
    cause,
  });
}

export function isTooLarge(error: unknown): error is FastpacaError {
  // A write whose window is too large was applied.
  return error instanceof FastpacaError && error.status === 413 && error.outcome === 'not_applied';
}

/** The place that the error names. If it names none, the request is too large: the largest. */
function refusedPlace(error: unknown, places: readonly Place[]): Place | undefined {
  if (!isTooLarge(error)) return undefined;
  const large = places.filter(({ chars }) => chars > PART_CHARS_MIN);
  if (error.path === null) return large.sort((a, b) => b.chars - a.chars)[0];
  const [isPart, index = 0, number = -1] = PART_PATH.exec(error.path) ?? [];
  return large.find(({ message, part }) => isPart && message === +index && part === +number);
}

function partsOf(message: MessageInput): readonly object[] {
  return ('parts' in message ? message.parts : undefined) ?? [];
}

function placesOf(messages: readonly MessageInput[]): Place[] {
  return messages.flatMap((each, message) =>
    [each.metadata, ...partsOf(each)].map((value, i) => ({
      message,
      part: i - 1,
      chars: charsOf(value),
    })),
  );
}

/** Approximate length of the JSON text, without making it. */
export function charsOf(value: unknown): number {
  if (typeof value !== 'object' || value === null) return String(value).length + 2;
  let chars = 2;
  if (Array.isArray(value)) for (const item of value) chars += charsOf(item);
  else
    for (const [name, member] of Object.entries(value)) chars += name.length + 3 + charsOf(member);
  return chars;
}

/** A copy with a note in place of its largest value. Ids stay, and values keep their JSON type. */
export function withNote<T extends object>(part: T): T {
  const note = `[Not saved: about ${charsOf(part)} characters, too large to store.]`;
  return (isFile(part) ? textBlock(part, note) : replaceLargest(part, note, 0)) as T;
}

/** Null if no member has more than `charsMin`. */
function replaceLargest(holder: object, note: string, charsMin: number): object | null {
  let largest = { name: '', chars: charsMin, member: undefined as unknown };
  for (const [name, member] of Object.entries(holder)) {
    const chars = charsOf(member);
    if (chars > largest.chars) largest = { name, chars, member };
  }
  if (largest.member === undefined) return null;
  const copy = Array.isArray(holder) ? [...holder] : { ...holder };
  return Object.assign(copy, { [largest.name]: noted(largest.member, note) });
}

function noted(value: unknown, note: string): unknown {
  // Arguments of a call are JSON in a string.
  if (typeof value !== 'object' || value === null)
    return String(value).startsWith('{') ? JSON.stringify({ note }) : note;
  if (isFile(value)) return textBlock(value, note);
  const replaced = replaceLargest(value, note, Math.min(charsOf(value) / 2, PART_CHARS_MIN));
  if (replaced !== null || !Array.isArray(value)) return replaced ?? { note };
  return [typeof value[0]?.type === 'string' ? textBlock(value[0], note) : note];
}

function isFile(value: object): boolean {
  return FILE_BLOCK.test(String((value as Fields)['type']));
}

function textBlock(like: object, text: string): object {
  const { type, tool_call_id } = like as Fields;
  return {
    type: String(type).startsWith('input_') ? 'input_text' : 'text',
    text,
    ...(tool_call_id === undefined ? {} : { tool_call_id }),
  };
}
