/**
 * Writes masked and shortened tool results into their message, in the layout it was stored in, so
 * that every format renders them as it renders any result. src/contexts/shrink-results.ts chooses.
 */
import {
  decodeMessageRow,
  encodeMessageRow,
  messageOf,
  NOTE_TOKENS,
  rowLinks,
  type MessageRow,
  type ShrunkResult,
} from '../contexts/index.ts';
import type { Output } from './conversation.ts';
import { quote } from './json.ts';
import { partAt, type MessagePart } from './stored-parts.ts';
import { contentOf, readOutput } from './tools.ts';

/** Signed thinking depends on these texts: a change makes stored signatures invalid. */
const MASK = '[This older tool result is no longer shown.]';
const FILE = '[file not shown]';
const gapNote = (characters: number): string => `\n[… ${characters} characters not shown …]\n`;

/** A reference to an attachment, in JSON text or decoded. It must not be cut in two. */
// oxlint-disable-next-line no-control-regex
const REFERENCE = /(?:\\u0001|\u0001)[0-9a-f]{64}/g;

/** The message as the window shows it. */
export function withShrunk(row: MessageRow, shrunk: readonly ShrunkResult[] = []): MessageRow {
  if (shrunk.length === 0) return row;
  const message = messageOf(row);
  const results = new Map(shrunk.map((result) => [result.index, result]));
  const pieces: Uint8Array[] = [];
  let copied = 0;
  let shift = 0;
  const parts = message.parts.map((info, index) => {
    const start = info.start + shift;
    const result = results.get(index);
    if (result !== undefined) {
      const value = Buffer.from(outputJson(partAt(row, info, index), result));
      pieces.push(message.partsText.subarray(copied, result.output.start), value);
      copied = result.output.end;
      shift += value.length - (result.output.end - result.output.start);
    }
    return { ...info, start, end: info.end + shift };
  });
  const partsText = Buffer.concat([...pieces, message.partsText.subarray(copied)]);
  const stored = { ...row, links: rowLinks(row) };
  return decodeMessageRow(encodeMessageRow({ ...message, parts, partsText }, stored)) ?? row;
}

function outputJson(part: MessagePart, result: ShrunkResult): string {
  const output = readOutput(part);
  const text = quote(result.rule === 'mask' ? MASK : headAndTail(textOf(output), result));
  switch (`${part.kind} ${result.field}`) {
    case 'tool-result output': {
      const failed = output.form === 'denied' || output.failed;
      return `{"type":"${failed ? 'error-text' : 'text'}","value":${text}}`;
    }
    case 'function_call_result output':
      return `{"type":"text","text":${text}}`;
    case 'functionResponse response':
      return `{"output":${text}}`;
    case 'toolResult content':
      return `[{"text":${text}}]`;
    default:
      return text;
  }
}

function textOf(output: Output): string {
  const texts = contentOf(output).map((item) => (item.type === 'text' ? item.text : FILE));
  return texts.join('\n').replace(REFERENCE, FILE);
}

/** Cuts by bytes, which follow tokens more closely than characters do in mixed scripts. */
function headAndTail(text: string, { tokens, tokensShown }: ShrunkResult): string {
  const bytes = Buffer.from(text);
  const room = tokensShown - NOTE_TOKENS;
  // Its files made the result long.
  if (bytes.length <= room && text.includes(FILE)) return text;
  const each = Math.floor((bytes.length * room) / tokens / 2);
  const isInside = (at: number): boolean => ((bytes[at] ?? 0) & 0xc0) === 0x80;
  let [headEnd, tailStart] = [each, bytes.length - each];
  while (isInside(headEnd)) headEnd--;
  while (isInside(tailStart)) tailStart++;
  const [head, tail] = [bytes.toString('utf8', 0, headEnd), bytes.toString('utf8', tailStart)];
  return head + gapNote(text.length - head.length - tail.length) + tail;
}
