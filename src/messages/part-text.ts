/** The text of a part for a prompt, with notes for its files. */
import { stringFrom, type JsonObject } from '../base/json.ts';
import { readableText } from './message-texts.ts';
import { FILE_BLOCK, partType } from './part-types.ts';

export const FILE_NOTE = '[file not shown]';

export function partText(part: JsonObject): string {
  const text = readableText([part]).replaceAll('\ufffc', FILE_NOTE);
  const isUntold = FILE_BLOCK.test(stringFrom(partType(part))) && !text.includes(FILE_NOTE);
  return isUntold ? `${FILE_NOTE} ${text}`.trim() : text;
}
