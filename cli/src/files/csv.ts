/**
 * Reads CSV and TSV as spreadsheets and databases save it. A quote inside a cell is text, but a
 * quoted cell must end properly: a lenient parser would merge the rows after a stray quote.
 */
import { CR, Cursor, LF, startsWithByteOrderMark } from './cursor.ts';
import { MAX_RECORD_BYTES, printable, refusal, tooLarge } from './records.ts';
import type { FileRecord, TextFile } from './records.ts';

const QUOTE = 0x22;
const SPACE = 0x20;
const DELIMITERS = ',;\t|';
/** As in Excel. */
const MAX_COLUMNS = 16_384;
/** Rows that are searched for the header. */
const HEADER_ROWS = 50;
/** Tells the header from titles above it. */
const KNOWN_COLUMN = /^(role|sender|speaker|content|text|messages?|parts|prompt|inputs?)$/i;
const QUOTE_REMEDY = 'Put the cell in quotes, and write a quote inside it as "".';

export interface Table {
  readonly delimiter: number;
  readonly header: readonly string[];
  /** Offset of the first row after the header. */
  readonly start: number;
  /** Rows with text above the header. */
  readonly titles: number;
}

interface Row {
  readonly cells: readonly string[];
  readonly end: number;
  readonly fault?: string;
}

interface Cell {
  readonly text: string;
  readonly end: number;
}

/** Finds the delimiter and the header in the start of a file. */
export function findTable(head: Buffer): Table | null {
  const declared = /^\ufeff?"?sep=([\t -~])"?[,;\t]*[\r\n]/i.exec(head.toString('utf8', 0, 256));
  const start = Buffer.byteLength(declared?.[0] ?? '');
  const candidates = [...Buffer.from(declared?.[1] ?? DELIMITERS)]
    .flatMap((delimiter) => headerCandidates(head, start, delimiter))
    .sort((a, b) => a.start - b.start || b.header.length - a.header.length);
  const known = candidates.find(({ header }) => header.some((n) => KNOWN_COLUMN.test(n.trim())));
  return known ?? candidates.find(({ titles }) => titles === 0) ?? null;
}

function headerCandidates(head: Buffer, from: number, delimiter: number): Table[] {
  const tables: Table[] = [];
  for (let start = from, titles = 0; start < head.length && titles < HEADER_ROWS;) {
    const row = scanRow(head.subarray(start), true, delimiter);
    if (row === null || row.fault !== undefined) break;
    start += row.end;
    const names = row.cells.filter(isFilled);
    if (names.length > 1 && names.every((name) => /^[^{}"]{1,100}$/.test(name))) {
      tables.push({ delimiter, header: row.cells, start, titles });
    }
    if (names.length > 0) titles += 1;
  }
  return tables;
}

export async function* csvRecords(file: TextFile, table: Table): AsyncGenerator<FileRecord, void> {
  const names = columnNames(table, file.label);
  const cursor = new Cursor(file);
  const scan = (bytes: Buffer, ended: boolean) => scanRow(bytes, ended, table.delimiter);
  try {
    await cursor.seek(table.start);
    while (!cursor.ended || cursor.bytes.length > 0) {
      const place = cursor.place();
      const row = await cursor.find(scan, MAX_RECORD_BYTES);
      if (row === null) throw tooLarge(place);
      if (row.fault !== undefined) throw refusal(`${place}: ${row.fault}`);
      const isTerminated = isLineEnd(cursor.take(row.end).at(-1));
      const { cells } = row;
      // Concatenated files repeat the header.
      if (!cells.some(isFilled) || names.every((name, at) => name === cells[at]?.trim())) continue;
      // Spreadsheets may leave out empty cells at the end of a row.
      const isCut = cells.length < names.length && (cells.length === 1 || !isTerminated);
      if (isCut || cells.slice(names.length).some(isFilled)) {
        throw refusal(
          `${place}: the header has ${names.length} columns, but this row has ${cells.length}. ` +
            'Complete or remove the row. Cells with delimiters or line breaks need quotes.',
        );
      }
      const value = valueOf(cells, table.header);
      yield { value, place, bytes: row.end * file.scale, kind: 'row' };
    }
  } finally {
    await cursor.close();
  }
}

function columnNames({ header }: Table, label: string): readonly string[] {
  const names = header.slice(0, header.findLastIndex(isFilled) + 1).map((name) => name.trim());
  const seen = new Set<string>();
  for (const name of names.filter(isFilled)) {
    if (seen.has(name)) throw refusal(`${label} has two columns "${printable(name)}". Rename one.`);
    seen.add(name);
  }
  return names;
}

function valueOf(cells: readonly string[], header: readonly string[]): Record<string, string> {
  const entries: [string, string][] = [];
  for (const [at, name] of header.entries()) {
    const cell = cells[at] ?? '';
    // A header such as "role, content" shows that the space belongs to the delimiter.
    const text = name.startsWith(' ') && cell.startsWith(' ') ? cell.slice(1) : cell;
    if (isFilled(name)) entries.push([name.trim(), text]);
    else if (isFilled(text)) entries.push([`column ${at + 1}`, text]);
  }
  return Object.fromEntries(entries);
}

function isFilled(cell: string): boolean {
  // DOS ends a file with Ctrl-Z.
  return /\S/.test(cell) && cell !== '\x1a';
}

function isLineEnd(byte: number | undefined): boolean {
  return byte === LF || byte === CR;
}

/** Scans the row at the start of `bytes`; null if it may go on after them. */
function scanRow(bytes: Buffer, ended: boolean, delimiter: number): Row | null {
  const cells: string[] = [];
  let at = startsWithByteOrderMark(bytes, 0) ? 3 : 0;
  const fail = (fault: string): Row => ({ cells, end: at, fault });
  while (cells.length < MAX_COLUMNS) {
    const cell = scanCell(bytes, at, delimiter);
    if (!ended && (cell === null || cell.end === bytes.length)) return null;
    if (cell === null) return fail(`the file is truncated, or a quote is open. ${QUOTE_REMEDY}`);
    cells.push(cell.text);
    const next = bytes[cell.end];
    if (next === undefined) return { cells, end: cell.end };
    at = cell.end + 1;
    if (isLineEnd(next)) return { cells, end: next === CR && bytes[at] === LF ? at + 1 : at };
    if (next !== delimiter) return fail(`text follows the closing quote. ${QUOTE_REMEDY}`);
  }
  return fail(`the row has more than ${MAX_COLUMNS} cells. Write one message a row.`);
}

/** null if its quote is not closed. */
function scanCell(bytes: Buffer, start: number, delimiter: number): Cell | null {
  const open = skipSpaces(bytes, start);
  if (bytes[open] !== QUOTE) return plainCell(bytes, start, delimiter);
  let close = bytes.indexOf(QUOTE, open + 1);
  while (close >= 0 && bytes[close + 1] === QUOTE) close = bytes.indexOf(QUOTE, close + 2);
  if (close < 0) return null;
  return { text: unescaped(bytes.subarray(open + 1, close)), end: skipSpaces(bytes, close + 1) };
}

/** Works on bytes: `replaceAll` takes heap for each quote. */
function unescaped(cell: Buffer): string {
  if (!cell.includes(QUOTE)) return cell.toString();
  const text = Buffer.allocUnsafe(cell.length);
  let length = 0;
  for (let at = 0; at < cell.length; at += cell[at] === QUOTE ? 2 : 1)
    text[length++] = cell[at] ?? 0;
  return text.toString('utf8', 0, length);
}

function plainCell(bytes: Buffer, start: number, delimiter: number): Cell {
  let end = start;
  while (end < bytes.length && bytes[end] !== delimiter && !isLineEnd(bytes[end])) end += 1;
  return { text: bytes.toString('utf8', start, end), end };
}

function skipSpaces(bytes: Buffer, from: number): number {
  let at = from;
  while (bytes[at] === SPACE) at += 1;
  return at;
}
