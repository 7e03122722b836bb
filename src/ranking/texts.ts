/** The text of a message as recall searches and shows it. */
import { readableText } from '../messages/message-texts.ts';
import { cutBefore } from './word-ends.ts';
import { messageOf, type StoredMessage } from './lines.ts';

export interface TextMessage extends Omit<StoredMessage, 'parts'> {
  readonly text: string;
}

/** A stretch of a message's text. */
export interface Span {
  readonly context: string;
  readonly message: TextMessage;
  readonly start: number;
  readonly end: number;
}

/** Whether a text may end at this length. Tool data of many values takes seconds to write out. */
type IsEnough = (length: number) => boolean;

/** Characters. A match in a long text then counts as much as one in a short text. */
export const PIECE_LENGTH = 800;

const key = (name: string): RegExp => new RegExp(String.raw`["']${name}\\*["']\s*:`);
/** Calls only: the results decide on a part that also has its output. */
const callOf = (tool: string, argument: string): RegExp[] => [
  new RegExp(`"(?:name|toolName|tool_name|type)": ?"[^"]*${tool}"`),
  key(argument),
  /^(?!.*"output":)/s,
];
const RECALL_CALL = callOf('recall', '(?:q|day|since|until)');
/**
 * A part that matches all patterns of a row is a result of recall, read or find, or a call of
 * recall or read. Many layouts store no name with a result, and its JSON may lie in a string.
 */
const COPIES: readonly (readonly RegExp[])[] = [
  [key('passages'), key('from_seq'), key('inserted_at')],
  [key('passages'), key('used_tokens')],
  [key('snippet'), key('seq'), key('inserted_at')],
  callOf('read', 'from_seq'),
  RECALL_CALL,
];

export function isRecallCall(json: string): boolean {
  return RECALL_CALL.every((pattern) => pattern.test(json));
}

export function mayBeCopy(text: string): boolean {
  return /from_seq|used_tokens|snippet|recall"/.test(text);
}

export type MessageReader = (line: string, isEnough?: IsEnough) => TextMessage;

/** Its text is empty if it has none, or only copies. `message`: the line, or what is to be read of it. */
export function textMessageOf(
  line: string,
  isEnough?: IsEnough,
  message = messageOf(line),
): TextMessage {
  const { seq, role, inserted_at, branch, parts } = message;
  const own = mayBeCopy(line) ? parts.filter((part) => !isCopy(part)) : parts;
  return { seq, role, inserted_at, ...(branch && { branch }), text: readableText(own, isEnough) };
}

function isCopy(part: unknown): boolean {
  const json = JSON.stringify(part);
  return COPIES.some((patterns) => patterns.every((pattern) => pattern.test(json)));
}

export function textOf({ message, start, end }: Span): string {
  return message.text.slice(start, end);
}

export function spansOf(context: string, message: TextMessage): Span[] {
  const spans: Span[] = [];
  for (let start = 0, end; start < message.text.length; start = end) {
    const left = message.text.length - start;
    const length = Math.ceil(left / Math.ceil(left / PIECE_LENGTH));
    end = cutBefore(message.text, start + length, length >> 2);
    spans.push({ context, message, start, end });
  }
  return spans;
}
