/**
 * Writes a message as a window shows it: large texts in place, tool results masked or shortened.
 * It keeps the stored layout, so every format renders such a result as it renders any other.
 * src/contexts/window/shrink-results.ts chooses the results.
 */
import { NOTES } from '../messages/notes.ts';
import { FILE_BLOCK, isPydanticFile, pydanticText } from '../messages/part-types.ts';
import {
  documentText,
  FILE_CHARS_MIN,
  FILE_TOKENS,
  hasTextResult,
  INPUT_MEMBERS,
  NOTE_TOKENS,
  PartRole,
  replaceFiles,
  rowParts,
  splicedRow,
  type LargeText,
  type LargeTexts,
  type MessageRow,
  type PartInfo,
  type ProjectionElement,
  type ShrunkResult,
  type Splice,
} from '../contexts/index.ts';
import { membersOf } from '../base/json.ts';
import { asTyped } from '../messages/native-parts.ts';
import { readContent } from './content.ts';
import type { ProviderFormat } from './conversation.ts';
import { ownPartsOf } from './formats/own-blocks.ts';
import { FILE, headAndTail, type Allowance } from './head-and-tail.ts';
import { isItem } from './items.ts';
import { elementTexts, isObject, memberText, quote, stringOf, withMembers } from './json.ts';
import { partAt, type MessagePart } from './stored-parts.ts';
import { contentOf, readOutput } from './tools.ts';

/** Signed thinking depends on this text: a change makes stored signatures invalid. */
const MASK = NOTES.mask;
/** A large text up to this size is read whole to be shortened. */
const READ_BYTES_MAX = 64 * 1024;
/** Tokens of text that a shortened result keeps before any file. */
const TEXT_TOKENS_MIN = 200;

export interface ShownElement extends Pick<
  ProjectionElement,
  'row' | 'kept' | 'shrunk' | 'isLegacy'
> {
  /** Absent: large texts keep their stand-ins. */
  readonly texts?: LargeTexts;
}

/** Without `format`: for the window as stored. Throws what reading rows throws. */
export function shownRow(element: ShownElement, format?: ProviderFormat): MessageRow {
  const { kept, texts } = element;
  const short = splicedRow(element.row, shrunkOutputs(element));
  const parts = kept === null ? [] : rowParts(short);
  const isShown = ({ start }: LargeText): boolean =>
    kept === null || kept.includes(parts.findIndex(({ end }) => start < end));
  const row = texts?.inlineParts(short, isShown) ?? short;
  return format === undefined ? row : withFileNotes({ ...element, row }, format);
}

/** For a row that is shown as stored. */
export function withFileNotes({ row, isLegacy }: ShownElement, format: ProviderFormat): MessageRow {
  return isLegacy === true ? row : splicedRow(row, fileNotes(row, format));
}

function shrunkOutputs({ row, shrunk = [], texts, isLegacy }: ShownElement): Splice[] {
  if (shrunk.length === 0) return [];
  const readable = texts?.inlineParts(row, ({ bytes }) => bytes <= READ_BYTES_MAX) ?? row;
  const results = new Map(shrunk.map((result) => [result.index, result]));
  const stored = rowParts(row);
  return rowParts(readable).flatMap((info, index) => {
    const result = results.get(index);
    if (result === undefined) return [];
    const part = partAt(readable, info, index, isLegacy);
    const replaced = (output: Buffer): Splice[] =>
      [
        { ...result.output, json: output },
        ...(isLegacy === true ? [] : withoutFiles(row, stored[index])),
      ].sort((a, b) => a.start - b.start);
    if (result.rule === 'mask') return replaced(textOutput(part, result, MASK));
    const json = bytesOf(readable, info);
    const sources = texts === undefined ? undefined : { texts, found: texts.find(json) };
    const shorten = (text: string, allowance: Allowance): string =>
      headAndTail(
        isLegacy === true ? text : replaceFiles(text, FILE).text,
        { ...allowance, isLegacy },
        sources,
      );
    const room = Math.max(0, result.tokensShown - NOTE_TOKENS);
    const allowance = { tokens: result.tokens, room };
    const list = isLegacy === true ? null : listWithFiles(memberText(`${json}`, result.field));
    const { text, files } = list === null ? plain(part, allowance) : fitFiles(list, allowance);
    const short = shorten(text.whole, text.allowance);
    const output = list !== null && files.size > 0 ? listOutput(list, files, short) : null;
    return replaced(output ?? textOutput(part, result, short));
  });
}

/** Gemini has the files of a result beside its output. They leave when that shrinks. */
function withoutFiles(row: MessageRow, info: PartInfo | undefined): Splice[] {
  if (info === undefined || !info.kind.startsWith('functionResponse')) return [];
  const parts = row.bytes.subarray(row.partsStart, row.partsEnd);
  const result = membersOf(parts, info).get('functionResponse');
  const files = result === undefined ? undefined : membersOf(parts, result).get('parts');
  return files === undefined ? [] : [{ ...files, json: Buffer.from('[]') }];
}

function textOutput(part: MessagePart, { field }: ShrunkResult, shown: string): Buffer {
  const text = quote(shown);
  switch (`${part.kind} ${field}`) {
    case 'tool-result output': {
      const output = readOutput(part);
      const failed = output.form === 'denied' || output.failed;
      return Buffer.from(`{"type":"${failed ? 'error-text' : 'text'}","value":${text}}`);
    }
    case 'function_call_result output':
      return Buffer.from(`{"type":"text","text":${text}}`);
    case 'functionResponse response':
      return Buffer.from(`{"output":${text}}`);
    case 'toolResult content':
      return Buffer.from(`[{"text":${text}}]`);
    default:
      return Buffer.from(text);
  }
}

interface Block {
  readonly json: string;
  readonly value: unknown;
  readonly isFile: boolean;
}

/** An output that is a list of blocks. `wrap` makes the output of other blocks. */
interface BlockList {
  readonly blocks: readonly Block[];
  readonly wrap: (blocks: readonly string[]) => string;
}

/** The files that a shortened result keeps, and its text with the tokens that remain for it. */
interface Division {
  readonly files: ReadonlySet<Block>;
  readonly text: { readonly whole: string; readonly allowance: Allowance };
}

/** Null unless the output is a list with a block that is a file. */
function listWithFiles(output: string | null): BlockList | null {
  if (output === null) return null;
  const isWrapped = output.startsWith('{') && memberText(output, 'type') === '"content"';
  const list = isWrapped ? (memberText(output, 'value') ?? '') : output;
  if (!list.startsWith('[')) return null;
  const blocks = elementTexts(list).map((json) => {
    const parsed: unknown = JSON.parse(json);
    const value = (isObject(parsed) ? asTyped(parsed) : null) ?? parsed;
    const isBlock = isObject(value) && FILE_BLOCK.test(stringOf(value, 'type'));
    return { json, value, isFile: isBlock ? documentText(value) === null : isPydanticFile(value) };
  });
  if (!blocks.some(({ value, isFile }) => isFile || (isObject(value) && documentText(value))))
    return null;
  const wrap = (shown: readonly string[]): string =>
    isWrapped ? `{"type":"content","value":[${shown.join()}]}` : `[${shown.join()}]`;
  return { blocks, wrap };
}

function plain(part: MessagePart, allowance: Allowance): Division {
  const texts = contentOf(readOutput(part)).map((item) =>
    item.type === 'text' ? item.text : FILE,
  );
  return { files: new Set(), text: { whole: texts.join('\n'), allowance } };
}

/** The last files have priority: they show the newest state. */
function fitFiles({ blocks }: BlockList, allowance: Allowance): Division {
  const all = blocks.filter(({ isFile }) => isFile);
  const tokens = all.reduce((left, file) => left - tokensOf(file), allowance.tokens);
  const files = new Set<Block>();
  let { room } = allowance;
  for (const file of all.toReversed()) {
    if (room - tokensOf(file) < Math.min(Math.max(0, tokens), TEXT_TOKENS_MIN)) break;
    files.add(file);
    room -= tokensOf(file);
  }
  const whole = blocks.flatMap((block) => (files.has(block) ? [] : textOf(block))).join('\n');
  return { files, text: { whole, allowance: { tokens, room } } };
}

/** As src/ingest/tokenizer/estimate.ts counts: a block with only an address or an id counts as JSON. */
function tokensOf({ json, value }: Block): number {
  const hasContent = json.length >= FILE_CHARS_MIN || json.includes('\\u0001');
  return hasContent || isPydanticFile(value) ? FILE_TOKENS : Math.ceil(json.length / 4);
}

function textOf({ value, isFile }: Block): string {
  if (isFile) return FILE;
  if (!isObject(value)) return pydanticText(value);
  return documentText(value) ?? (stringOf(value, 'text') || pydanticText(value));
}

/** The text takes the place of the first block that is not kept. */
function listOutput({ blocks, wrap }: BlockList, files: ReadonlySet<Block>, text: string): Buffer {
  const values = blocks.map(({ value }) => value);
  const isInput = values.some((one) => isObject(one) && stringOf(one, 'type').startsWith('input_'));
  const block = values.some(isPydanticFile)
    ? quote(text)
    : `{"type":"${isInput ? 'input_text' : 'text'}","text":${quote(text)}}`;
  const first = blocks.find((each) => !files.has(each));
  const shown = blocks.filter((each) => each === first || files.has(each));
  return Buffer.from(wrap(shown.map((each) => (each === first ? block : each.json))));
}

/** Notes in place of the files that `format` would send as text. They were counted as files. */
function fileNotes(row: MessageRow, format: ProviderFormat): Splice[] {
  if (row.partsEnd - row.partsStart < FILE_CHARS_MIN) return [];
  const isOwn = ownPartsOf(row, format);
  return rowParts(row).flatMap((info, index) => {
    if (info.end - info.start < FILE_CHARS_MIN || info.kind === 'text') return [];
    if (info.role !== PartRole.none && !hasTextResult(info)) return [];
    // Some JSON encoders escape slashes.
    const json = `${bytesOf(row, info)}`.replace(/(\\\\)|\\(\/)/g, '$1$2');
    if (replaceFiles(json, '').files === 0) return [];
    const part = partAt(row, info, index);
    if (!isSentAsText(part, format)) return [];
    if (part.role === PartRole.none ? isOwn(part) : format.ownBlocksOf?.(part).length) return [];
    const hasMedia =
      part.role !== PartRole.none &&
      contentOf(readOutput(part)).some(({ type }) => type === 'media');
    const noted = withMembers(json, (name, value) => {
      if (INPUT_MEMBERS.has(name)) return value;
      if (!hasMedia) return replaceFiles(value, FILE).text;
      const list = listWithFiles(value);
      if (list === null) return value;
      return list.wrap(
        list.blocks.map((one) => (one.isFile ? one.json : replaceFiles(one.json, FILE).text)),
      );
    });
    return { start: info.start, end: info.end, json: Buffer.from(noted) };
  });
}

function isSentAsText(part: MessagePart, format: ProviderFormat): boolean {
  const { kind, value, role, text } = part;
  if (role !== PartRole.none) return value['providerExecuted'] !== true;
  const isOwnItem = format.itemsOf !== undefined && (isItem(value) || 'providerData' in value);
  if (isOwnItem || kind === 'message' || kind === 'steering-message') return false;
  return (
    format.isVerbatim?.(part) !== true &&
    readContent(part).some((item) => item.type === 'text' && item.text === text)
  );
}

function bytesOf({ bytes, partsStart }: MessageRow, { start, end }: PartInfo): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset + partsStart + start, end - start);
}
