/**
 * Copy of the messages that a group's snapshot has trimmed, for a backup: reading them from the
 * archive, and their codec.
 *
 *   blocks, joined = for each run: a frame with RUN, and a frame with MESSAGE for each message
 *   RUN            = 0, name of the run (JSON)
 *   MESSAGE        = 1, seq u48, crc32 of the row u32, row
 *
 * The archive is read after the snapshot. An edit since then is undone with the former content,
 * which the replica keeps. A purge or erasure cannot be undone: the backup then takes another
 * snapshot, and adds runs for the contexts that changed. A run is named after its context's state,
 * so a reader skips the runs of earlier snapshots.
 */
import { crc32 } from 'node:zlib';
import { joinRow, type ArchivedMessage, type ColdReads } from '../../archiver/index.ts';
import { frame, type FrameReader } from '../base/backup-stream.ts';
import { PERMANENT_SECONDS } from '../base/errors.ts';
import { countOf, holds, type SeqRanges } from '../base/seq-ranges.ts';
import {
  decodeHeader,
  decodeMessageHead,
  isNewest,
  isTrimmed,
  isVisible,
  messageAt,
  quotedId,
  Removals,
  trimmedRanges,
  type ContextHeader,
  type RowKey,
  type Rows,
  type Table,
} from '../contexts/index.ts';

const RUN = 0;
const MESSAGE = 1;
const SEQ_BYTES = 6;
const ROW_AT = 1 + SEQ_BYTES + 4;
const PAGE_MESSAGES = 2000;
const PAGE_BYTES = 4 * 1024 * 1024;
const PAGE_MS = 30_000;
/** Average size of a block. Its rows decide where it ends, so unchanged blocks deduplicate. */
const BLOCK_BYTES = 256 * 1024;
const BLOCK_BYTES_MAX = 8 * BLOCK_BYTES;

/** The trimmed messages of one context. */
interface Run {
  readonly context: string;
  readonly version: number;
  /** Of a restored context, which repeats the versions of the one before. */
  readonly incarnation: number | undefined;
  readonly ranges: SeqRanges;
}

/** The contexts of a snapshot that have trimmed messages. */
export class TrimmedContexts {
  /** By name. */
  readonly runs = new Map<string, Run>();
  /** The remaining rows of the snapshot have no header. */
  isComplete = false;

  /** Takes the rows of the snapshot, in order. */
  add(rows: readonly { table: Table; context: string; value: Uint8Array }[]): void {
    for (const { table, context, value } of rows) {
      if (table === 'header') this.#addHeader(context, decodeHeader(value));
      else this.isComplete ||= table !== 'config';
    }
  }

  #addHeader(context: string, header: ContextHeader | null): void {
    if (header === null) throw new Error(`the header of ${quotedId(context)} does not decode`);
    const { version, editedVersion, erasedVersion } = header;
    const incarnation = header.restored?.incarnation;
    const ranges = trimmedRanges(header);
    if (!isVisible(header) || ranges.length === 0) return;
    const name = JSON.stringify([context, incarnation, editedVersion, erasedVersion, ranges]);
    this.runs.set(name, { context, version, incarnation, ranges });
  }
}

export class CopyError extends Error {
  readonly isPermanent: boolean;

  constructor(message: string, isPermanent: boolean) {
    super(message);
    this.isPermanent = isPermanent;
  }
}

interface CopySource {
  readonly cold: Pick<ColdReads, 'page'>;
  /** The context's rows on this node, with every write that was acknowledged before the call. */
  readonly currentRows: (context: string) => Promise<Rows>;
}

/** The archived messages of one stream. */
export class ArchivedCopy {
  readonly #source: CopySource;
  /** By name. */
  readonly #runs = new Map<string, 'complete' | 'partial'>();
  #block: Uint8Array[] = [];
  #blockBytes = 0;

  constructor(source: CopySource) {
    this.#source = source;
  }

  /** False if a context was purged or erased before it was copied. */
  covers({ runs }: TrimmedContexts): boolean {
    return [...runs.keys()].every((name) => this.#runs.get(name) === 'complete');
  }

  /** Blocks with the runs that are not copied yet. Throws CopyError. */
  async *blocks({ runs }: TrimmedContexts): AsyncGenerator<Uint8Array> {
    for (const [name, run] of runs) {
      if (this.#runs.get(name) === 'complete') continue;
      // A reader could not tell two runs of one name apart.
      if (this.#runs.has(name)) throw new CopyError(`${quotedId(run.context)} changed`, false);
      this.#add(Buffer.concat([Uint8Array.of(RUN), Buffer.from(name)]));
      let left = countOf(run.ranges);
      for await (const { seq, row } of this.#messages(run)) {
        const head = Buffer.alloc(ROW_AT, MESSAGE);
        const hash = crc32(row);
        head.writeUIntBE(seq, 1, SEQ_BYTES);
        head.writeUInt32BE(hash, 1 + SEQ_BYTES);
        this.#add(Buffer.concat([head, row]));
        left--;
        const isEnd = hash % BLOCK_BYTES < row.length || this.#blockBytes > BLOCK_BYTES_MAX;
        if (isEnd) yield this.#takeBlock();
      }
      this.#runs.set(name, left === 0 ? 'complete' : 'partial');
    }
    if (this.#blockBytes > 0) yield this.#takeBlock();
  }

  #add(record: Uint8Array): void {
    this.#block.push(frame(record));
    this.#blockBytes += record.length;
  }

  #takeBlock(): Uint8Array {
    this.#blockBytes = 0;
    return Buffer.concat(this.#block.splice(0));
  }

  /** Ends early at a message that was purged or erased after the snapshot. */
  async *#messages(run: Run): AsyncGenerator<{ seq: number; row: Uint8Array }> {
    const { context, ranges } = run;
    for (let i = 0; i < ranges.length; i += 2) {
      for (let from = ranges[i] ?? 0, end = ranges[i + 1] ?? 0; from < end;) {
        const range = { from, to: Math.min(end, from + PAGE_MESSAGES) - 1, bytesMax: PAGE_BYTES };
        const page = await this.#source.cold.page(context, range, PAGE_MS);
        if (!page.ok) {
          if (isGone(run, await this.#source.currentRows(context))) return;
          const what = `messages ${from} to ${range.to} of ${quotedId(context)} cannot be read`;
          throw new CopyError(
            `${what}. ${page.message}`,
            page.retryAfterSeconds >= PERMANENT_SECONDS,
          );
        }
        const rows = await this.#source.currentRows(context);
        // The page may be of a context that was restored under this id.
        if (isVisible(rows.header(context)) && isGone(run, rows)) return;
        for (const message of page.value) assertNewest(context, message, rows);
        for (const message of page.value) {
          const isSame = !mayHaveChanged(run, message);
          const row = isSame ? joinRow(message) : formerRow(run, message, rows);
          if (row === null) return;
          yield { seq: message.seq, row };
        }
        from += page.value.length;
      }
    }
  }
}

function isGone({ context, incarnation }: Run, rows: Rows): boolean {
  const header = rows.header(context);
  return !isVisible(header) || header.restored?.incarnation !== incarnation;
}

/** Postgres may have been rolled back. A message that was edited just now is not trimmed. */
function assertNewest(context: string, { seq, rowHead }: ArchivedMessage, rows: Rows): void {
  const header = rows.header(context);
  if (header === undefined || header.editedVersion === 0 || !isTrimmed(header, seq)) return;
  const head = decodeMessageHead(rowHead) ?? {};
  if (isNewest(rows, context, seq, head)) return;
  throw new CopyError(`the archive lacks an edit of message ${seq} of ${quotedId(context)}`, true);
}

function mayHaveChanged({ version }: Run, { rowHead }: ArchivedMessage): boolean {
  const head = decodeMessageHead(rowHead);
  return head?.isErased === true || (head?.edit?.version ?? 0) > version;
}

/** The row as it was in the run's snapshot; null if that content is gone. */
function formerRow(run: Run, message: ArchivedMessage, rows: Rows): Uint8Array | null {
  const { context, version } = run;
  if (isGone(run, rows)) return null;
  const get = (table: Table, id: string, key: RowKey): Uint8Array | undefined =>
    table === 'message' ? joinRow(message) : rows.get(table, id, key);
  const row = messageAt({ get }, context, message.seq, version);
  if (row === null) return null;
  const isLost =
    row.isErased === true && new Removals(rows, context).isCurrentAt(message.seq, version);
  return isLost ? null : row.bytes;
}

/** Each trimmed message of a snapshot once, ascending within its context. Throws Error if one is missing. */
export async function* archivedRows(
  blocks: FrameReader,
  { runs }: TrimmedContexts,
): AsyncGenerator<{ table: 'message'; context: string; key: number; value: Uint8Array }> {
  const left = new Map([...runs.values()].map((run) => [run, countOf(run.ranges)]));
  let run: Run | undefined;
  let last = 0;
  while (await blocks.hasMore()) {
    const bytes = await blocks.frame();
    const record = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    if (record[0] === RUN) {
      run = runs.get(record.toString('utf8', 1));
      last = 0;
      continue;
    }
    if (run === undefined) continue;
    const { context } = run;
    const key = record.readUIntBE(1, SEQ_BYTES);
    const value = record.subarray(ROW_AT);
    if (
      record.readUInt32BE(1 + SEQ_BYTES) !== crc32(value) ||
      key <= last ||
      !holds(run.ranges, key)
    ) {
      throw new Error(`archived message ${key} of ${quotedId(context)} is damaged`);
    }
    last = key;
    left.set(run, (left.get(run) ?? 0) - 1);
    yield { table: 'message', context, key, value };
  }
  for (const [{ context }, count] of left) {
    if (count !== 0)
      throw new Error(`${count} archived messages of ${quotedId(context)} are missing`);
  }
}
