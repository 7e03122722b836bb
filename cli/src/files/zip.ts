/** Selects and reads the members of a zip archive that hold conversations. Unpacks none to disk. */
import { Readable } from 'node:stream';
import { promisify } from 'node:util';
import zlib from 'node:zlib';
import yauzl, { type Entry, type ZipFile } from 'yauzl';
import { damaged, type Bytes } from './bytes.ts';
import { printable, refusal, type Chunks } from './records.ts';
import { EXPORT_AGAIN, SAVE_AS_CSV } from './signatures.ts';

/** All entries are kept in memory. */
const ENTRIES_MAX = 100_000;
/** Exports of ChatGPT and Claude.ai have account data and uploads beside these files. */
const CONVERSATIONS = /(^|\/)conversations(-\d+)?\.json$/i;
const DATA = /\.(json|jsonl|ndjson|csv|tsv)(\.gz|\.zst)?$/i;
const MACOS_METADATA = /(^|\/)(__MACOSX\/|\._|\.DS_Store$)/;
/** Documents that are zip archives, by a member that marks them. */
const DOCUMENTS: ReadonlyMap<string, string> = new Map([
  ['xl/workbook.xml', `an Excel workbook (xlsx). ${SAVE_AS_CSV}`],
  ['xl/workbook.bin', `an Excel workbook (xlsb). ${SAVE_AS_CSV}`],
  ['META-INF/manifest.xml', `an OpenDocument file (ods). ${SAVE_AS_CSV}`],
  ['Index/Document.iwa', `a Numbers document. ${SAVE_AS_CSV}`],
  ['word/document.xml', `a Word document (docx). ${EXPORT_AGAIN}`],
]);

/** A file on disk or in an archive. */
export interface StoredFile {
  readonly path: string;
  readonly label: string;
  readonly size: number;
  readonly chunks: Chunks;
  readonly notes: readonly string[];
}

export async function membersOf(bytes: Bytes, archive: string): Promise<StoredFile[]> {
  const { zip, entries } = await readDirectory(bytes, archive).catch((error: unknown) => {
    throw damaged(archive, 'zip', error);
  });
  const files = entries.filter(
    ({ fileName }) => !fileName.endsWith('/') && !MACOS_METADATA.test(fileName),
  );
  const selected = select(files, archive);
  const total = selected.reduce((sum, entry) => sum + entry.compressedSize, 0);
  const skipped = files.length - selected.length;
  return selected.map((entry, index) => {
    const label = `${archive}/${printable(entry.fileName)}`;
    if (entry.isEncrypted()) throw refusal(`${label} has a password. Unpack the archive first.`);
    if (entry.compressionMethod !== 0 && entry.compressionMethod !== 8) {
      throw refusal(`${label} is not compressed with deflate. Unpack the archive first.`);
    }
    return {
      path: entry.fileName,
      label,
      size: (bytes.size * entry.compressedSize) / Math.max(total, 1),
      chunks: () => readMember(zip, entry, label),
      notes: index === 0 && skipped > 0 ? [`skipped ${skipped} of the archive's files`] : [],
    };
  });
}

function select(files: readonly Entry[], archive: string): Entry[] {
  for (const { fileName } of files) {
    const document = DOCUMENTS.get(fileName);
    if (document !== undefined) throw refusal(`${archive} is ${document}`);
  }
  const collator = new Intl.Collator('en', { numeric: true });
  for (const pattern of [CONVERSATIONS, DATA]) {
    const found = files.filter(({ fileName }) => pattern.test(fileName));
    if (found.length > 0) return found.sort((a, b) => collator.compare(a.fileName, b.fileName));
  }
  if (files.length === 1) return [...files];
  throw refusal(`${archive} is a zip archive without JSON or CSV files. Unpack it first.`);
}

function readDirectory(bytes: Bytes, archive: string): Promise<{ zip: ZipFile; entries: Entry[] }> {
  class RangeReader extends yauzl.RandomAccessReader {
    override _readStreamForRange(start: number, end: number): Readable {
      return Readable.from(bytes.read(start, end), { objectMode: false });
    }
  }
  const options = { autoClose: false, lazyEntries: true };
  return new Promise((resolve, reject) => {
    yauzl.fromRandomAccessReader(new RangeReader(), bytes.size, options, (error, zip) => {
      if (error) return reject(error);
      if (zip.entryCount > ENTRIES_MAX) {
        const count = `${zip.entryCount} files; the limit is ${ENTRIES_MAX}`;
        return reject(refusal(`${archive} has ${count}. Unpack it first.`));
      }
      const entries: Entry[] = [];
      zip.on('entry', (entry: Entry) => {
        entries.push(entry);
        zip.readEntry();
      });
      zip.on('end', () => resolve({ zip, entries }));
      zip.on('error', reject);
      zip.readEntry();
    });
  });
}

async function* readMember(zip: ZipFile, entry: Entry, label: string): AsyncGenerator<Buffer> {
  // yauzl does not verify checksums, and zlib computes them from Node.js 20.15 on.
  const verifies = typeof zlib.crc32 === 'function';
  let checksum = 0;
  try {
    const stream = await promisify<Entry, Readable>(zip.openReadStream.bind(zip))(entry);
    for await (const chunk of stream as AsyncIterable<Buffer>) {
      if (verifies) checksum = zlib.crc32(chunk, checksum);
      yield chunk;
    }
    if (verifies && checksum !== entry.crc32) throw new Error('wrong checksum');
  } catch (error) {
    throw damaged(label, 'zip', error);
  }
}
