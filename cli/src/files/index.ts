/**
 * Turns files into records: unpacking, text encodings, JSON and CSV. The content decides how a
 * file is read. This folder must not import the readers of messages.
 */
import { basename } from 'node:path';
import { decompress, headOf, openBytes } from './bytes.ts';
import { csvRecords, findTable } from './csv.ts';
import { decodeText, toUtf8, type Encoding } from './encoding.ts';
import { jsonRecords } from './json.ts';
import { MAX_RECORD_BYTES, MIB, refusal, type FileRecord, type TextFile } from './records.ts';
import { EXPORT_AGAIN, packingOf, refuseKnownBinary, refuseKnownText } from './signatures.ts';
import type { StoredFile } from './zip.ts';

export { ExactNumber } from './exact-number.ts';
export { MAX_RECORD_BYTES, type FileRecord } from './records.ts';

/** The start of a file that decides between JSON and CSV. */
const SAMPLE_BYTES = 64 * 1024;

export interface Source {
  /** Names the file in errors. */
  readonly label: string;
  /** The file name without endings. */
  readonly name: string;
  /** Such as "read as Windows-1252". Complete after one pass over the records. */
  readonly notes: string[];
  /** Starts again at every call, also for standard input. */
  records(): AsyncGenerator<FileRecord, void>;
  close(): Promise<void>;
}

/** Opens a file, or standard input for `-`. Only a zip archive has several sources. */
export async function openSources(file: string): Promise<Source[]> {
  const label = file === '-' ? 'standard input' : file;
  const path = file === '-' ? 'stdin' : file;
  const bytes = await openBytes(file, label);
  try {
    const chunks = (): AsyncIterable<Buffer> => bytes.read(0, bytes.size);
    const files: StoredFile[] =
      packingOf(await headOf(chunks)) === 'zip'
        ? await (await import('./zip.ts')).membersOf(bytes, label)
        : [{ path, label, size: bytes.size, chunks, notes: [] }];
    const open = new Set(files);
    const sources: Source[] = [];
    for (const stored of files) {
      const close = async (): Promise<void> => {
        if (open.delete(stored) && open.size === 0) await bytes.close();
      };
      sources.push({ ...(await sourceOf(stored)), close });
    }
    return sources;
  } catch (error) {
    await bytes.close();
    throw error;
  }
}

/** All of standard input as one text, which errors call `name`. */
export async function readInput(name: string): Promise<{ text: string; encoding: Encoding }> {
  const label = 'standard input';
  const bytes = await openBytes('-', label, MAX_RECORD_BYTES);
  try {
    const { size } = bytes;
    if (size > MAX_RECORD_BYTES) {
      const limit = `${MAX_RECORD_BYTES / MIB} MiB`;
      throw refusal(`${name} is larger than ${limit}. Shorten it, or use 'fastpaca import'.`);
    }
    return await decodeText(await headOf(() => bytes.read(0, size), size), label);
  } finally {
    await bytes.close();
  }
}

async function sourceOf(stored: StoredFile): Promise<Omit<Source, 'close'>> {
  const { label } = stored;
  const packing = packingOf(await headOf(stored.chunks));
  const isCompressed = packing === 'gzip' || packing === 'zstd';
  const raw = isCompressed ? decompress(stored.chunks, packing, label) : stored.chunks;
  refuseKnownBinary(await headOf(raw), label);
  const { chunks, size, encoding } = await toUtf8(raw, label);
  const notes = [...stored.notes];
  const note = (text: string): void => {
    if (!notes.includes(text)) notes.push(text);
  };
  if (encoding === 'Windows-1252') note('read as Windows-1252');
  const fileName = basename(stored.path).replace(/\.(gz|gzip|zst|zstd)$/i, '');
  const records = await readerOf({ label, chunks, note, scale: stored.size / size }, fileName);
  return { label, name: fileName.replace(/\.\w+$/, ''), notes, records };
}

async function readerOf(file: TextFile, fileName: string): Promise<Source['records']> {
  const head = await headOf(file.chunks, SAMPLE_BYTES);
  const start = head.toString().replaceAll('\x1e', '').trimStart();
  refuseKnownText(start, file.label);
  if (/^($|[{[])/.test(start)) return () => jsonRecords(file);
  const table = findTable(head);
  if (table !== null) {
    if (table.titles > 0) file.note('skipped the text above the header');
    return () => csvRecords(file, table);
  }
  if (/\.(nd)?jsonl?$/i.test(fileName) || /^"[{[]/.test(start)) return () => jsonRecords(file);
  throw refusal(`${file.label} is not JSON, and not CSV with a header row. ${EXPORT_AGAIN}`);
}
