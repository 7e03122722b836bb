/**
 * Recognises base64 files, such as a generated picture, inside JSON of unknown layout. Each is
 * counted as FILE_TOKENS, so a window must not send it as text, which would cost far more.
 */

/** Counted tokens of a file: about a 1024x1024 image with today's models. */
export const FILE_TOKENS = 1000;
/** Shorter base64 is treated as text, because as text it counts fewer than FILE_TOKENS. */
export const FILE_CHARS_MIN = 1500;
/**
 * Members of a part that hold a tool call's arguments. The model wrote them and reads them again as
 * text, so base64 in them is not treated as a file.
 */
export const INPUT_MEMBERS: ReadonlySet<string> = new Set([
  'input',
  'rawInput',
  'args',
  'arguments',
]);

/**
 * Base64 of the magic bytes of PNG, JPEG, GIF, WebP and WAV, PDF, MP3, Ogg, ZIP and MP4. Other
 * base64 is not taken for a file, because it may be encrypted text.
 */
const SIGNATURES = 'iVBORw0KGgo|/9j/|R0lGOD|UklGR|JVBERi|SUQz|T2dnUw|UEsDB|AAAA[\\w+/]{2}Z0eX';
const FILE = new RegExp(
  `(?:data:[\\w.+/;=-]{0,128};base64,|(?<![\\w+/-])(?:${SIGNATURES}))[\\w+/-]*={0,2}`,
  'g',
);

/** A text or JSON text with `note` in place of each file. */
export function replaceFiles(text: string, note: string): { text: string; files: number } {
  let files = 0;
  if (text.length < FILE_CHARS_MIN) return { text, files };
  const replaced = text.replace(FILE, (found) => {
    if (found.length < FILE_CHARS_MIN) return found;
    files++;
    return note;
  });
  return { text: replaced, files };
}

/** The text of a block that is a document of plain text (Anthropic, AI SDK); else null. */
export function documentText(block: object): string | null {
  const source: unknown = Reflect.get(block, 'source') ?? Reflect.get(block, 'data');
  if (typeof source !== 'object' || source === null) return null;
  const text: unknown = Reflect.get(source, 'data') ?? Reflect.get(source, 'text');
  return Reflect.get(source, 'type') === 'text' && typeof text === 'string' ? text : null;
}
