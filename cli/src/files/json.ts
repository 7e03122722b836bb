/**
 * Splits JSON into records: top-level values, or the elements of one array or of a large object's
 * list. One cursor scouts the shape and others follow it, so that memory holds one record.
 */
import { afterSpace } from '../../../src/base/json.ts';
import type { CliError } from '../errors.ts';
import { Cursor, startsWithByteOrderMark } from './cursor.ts';
import { JsonFault, parseValue, scanValue, trailingComma, unexpected } from './json-syntax.ts';
import type { Scan } from './json-syntax.ts';
import { checkValues, MAX_RECORD_BYTES, MIB, refusal, tooLarge } from './records.ts';
import type { FileRecord, List, TextFile } from './records.ts';

/** A larger top-level object has its main list streamed. A smaller one has few enough values. */
const WHOLE_OBJECT_BYTES = 16 * MIB;
/** Between top-level values: a comma, the separator of RFC 7464, the end mark of DOS. */
const SEPARATORS: readonly string[] = [',', '\x1e', '\x1a'];

/** Each moves forward only, so a file with many large objects still takes linear time. */
type Cursors = Readonly<Record<'scout' | 'fields' | 'records', Cursor>>;

type ListSpan = List & { readonly start: number };

export async function* jsonRecords(file: TextFile): AsyncGenerator<FileRecord, void> {
  const scout = new Cursor(file);
  const cursors = { scout, fields: new Cursor(file), records: new Cursor(file) };
  try {
    if ((await nextValue(scout)) === '[') yield* leadingArray(cursors);
    for (let first = await nextValue(scout); first !== null; first = await nextValue(scout)) {
      const scan = await (first === '{' ? scanUpTo(scout, WHOLE_OBJECT_BYTES) : scanRecord(scout));
      if (scan === null) yield* largeObject(cursors);
      else yield takeRecord(scout, scan);
    }
  } finally {
    await Promise.all(Object.values(cursors).map((cursor) => cursor.close()));
  }
}

/** Only its end shows whether the array is the whole file or the first of its lines. */
async function* leadingArray({ scout, records }: Cursors): AsyncGenerator<FileRecord, void> {
  await records.seek(scout.offset);
  await skipList(scout);
  if ((await nextValue(scout)) === null) yield* elements(records);
  else yield takeRecord(records, await scanRecord(records));
}

async function* largeObject(cursors: Cursors): AsyncGenerator<FileRecord, void> {
  const { scout, records } = cursors;
  const [start, place] = [scout.offset, scout.place()];
  const list = await largestList(scout);
  // The content of one message is no list of records.
  if (['content', 'parts'].includes(list.key) || list.bytes * 2 < scout.offset - start) {
    await records.seek(start);
    yield takeRecord(records, await scanRecord(records));
    return;
  }
  const withoutList = Buffer.concat([
    await cursors.fields.slice(start, list.start),
    Buffer.from('[]'),
    await cursors.fields.slice(list.start + list.bytes, scout.offset),
  ]);
  // The scout has validated these bytes.
  const scan = scanValue(withoutList, true) as Scan;
  checkValues(scan, place);
  const fields = parseValue(withoutList, scan, scout.file.note) as Record<string, unknown>;
  Reflect.deleteProperty(fields, list.key);
  await records.seek(list.start);
  yield* elements(records, { ...list, fields });
}

/** Moves past an object. The span is empty if the object has no list. */
async function largestList(cursor: Cursor): Promise<ListSpan> {
  const place = cursor.place();
  const objectStart = cursor.offset;
  let largest: ListSpan = { key: '', start: 0, bytes: 0, values: 0 };
  for (let more = await enter(cursor, '}'); more; more = await nextItem(cursor, '}')) {
    await expect(cursor, '"', 'a name');
    const key = String(takeRecord(cursor, await scanRecord(cursor)).value);
    await expect(cursor, ':', 'a colon');
    cursor.take(1);
    const isList = (await peek(cursor)) === '[';
    const start = cursor.offset;
    const values = await (isList ? skipList(cursor) : skipValue(cursor));
    const bytes = cursor.offset - start;
    if (isList && bytes > largest.bytes) largest = { key, start, bytes, values };
    if (cursor.offset - objectStart - largest.bytes > MAX_RECORD_BYTES) throw tooLarge(place);
  }
  return largest;
}

async function* elements(
  cursor: Cursor,
  within?: FileRecord['within'],
): AsyncGenerator<FileRecord, void> {
  let number = 0;
  let previousLine = cursor.line;
  for (let more = await enter(cursor, ']'); more; more = await nextItem(cursor, ']')) {
    number += 1;
    // A line does not locate anything in a file without line breaks.
    const item = cursor.line === previousLine ? `, item ${number}` : '';
    previousLine = cursor.line;
    const { value, place, bytes } = takeRecord(cursor, await scanRecord(cursor));
    const record = { value, place: place + item, bytes, kind: 'element' } as const;
    yield within === undefined ? record : { ...record, within };
  }
}

/** Returns the number of values in the list, at any depth. */
async function skipList(cursor: Cursor): Promise<number> {
  let values = 0;
  for (let more = await enter(cursor, ']'); more; more = await nextItem(cursor, ']')) {
    values += await skipValue(cursor);
  }
  return values;
}

async function skipValue(cursor: Cursor): Promise<number> {
  const { end, values } = await scanRecord(cursor);
  cursor.take(end);
  return values;
}

/** Moves past an opening bracket to the first item; false after the closing bracket. */
async function enter(cursor: Cursor, closer: string): Promise<boolean> {
  await cursor.fill(1);
  cursor.take(1);
  if ((await peek(cursor)) !== closer) return true;
  cursor.take(1);
  return false;
}

async function nextItem(cursor: Cursor, closer: string): Promise<boolean> {
  if ((await peek(cursor)) === ',') {
    cursor.take(1);
    if ((await peek(cursor)) === closer) throw notJson(cursor, trailingComma(cursor.bytes, 0));
    return true;
  }
  await expect(cursor, closer, 'a comma');
  cursor.take(1);
  return false;
}

async function expect(cursor: Cursor, character: string, name: string): Promise<void> {
  const found = await peek(cursor);
  if (found === null) throw truncated(cursor.place());
  if (found !== character) throw notJson(cursor, unexpected(cursor.bytes, 0, name));
}

/** Moves to the next top-level value and returns its first character. */
async function nextValue(cursor: Cursor): Promise<string | null> {
  for (;;) {
    const first = await peek(cursor);
    if (startsWithByteOrderMark(cursor.bytes, 0)) cursor.take(3);
    else if (first !== null && SEPARATORS.includes(first)) cursor.take(1);
    else return first;
  }
}

/** Moves past white space; null at the end of the file. */
async function peek(cursor: Cursor): Promise<string | null> {
  for (;;) {
    const { bytes } = cursor;
    const at = afterSpace(bytes, 0);
    if (at > 0) cursor.take(at);
    const byte = bytes[at];
    if (byte !== undefined) return String.fromCharCode(byte);
    if (cursor.ended) return null;
    await cursor.fill(1);
  }
}

async function scanRecord(cursor: Cursor): Promise<Scan> {
  const scan = await scanUpTo(cursor, MAX_RECORD_BYTES);
  if (scan === null) throw tooLarge(cursor.place());
  checkValues(scan, cursor.place());
  return scan;
}

/** Scans the value at the cursor without moving; null if it is larger than `limit`. */
async function scanUpTo(cursor: Cursor, limit: number): Promise<Scan | null> {
  try {
    const scan = await cursor.find(scanValue, limit);
    if (scan === null && cursor.bytes.length <= limit) throw truncated(cursor.place());
    return scan;
  } catch (error) {
    throw error instanceof JsonFault ? notJson(cursor, error) : error;
  }
}

function takeRecord(cursor: Cursor, scan: Scan): FileRecord {
  const place = cursor.place();
  const value = parseValue(cursor.take(scan.end), scan, cursor.file.note);
  return { value, place, bytes: scan.end * cursor.file.scale, kind: 'value' };
}

function notJson(cursor: Cursor, fault: JsonFault): CliError {
  const place = cursor.place(fault.at);
  const start = place === cursor.place() ? '' : ` The value starts in line ${cursor.line}.`;
  return refusal(`${place} is not JSON: ${fault.message}${start}`);
}

function truncated(place: string): CliError {
  return refusal(
    `${place} is not JSON: the file ends inside a value, so it is probably truncated. ` +
      'Export it again, or remove the incomplete value.',
  );
}
