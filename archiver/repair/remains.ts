/** The rows of a context without its image: read for its salvage, and replaced afterwards. */
import { createHash } from 'node:crypto';
import {
  decodeMessageRow,
  filesIn,
  incarnationOf,
  pieceKey,
  Removals,
  type CallPlace,
  type FoundMessage,
  type MessageRow,
  type Remains,
  type RowKey,
} from '../../src/contexts/records/index.ts';
import { joinRow, type ArchivedMessage } from '../archived-rows.ts';
import type { ContextSlice } from '../backlog.ts';
import type { Queryable } from '../postgres.ts';
import type { NamedHeader } from './archived-logs.ts';
import { imagesOf, pagesOf, type OtherImage } from './other-images.ts';

/** A salvage has all messages and files of a context in memory, twice. */
const SALVAGED_BYTES_MAX = 256 * 1024 * 1024;
const PAGE_MESSAGES = 1000;
const PAGE_BYTES = 8 * 1024 * 1024;
/** Packed calls are fewer. */
const CALLS_MAX = 1000;

const NO_REMAINS: Remains = {
  messages: new Map(),
  files: new Map(),
  calls: [],
  version: 0,
  lastSeq: 0,
};

/** A context that has got the id of an expired one has the same incarnation, and a later creation. */
const STATE = `
SELECT version::float8, last_seq::float8 AS "lastSeq",
  incarnation = $2 AND status <> 'purged' AND (round(extract(epoch FROM created_at) * 1000) <> $3) IS NOT TRUE AS "isOwn"
FROM contexts WHERE id = $1`;

/** Sums up sizes without reading the bodies, so that Postgres sends no more than fits. */
const MESSAGES = `
SELECT seq::float8, version::float8, body, row_head AS "rowHead", coalesce(replaced_at_version, 0)::float8 AS "removedVersion" FROM (
  SELECT *, sum(octet_length(body)) OVER (ORDER BY seq) - octet_length(body) AS before FROM (
    SELECT seq, version, body, row_head, replaced_at_version FROM messages
    WHERE context_id = $1 AND seq > $2 AND seq <= $3 ORDER BY seq LIMIT ${PAGE_MESSAGES}) AS own) AS page
WHERE before < ${PAGE_BYTES} ORDER BY page.seq`;

const CALLS = `
SELECT version::float8, last_seq::float8 AS "lastSeq" FROM fastpaca_calls k
WHERE context_id = $1 AND version BETWEEN $2 AND $3 ORDER BY k.version, ordinal LIMIT ${CALLS_MAX}`;

type State = Pick<Remains, 'version' | 'lastSeq'> & { readonly isOwn: boolean };

/** Null if they are too large for a salvage. `client` is null where there is no archive. */
export function readRemains(client: Queryable | null, named: NamedHeader): Promise<Remains | null> {
  return client === null ? Promise.resolve(NO_REMAINS) : new RemainsReader(client, named).read();
}

class RemainsReader {
  readonly #client: Queryable;
  readonly #named: NamedHeader;
  readonly #messages = new Map<number, FoundMessage>();
  readonly #files = new Map<string, readonly Uint8Array[]>();
  #bytes = 0;

  constructor(client: Queryable, named: NamedHeader) {
    this.#client = client;
    this.#named = named;
  }

  async read(): Promise<Remains | null> {
    const client = this.#client;
    const { context, header } = this.#named;
    const incarnation = incarnationOf(header);
    // An import can set the time of creation back.
    const life = [context, incarnation, header.imported === undefined ? header.createdAt : null];
    const [state] = (await client.query<State>(STATE, life)).rows;
    if (state?.isOwn === false) return NO_REMAINS;
    // Without its row in `contexts`, nothing tells which life of a restored context the tables have.
    const hasTables = state !== undefined || incarnation === 0;
    const { version = 0, lastSeq = 0 } = state ?? {};

    if (hasTables) await this.#readTables(version);
    const images = await imagesOf(client, this.#named);
    for (const image of images) await this.#readMessages(image);
    for (const image of images) await this.#readFiles(image);
    if (this.#isFull) return null;
    const versions = [context, header.clearedVersion, header.version];
    const calls = hasTables ? (await client.query<CallPlace>(CALLS, versions)).rows : [];
    return { messages: this.#messages, files: this.#files, calls, version, lastSeq };
  }

  get #isFull(): boolean {
    return this.#bytes > SALVAGED_BYTES_MAX;
  }

  /** Leaves out messages that were changed in SQL, and no longer make a row. */
  async #readTables(version: number): Promise<void> {
    const { context, header } = this.#named;
    type Archived = ArchivedMessage & { readonly removedVersion: number };
    // An adoption may have set the version back.
    let asOf = version;
    for (let after = 0; after < header.lastSeq && !this.#isFull;) {
      const page = await this.#client.query<Archived>(MESSAGES, [context, after, header.lastSeq]);
      for (const message of page.rows) {
        const row = rowOf(message);
        if (row === null) continue;
        const { seq, removedVersion } = message;
        asOf = Math.max(asOf, removedVersion, row.edit?.version ?? 0);
        const isRemoved = removedVersion > 0 && removedVersion <= header.version;
        this.#add(seq, { row, isRemoved, asOf });
      }
      after = page.rows.at(-1)?.seq ?? header.lastSeq;
    }
    for (const [seq, found] of this.#messages) {
      // After a salvage, the version of the context reaches the tables before its new rows.
      const isFormer = found.row.version <= (header.salvagedVersion ?? 0);
      this.#messages.set(seq, { ...found, asOf: isFormer ? 0 : asOf });
    }
  }

  /** The removals come before the messages in an image. */
  async #readMessages(image: OtherImage): Promise<void> {
    const { context, header } = this.#named;
    const blocks = new Map<RowKey, Uint8Array>();
    const removals = new Removals({ get: (_table, _context, key) => blocks.get(key) }, context);
    let asOf = image.version;
    for await (const page of pagesOf(this.#client, image, 'rows')) {
      if (this.#isFull) return;
      if (page === null) asOf = 0;
      for (const { table, key, value } of page ?? []) {
        if (table === 'removal') blocks.set(key, value);
        // A copy, so that the page need not stay in memory.
        const row = table === 'message' ? decodeMessageRow(Uint8Array.from(value)) : null;
        if (row === null) continue;
        const seq = Number(key);
        this.#add(seq, { row, isRemoved: !removals.isCurrentAt(seq, header.version), asOf });
      }
    }
  }

  /** Of two sources the later content counts, and a removal or an erasure in either. */
  #add(seq: number, found: FoundMessage): void {
    const { header } = this.#named;
    if (seq > header.lastSeq || found.row.version > header.version) return;
    const other = this.#messages.get(seq);
    const row = other === undefined || isLater(found.row, other.row) ? found.row : other.row;
    this.#bytes += row.bytes.length - (other?.row.bytes.length ?? 0);
    const isRemoved = found.isRemoved || other?.isRemoved === true;
    this.#messages.set(seq, { row, isRemoved, asOf: Math.max(found.asOf, other?.asOf ?? 0) });
  }

  /** A file is named by its content, so an image of any version serves. */
  async #readFiles(image: OtherImage): Promise<void> {
    const wanted = filesIn(Array.from(this.#messages.values(), ({ row }) => row));
    for (const sha of this.#files.keys()) wanted.delete(sha);
    if (wanted.size === 0) return;
    const pieces = new Map<RowKey, Uint8Array>();
    for await (const page of pagesOf(this.#client, image, 'files')) {
      if (this.#isFull) return;
      for (const { key, value } of page ?? []) {
        const [sha = ''] = String(key).split('/');
        if (!wanted.has(sha)) continue;
        pieces.set(key, Uint8Array.from(value));
        this.#bytes += value.length;
      }
    }
    for (const sha of wanted) {
      const file = wholeFile(sha, pieces);
      if (file !== null) this.#files.set(sha, file);
    }
  }
}

function isLater(row: MessageRow, other: MessageRow): boolean {
  if (row.isErased === true || other.isErased === true) return other.isErased !== true;
  return (row.edit?.version ?? row.version) > (other.edit?.version ?? other.version);
}

/** Null if a piece is missing. */
function wholeFile(sha: string, pieces: ReadonlyMap<RowKey, Uint8Array>): Uint8Array[] | null {
  const file: Uint8Array[] = [];
  const hash = createHash('sha256');
  for (;;) {
    const piece = pieces.get(pieceKey(sha, file.length));
    if (piece === undefined) return hash.digest('hex') === sha ? file : null;
    file.push(piece);
    hash.update(piece);
  }
}

function rowOf(message: ArchivedMessage): MessageRow | null {
  try {
    return decodeMessageRow(joinRow(message));
  } catch {
    return null;
  }
}

const DELETE_FORMER = `
DELETE FROM messages WHERE context_id = $1 AND seq = ANY($2::int8[]) AND version < $3
  AND EXISTS (SELECT FROM contexts WHERE id = $1 AND incarnation = $4)`;

/**
 * A salvage may have given messages new versions. Their former rows make way only when the new
 * ones are written, so Raft has these by then, and a rollback of the archive is mended as any other.
 */
export async function deleteFormerRows(
  client: Queryable,
  slices: readonly ContextSlice[],
): Promise<void> {
  for (const { context, state, messages } of slices) {
    if (state.salvagedVersion === undefined || messages.length === 0) continue;
    const seqs = messages.map(({ seq }) => seq);
    const incarnation = state.restored?.incarnation ?? 0;
    await client.query(DELETE_FORMER, [context, seqs, state.salvagedVersion, incarnation]);
  }
}
