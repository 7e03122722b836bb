/** The text of a message as recall searches and shows it. */
import { readableText } from '../../../base/parts/message-texts.ts';
import { messageOf, type StoredMessage } from '../lines.ts';

export interface TextMessage extends Omit<StoredMessage, 'parts'> {
  readonly text: string;
}

const key = (name: string): RegExp => new RegExp(String.raw`["']${name}\\*["']\s*:`);
/**
 * A part that matches all patterns of a row is a result of recall, read or find, or a call of
 * recall or read. Many layouts store no name with a result, and its JSON may lie in a string.
 */
const COPIES: readonly (readonly RegExp[])[] = [
  [key('passages'), key('from_seq'), key('inserted_at')],
  [key('passages'), key('used_tokens')],
  [key('snippet'), key('seq'), key('inserted_at')],
  // Calls only: the rows above decide on a part that also has its output.
  [
    /"(?:name|toolName|tool_name|type)":"[^"]*re(?:call|ad)"/,
    key('(?:q|from_seq)'),
    /^(?!.*"output":)/s,
  ],
];

export function mayBeCopy(text: string): boolean {
  return /from_seq|used_tokens|snippet|recall"/.test(text);
}

/** Its text is empty if it has none, or only copies. */
export function textMessageOf(line: string): TextMessage {
  const { seq, role, inserted_at, parts } = messageOf(line);
  const own = mayBeCopy(line) ? parts.filter((part) => !isCopy(part)) : parts;
  return { seq, role, inserted_at, text: readableText(own) };
}

function isCopy(part: unknown): boolean {
  const json = JSON.stringify(part);
  return COPIES.some((patterns) => patterns.every((pattern) => pattern.test(json)));
}

/** The end of a word shortly before `at`; without one, the end of a character. */
export function cutBefore(text: string, at: number, reach: number): number {
  if (at >= text.length) return text.length;
  const near = text.slice(at - reach, at);
  const gap =
    /^.*\n/s.exec(near) ?? /^.*(?:[.!?]\s|[。！？])/s.exec(near) ?? /^.*[\s,;，、]/s.exec(near);
  if (gap !== null) return at - reach + gap[0].length;
  return (text.codePointAt(at - 1) ?? 0) > 0xffff ? at + 1 : at;
}
