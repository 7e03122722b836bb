/** Rows of contexts: the tables they live in, and how apply reads and writes them. */
import type { MessageHeads } from './apply-caches.ts';
import { encodeHeader, type ContextConfig, type ContextHeader } from './context-record.ts';

/**
 * `key` is a number (sorted big-endian), a string, or '' where a context has one row. src/storage/disk-format.ts turns tables and
 * keys into bytes.
 */
export type Table =
  | 'config' // key ''
  | 'header' // key ''
  | 'message' // key seq
  | 'removal' // key number of a block of seqs. Removed messages (past-messages.ts)
  | 'former' // key formerKey(seq, number). A message as it was before an edit
  | 'messageId' // key number of a block of seqs. Hashes of the client's message ids (message-ids.ts)
  | 'replacement' // key replacementKey(version, position)
  | 'compaction' // key version. Record of one `compact`
  | 'openCall' // key call id. Calls without a result, and the last one answered (tool-calls.ts)
  | 'answers' // key answersKey(place). Distant results of a message's calls (tool-calls.ts)
  | 'keyed' // key idempotency key. Digest of the body, first answer
  | 'keyedRing' // key ring position. The idempotency key, for expiry
  | 'cut' // key number of the cut, from 1 (window-history.ts)
  | 'revision' // key config revision (window-history.ts)
  | 'unarchived' // key ''. Lists contexts that the archive lacks something of, or that can be trimmed
  | 'expiring' // key ''. Lists contexts with a ttl
  | 'purging' // key ''. Lists purged contexts that still have rows, with fingerprints of their terms (metadata-index.ts)
  | 'expired' // key ''. As `purging`, after an expiry (retention.ts)
  | 'uncleaned' // key ''. As `expired`, once only files have their bytes
  | 'reserved' // key ''. The time until which a purged context keeps an id that the store chose
  | 'draft' // key draft id; '' lists the context's drafts, and has that of a turn (draft-rows.ts)
  | 'draftChunk' // key draft id/row number
  | 'attachment' // key SHA-256; '' lists those that wait for their message (attachments.ts)
  | 'attachmentPiece' // key SHA-256/piece
  | 'cost' // key within the header's costKeys. Reported model calls and their sums (model-calls.ts)
  | 'callId' // key id of a model call. The tokens of its report (model-calls.ts)
  | 'request' // key within the header's requestKeys, or 0. What the model was sent (request-rows.ts)
  | 'summary' // key ''. The text of a summary that is not in the window yet (summary.ts)
  | 'copies' // key ''. Messages that a model call stored a second time (copies.ts)
  | 'marked' // key a number up to 9. The marks that the context keeps (answer-marks.ts)
  | 'mark' // the context is '', the key a mark. The answers that have it (answer-marks.ts)
  | 'ledger' // the context names a tenant or its application, the key is a day. Sums of calls without a context (ledger.ts)
  | 'packedCalls' // key ''. The calls of a cold context (packed-calls.ts)
  | 'newestImage' // context and key are ''. The number of the group's newest image (cold.ts)
  | 'archiveState' // context and key are ''. The group's positions in the archive (archive-journal.ts)
  | 'archiveJournal' // the context is '', the key a number. A recent flush or erasure (archive-journal.ts)
  | 'erased' // key ''. The messages whose erasure is complete (erasures.ts)
  | 'author' // key the id of a person as JSON. She has written here (people/authors.ts). Or a mark of her erasure (people/leftovers.ts)
  | 'departed' // key ''. Hashes of the people whose listings it has left lately (people/departures.ts)
  | 'fence' // the context is '', the key a bucket or ''. Recent erasures by person or filter (people/erasure-fences.ts). Or the key has the digest of an erased person (people/erased-people.ts)
  | 'metadata'; // the context is a term, the key '' or the id of a context that has it (metadata-index.ts)
export type RowKey = number | string;

/** Tables whose rows a purge deletes step by step. Log entries store positions in this list: append only. */
export const ERASED_TABLES: readonly Table[] = ['message', 'replacement', 'compaction', 'openCall', 'keyed', 'keyedRing', 'cut', 'revision', 'answers', 'removal', 'former', 'messageId', 'draft', 'draftChunk', 'attachment', 'attachmentPiece', 'cost', 'callId', 'summary', 'copies', 'author', 'request'];

/** Tables in the image of a cold context, in its order: small rows that most reads need come first. Images store positions in this list: append only. */
export const IMAGE_TABLES: readonly Table[] = ['revision', 'removal', 'summary', 'copies', 'marked', 'attachment', 'messageId', 'answers', 'compaction', 'cut', 'replacement', 'message', 'former', 'cost', 'callId', 'openCall', 'keyed', 'keyedRing', 'attachmentPiece', 'request'];

/** Messages from `from` up to, not including, `end`, and the version that removed them. */
export interface Removed {
  readonly from: number;
  readonly end: number;
  readonly version: number;
}

export interface Write {
  readonly table: Table;
  readonly context: string;
  readonly key: RowKey;
  /** null deletes. */
  readonly value: Uint8Array | null;
  /** Of a write from `Rows.lighten`: the row without its texts (decodeMessageHead). Its `value` is an expensive getter. */
  readonly head?: Uint8Array;
}

/** A row of a backup. Its value may be a view of a larger buffer. */
export type StoredRow = Write & { readonly value: Uint8Array };

/** Row of the tables that merely list contexts; `listed` false removes it. */
export function listing(table: 'unarchived' | 'expiring' | 'purging', context: string, listed: boolean): Write {
  return { table, context, key: '', value: listed ? LISTED : null };
}

const LISTED = new Uint8Array([1]);

/** Encoded on first use: each step of a command writes the header, and only the last of these writes is stored. */
class HeaderWrite implements Write {
  readonly table = 'header';
  readonly context: string;
  readonly key = '';
  readonly header: ContextHeader;
  #value: Uint8Array | undefined;

  constructor(context: string, header: ContextHeader) {
    this.context = context;
    this.header = header;
  }

  get value(): Uint8Array {
    return (this.#value ??= encodeHeader(this.header));
  }
}

/** Its `value` is a getter, which a spread does not copy. */
export function headerWrite(context: string, header: ContextHeader): Write {
  return new HeaderWrite(context, header);
}

/** Rows of one group, current to the last applied entry. */
export interface Rows {
  config(context: string): ContextConfig | undefined;
  header(context: string): ContextHeader | undefined;
  get(table: Table, context: string, key: RowKey): Uint8Array | undefined;
  /** Cached heads of the context's messages, for a cut of its window. */
  heads?(context: string): MessageHeads;
  /** A row of the table `removal`, decoded once for all steps of a command. */
  removalBlock?(context: string, block: number): readonly Removed[] | null;
  /** Cached index of the client's message ids. */
  ids?(context: string): IdIndex | undefined;
  /** An equal write that takes less memory, for a transaction to keep. */
  lighten?(write: Write): Write;
}

/** Finds messages by the client's ids (MessageIds in message-ids.ts). */
export interface IdIndex {
  mayHave(rows: Rows, context: string, idText: Uint8Array): boolean;
  find(rows: Rows, context: string, idText: Uint8Array): number;
  added(rows: Rows, context: string, idTexts: readonly Uint8Array[]): Write[];
  changed(rows: Rows, context: string, seq: number, idText: Uint8Array): Write[];
}
