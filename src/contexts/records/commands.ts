/**
 * Commands and their encoding, the payload of a log entry. A new command, or a field of one, is added here; commands/table.ts
 * says what it does. The stamp has a fixed position, so that the leader can set it without encoding the command again.
 *
 *   byte 0      format
 *   byte 1      command type
 *   bytes 2-9   stamp, milliseconds since the epoch, big-endian double
 *   the rest    the context's id, its origin if it has one, then the fields of the command, then its incarnation if it names one
 */
import { ARCHIVE_ERASURE, GROUP_POSITION } from './archive/archive-journal.ts';
import { USAGE } from './budget.ts';
import { CALL_RECORD } from './calls/request-rows.ts';
import { CLAIM_COMMAND } from './claims.ts';
import { BOOL, BYTES, list, nullable, oneOf, Reader, record, STRING, UINT, UINT_OR_NONE, withOptional, Writer } from '../../base/codec.ts';
import type { Codec, ValueOf } from '../../base/codec.ts';
import { CONFIG, FORKED_FROM, LOST_PART, RULES, SETTINGS } from './context-record.ts';
import { hasRule } from './format-rules.ts';
import { NEW_MESSAGE, NEW_MESSAGES } from './message.ts';
import type { NewMessage } from './message.ts';
import { PAST_ERASURE } from './people/erased-people.ts';
import { LOG_POINT, SUMMARISE_COMMAND } from './summary.ts';
import { ERASED_TABLES, IMAGE_TABLES } from './tables.ts';
import type { RowKey, Table } from './tables.ts';
import { WINDOW_STATE } from './window-state.ts';

/** Archived marks of one context: each only rises, and never beyond what there is. */
const BASE_ACK = record({
  context: STRING,
  /** All messages up to here; 0 says nothing about messages. */
  upto: UINT,
  /** The state, and compactions, up to this version. */
  version: UINT,
  configRevision: UINT,
});
/** `calls`: the model calls below the key `upto`, read while the end of their keys and the count of corrections added up to `end`. Needs FLOOR_FORMAT. */
const ACK_WITH_CALLS = withOptional(BASE_ACK, 'calls', record({ upto: UINT, end: UINT }));
/** `incarnation`: of a restored context. */
const ARCHIVE_ACK = withOptional(ACK_WITH_CALLS, 'incarnation', UINT, 1);
export interface ArchiveAck extends ValueOf<typeof ARCHIVE_ACK> {}

const ROW_KEY: Codec<RowKey> = {
  write(writer, key) {
    writer.byte(typeof key === 'number' ? 1 : 0);
    if (typeof key === 'number') writer.uint(key);
    else writer.string(key);
  },
  read: (reader) => (reader.byte() === 1 ? reader.uint() : reader.string()),
};
const IMAGE_KEY_FIELDS = { table: oneOf(...IMAGE_TABLES), key: ROW_KEY };
export const IMAGE_KEY = record(IMAGE_KEY_FIELDS);
export const IMAGE_ROWS = list(record({ ...IMAGE_KEY_FIELDS, value: BYTES }));
/** `bytes`: the size of the rows, which tells each replica when to compact its files. */
const SWEEP = { image: UINT, rows: list(IMAGE_KEY), bytes: UINT, isLast: BOOL };
/** Everything about a fork but its messages. Seqs are those of the copy, which has only current messages. */
const BASE_PLAN = record({
  forkedFrom: FORKED_FROM,
  config: CONFIG,
  /** The window of the whole copy. */
  window: WINDOW_STATE,
  /** Rows of the window's replacement. */
  replacement: list(BYTES),
  leadingSeq: UINT,
  calibration: UINT,
  fixedTokens: UINT,
  mayHaveAttachments: BOOL,
});
/** `importedSeq`: the last copied message that an import added. Needs FLOOR_FORMAT. `summary`: enters the window with the last message, and is null if the source has none at present; needs LIFE_FORMAT. */
const LIFE_PLAN = withOptional(withOptional(withOptional(BASE_PLAN, 'rules', RULES), 'importedSeq', UINT, 1), 'summary', nullable(record({ end: LOG_POINT, message: NEW_MESSAGE })), 2);
/** `copiedSeq`: the last message of the copy. Needs FACTS_FORMAT. */
const FORK_PLAN = withOptional(LIFE_PLAN, 'copiedSeq', UINT, 3);
export interface ForkPlan extends ValueOf<typeof FORK_PLAN> {}

/** `digest`: 16 bytes over the request body. */
const IDEMPOTENCY = record({ key: STRING, digest: BYTES });

const PUT = record({
  /** Present fields replace, absent ones stay (or get their default on creation). */
  settings: SETTINGS,
  /** Compare-and-set on config_revision; -1: unconditional. */
  ifConfigRevision: UINT_OR_NONE,
  /** Fail with context_not_found instead of creating. */
  mustExist: BOOL,
});
export interface Put extends ValueOf<typeof PUT> {}

const BASE_APPEND = record({
  messages: NEW_MESSAGES,
  /** -1: unconditional. From format 5, 0 without `mustExist` only creates. */
  ifVersion: UINT_OR_NONE,
  /** null without an Idempotency-Key. */
  idempotency: nullable(IDEMPOTENCY),
  /** The model that tokens were counted for: must equal the context's, else the reply is `model_mismatch`. */
  model: STRING,
  /** First takes back all messages after this one; -1: none. `messages` may then be empty. */
  rewindTo: UINT_OR_NONE,
  /** Also erases the content of the messages that are taken back. */
  erase: BOOL,
  /** Messages with the id of a current message replace it; otherwise that is refused. */
  upsert: BOOL,
  /** Settings to create the context with if there is none; null: fail with context_not_found. */
  create: nullable(SETTINGS),
});
/** Times of a conversation that began elsewhere, in milliseconds since the epoch; 0: unknown. */
const ORIGINAL_TIMES = record({ createdAt: UINT, updatedAt: UINT });
export interface OriginalTimes extends ValueOf<typeof ORIGINAL_TIMES> {}
/**
 * `imported`: the messages were not written from windows of this store. Needs FLOOR_FORMAT.
 * `firstSentAt`: time of the client's first attempt, which may have been applied. Needs CALL_FORMAT.
 * `renewal`: settings that are stored together with the messages (commands/put.ts). Needs CHOICE_FORMAT.
 */
const APPEND = withOptional(withOptional(withOptional(BASE_APPEND, 'imported', ORIGINAL_TIMES), 'firstSentAt', UINT, 1), 'renewal', PUT, 2);

const EDIT = record({
  /** 0: the message with the id of `idText`. */
  seq: UINT,
  /** JSON string literal of the client's id, or empty. */
  idText: BYTES,
  /** null removes the message. */
  message: nullable(NEW_MESSAGE),
  /** -1: unconditional. */
  ifVersion: UINT_OR_NONE,
  /** As for `append`; not compared for a removal. */
  model: STRING,
  /** Also erases the content of the removed message, which may have been removed before. */
  erase: BOOL,
});

/** The edit that removes a message, whatever the context's version, and does not erase it. */
export function removalOf(seq: number): ValueOf<typeof EDIT> {
  return { seq, idText: new Uint8Array(), message: null, ifVersion: -1, model: '', erase: false };
}

/** The append that only takes back the messages after `seq`, whatever the context's version. */
export function rewindOf(seq: number, model: string): ValueOf<typeof APPEND> {
  return { messages: [], ifVersion: -1, idempotency: null, model, rewindTo: seq, erase: false, upsert: false, create: null };
}

/** The changes with which a turn of a conversation begins, in the order in which they are applied. */
const BASE_TURN = record({
  /** The version for which they were planned. A missing context has version 0. */
  ifVersion: UINT,
  /** The version when the request arrived. An erasure since then refuses it: it may have erased text. */
  arrivalVersion: UINT,
  /** An open draft that gives way: the first attempt of a retry. '': none. */
  replaces: STRING,
  idempotency: nullable(IDEMPOTENCY),
  put: nullable(PUT),
  edits: list(EDIT),
  append: nullable(APPEND),
  /** The new message at `index` repeats the message `seq`. */
  copies: list(record({ index: UINT, seq: UINT })),
});
/** `keepsBranch`: the messages that `append` takes back become a branch. Needs FACTS_FORMAT. */
const BRANCHING_TURN = withOptional(BASE_TURN, 'keepsBranch', BOOL);
/** `checksumKey`: for a context that has none. Needs FACTS_FORMAT. */
const TURN = withOptional(BRANCHING_TURN, 'checksumKey', STRING, 1);
export interface TurnChanges extends ValueOf<typeof TURN> {}
/** Copies of the messages that a failed call has removed, and the seq of each original. Needs CHOICE_FORMAT. */
const PUT_BACK = record({ append: APPEND, originals: list(UINT) });

/** In the order of their type codes, from 1. Logs hold the codes: append only. */
const COMMANDS = {
  put: PUT,
  append: APPEND,
  compact: record({
    replacement: NEW_MESSAGES,
    ifVersion: UINT_OR_NONE,
    /** 0: no message of the log stays in the window. */
    keepFromSeq: UINT,
    /** Token of the claim under which the replacement was made. */
    claim: nullable(BYTES),
  }),
  tombstone: record({}),
  claim: CLAIM_COMMAND,
  /** Report of a provider's token counts. */
  usage: USAGE,
  /** Marks what the archive has durably and trims it, for contexts of one group; `context` is that of the first ack. `archive_ack` and `archive_trim` replace it. */
  ack_archived: record({
    acks: list(ARCHIVE_ACK),
    /** The newest messages that stay in hot storage even if they are archived. */
    tailKeep: UINT,
  }),
  /** Ends the context for all readers and writers; `purge_step`s delete its rows. */
  purge: record({}),
  /** Erases a fork that is not complete; leaves any other context as it is. */
  cancel_copy: record({}),
  /** Deletes rows of a purged context that the proposer has found; at most PURGE_STEP_ROWS_MAX. */
  purge_step: record({ rows: list(record({ table: oneOf(...ERASED_TABLES), key: ROW_KEY })) }),
  /** No row of the context is left on any replica. */
  purge_done: record({}),
  /** Purges the context if its ttl has passed since its last write. */
  expire: record({}),
  /** Replaces or removes one current message. */
  edit: withOptional(EDIT, 'renewal', PUT),
  /** Erases all messages; the context goes on with its settings. `ifVersion` needs POSITION_FORMAT. */
  clear: withOptional(record({}), 'ifVersion', UINT),
  /** Replaces or deletes rows of erased messages that the proposer has found; at most PURGE_STEP_ROWS_MAX. */
  erase_rows: record({ rows: list(record({ table: oneOf(...ERASED_TABLES), key: ROW_KEY, /** Of a message: its row without content; else empty. */ value: BYTES })) }),
  /** No replica holds the content of erasures up to `version`. */
  erase_done: record({ version: UINT }),
  /** Copies messages into a fork, which is hidden until the last of them. */
  copy: record({
    /** Of the first message here. Nothing is copied unless it is the next one. */
    fromSeq: UINT,
    /** With the first message. */
    plan: nullable(FORK_PLAN),
    /** Message rows of the source. */
    rows: list(BYTES),
    isLast: BOOL,
  }),
  /** Puts messages that only the archive has back into hot storage, for a change that was answered with `rows_needed`. */
  restore_messages: record({ messages: list(record({ seq: UINT, /** As it was stored. */ row: BYTES })), /** Of the header when the messages were asked for. */ erasedVersion: UINT }),
  /** The limits are those of the node that received the call. */
  draft_open: record({ draft: STRING, ttlSeconds: UINT, metadataText: BYTES, bytesMax: UINT, openMax: UINT }),
  /** Adds chunks at `offset`. `lines`: their JSON texts without line breaks, separated by them. Without any, it renews the draft of a call. */
  draft_add: record({ draft: STRING, offset: UINT, lines: BYTES }),
  draft_stop: record({ draft: STRING }),
  draft_end: record({ draft: STRING, reason: oneOf('deleted', 'expired') }),
  draft_finish: record({ draft: STRING, append: APPEND }),
  /** Adds a piece of an attachment; see attachments.ts. `bytes`: of all its content. `erasedVersion`: of the header that lacked it; needs LIFE_FORMAT. */
  attach: withOptional(record({ sha: STRING, bytes: UINT, piece: UINT, content: BYTES }), 'erasedVersion', UINT),
  /** As `usage`, and stores the call (costs.ts). Since format 3. */
  model_call: USAGE,
  /** Records the lifetime of the cache marks of the window that a write asked for. Needs FLOOR_FORMAT. */
  cache_marks: record({ isHour: BOOL }),
  /** Takes back the tombstone. Needs FLOOR_FORMAT. */
  undelete: record({}),
  /** Writes rows from a backup into a context that is hidden until the last of them. Needs FLOOR_FORMAT. `config`: its row, in the first step; needs LIFE_FORMAT. */
  restore: withOptional(record({
    /** Names the backup and the context in it. Steps of one source can be repeated in any order. */
    source: STRING,
    /**
     * Random id of one run of `fastpaca restore`, which the restored context keeps. If the answer to the last step of run 7 is
     * lost, its retry finds 7 there and succeeds again. Run 8 finds a context that it has not restored.
     */
    run: UINT,
    isFirst: BOOL,
    /** Rows of `marked` come only with `last`, and need CHOICE_FORMAT. */
    rows: list(record({ table: oneOf<Table>(...ERASED_TABLES.toSpliced(ERASED_TABLES.indexOf('request'), 0, 'marked')), key: ROW_KEY, value: BYTES })),
    /** The rows of the tables header, config and purging; the last one is empty unless messages were being erased. */
    last: nullable(record({ header: BYTES, config: BYTES, erasures: BYTES })),
  }), 'config', BYTES),
  /** Stores the text of a piece of a summary. Needs LIFE_FORMAT. */
  summarise: SUMMARISE_COMMAND,
  /** Merges `patchText` into the metadata of a message, named as in `edit`, which may grow to `bytesMax`. Needs LIFE_FORMAT. */
  patch_message: record({ seq: UINT, idText: BYTES, patchText: BYTES, bytesMax: UINT }),
  /** Opens a call of a model, as a draft with the call's id (calls.ts). Needs CALL_FORMAT. `hasOwnId`: also does `own_id`. */
  call_begin: withOptional(record({
    call: STRING,
    /** Becomes the call's record if no `call_end` comes. */
    report: USAGE,
    ttlSeconds: UINT,
    metadataText: BYTES,
    bytesMax: UINT,
    /** Settings to create the context with if there is none. */
    create: nullable(SETTINGS),
    /** null: a call aside, such as for a title or a summary. It stores no message and waits for no draft. */
    turn: nullable(TURN),
  }), 'hasOwnId', BOOL),
  /** Ends a call, with its answer and its record. `marks`: of the answer (answer-marks.ts). Needs CALL_FORMAT, and CHOICE_FORMAT for `record`. */
  call_end: withOptional(withOptional(withOptional(record({
    call: STRING,
    /** null: the model was not called. */
    report: nullable(USAGE),
    /** The last writes to the draft, as in `draft_add`. */
    chunks: list(record({ offset: UINT, lines: BYTES })),
    answer: nullable(APPEND),
    /** Of a whole answer: a retry with this key begins no further call. */
    idempotency: nullable(IDEMPOTENCY),
    /** Messages of the call's question to take back, both included. */
    takeBack: nullable(record({ fromSeq: UINT, toSeq: UINT })),
  }), 'marks', list(STRING)), 'putBack', PUT_BACK, 7), 'record', CALL_RECORD, 1),
  /** Adds a call without a context to the ledger of the tenant of `context`. `tag`: random, the same in a repetition. Needs CALL_FORMAT, and FACTS_FORMAT for `app`. */
  ledger_add: withOptional(record({ report: USAGE, atMs: UINT, tag: UINT }), 'app', STRING, 1),
  /** Marks a context whose image is about to be made, unless it was written after `idleBefore`. These four need FACTS_FORMAT (cold.ts). */
  cool_begin: record({ idleBefore: UINT }),
  /** The archive has committed the image. Also deletes the first rows. `position`: of the image; needs POSITION_FORMAT. */
  cool: withOptional(record({ digest: STRING, ...SWEEP }), 'position', GROUP_POSITION),
  cool_sweep: record(SWEEP),
  /** Brings one page of the image back. */
  thaw: record({ image: UINT, page: UINT, rows: IMAGE_ROWS, isLast: BOOL }),
  /** As `purge`, but spares a context that was updated at or after this time. These four need FACTS_FORMAT (retention.ts). */
  purge_idle: record({ updatedBefore: UINT }),
  /** The rows of an expired context are deleted, in the archive too. */
  purge_defer: record({}),
  /** Notes that the store chose the context's id. */
  own_id: record({}),
  /** Deletes the header of a purged context whose reservation has ended. */
  forget: record({}),
  /**
   * The archive has committed these flushes and erasures, at `position` or before. Also drops entries of the journal from before
   * `dropBefore`. These three are about a whole group, have the context '', and need POSITION_FORMAT (archive-journal.ts).
   */
  archive_ack: record({ position: GROUP_POSITION, acks: list(ARCHIVE_ACK), erasures: list(ARCHIVE_ERASURE), tailKeep: UINT, dropBefore: UINT }),
  /** Trims messages that the archive has had for the grace, at `position` or before. */
  archive_trim: record({ position: GROUP_POSITION, acks: list(ARCHIVE_ACK), tailKeep: UINT }),
  /** The archive has lost the flush in this entry of the journal. */
  archive_rewind: record({ key: UINT }),
  /** Says what the archive has lost of the context, which may be nothing any more. These two need POSITION_FORMAT (losses.ts). */
  mark_lost: record({ image: UINT, lost: LOST_PART }),
  /** Deletes and writes rows of a context whose `cold` has the first three fields. `attempt`: random. `header`: with the last step. */
  salvage: record({ image: UINT, digest: STRING, pagesBack: UINT, attempt: STRING, gone: list(IMAGE_KEY), rows: IMAGE_ROWS, header: nullable(BYTES) }),
  /** Purges the context if it is this person's, and was not updated at or after `updatedBefore`. These four need POSITION_FORMAT (erase-person.ts). `hasPosts`: as its messages show; needs ROOM_FORMAT. */
  purge_owned: withOptional(record({ person: STRING, updatedBefore: nullable(UINT) }), 'hasPosts', BOOL),
  /** Erases some of her messages. `isLast`: she has no others up to `readVersion`. `hasLeftovers`: messages that stay may have her words; needs ROOM_FORMAT. */
  erase_author: withOptional(record({ person: STRING, seqs: list(UINT), readVersion: UINT, isLast: BOOL }), 'hasLeftovers', BOOL),
  /** See people/erasure-fences.ts. It is about a whole group, and has the context ''. */
  fence: record({ hashes: list(UINT), isFinal: BOOL }),
  /** A request of the origin's person had all messages up to `lastSeq` as its history. */
  repeat_history: record({ lastSeq: UINT }),
  /** Drops the departures that no cursor of the feed needs any more. Needs ROOM_FORMAT. */
  forget_departures: record({}),
  /** Enters a person in the register of people/erased-people.ts. These two have the context '', and need CHOICE_FORMAT. */
  note_erasure: record({ digest: STRING, scope: list(UINT) }),
  /** Replaces the person's erasures up to `upToMs` by `kept`. */
  undo_erasure: record({ digest: STRING, upToMs: UINT, kept: list(PAST_ERASURE) }),
  /** Erases her edits and votes in one message. The fields are those of window/contributed.ts. Needs CHOICE_FORMAT. */
  erase_contributions: record({ person: STRING, seq: UINT, numbers: list(UINT), earlier: UINT_OR_NONE, files: list(STRING) }),
  /** Erases copies of a message that a caller erases, or without `seqs` the recorded requests. Needs CHOICE_FORMAT. */
  erase_copied: record({ seqs: list(UINT) }),
  /** Indexes answers of the context by further marks (answer-marks.ts). Needs CHOICE_FORMAT. */
  mark: record({ answers: list(record({ seq: UINT, marks: list(STRING) })) }),
  /** Stores a call of another store, whose answer is the `count` messages up to `seq`. Needs CHOICE_FORMAT. */
  call_import: record({ report: USAGE, record: CALL_RECORD, seq: UINT, count: UINT }),
} as const;

/** The request behind a client's command. Only a cluster in POSITION_FORMAT gets it, whatever the command's own format. */
const ORIGIN = record({
  /** '': it named nobody. */
  person: STRING,
  /** The arrival of its first attempt, by the clock of the stamps. */
  beganAt: UINT,
});
export interface Origin extends ValueOf<typeof ORIGIN> {}
/** No field begins with this byte and 0 (see `withOptional`). */
const ORIGIN_MARK = 0xff;

type CommandType = keyof typeof COMMANDS;
/** `incarnation`: of work that began earlier. From LIFE_FORMAT on, another life of the context refuses it. */
export type CommandOf<T extends CommandType> = { readonly type: T; readonly context: string; readonly incarnation?: number; readonly origin?: Origin | undefined } & ValueOf<(typeof COMMANDS)[T]>;
export type Command = { [T in CommandType]: CommandOf<T> }[CommandType];

const TYPES = Object.keys(COMMANDS);
const CODECS: readonly Codec<object>[] = Object.values(COMMANDS);

/** The formats of commands that this version writes and reads. */
export const COMMAND_FORMAT = 13;
export const COMMAND_FORMAT_MIN = 1;
/** The command format of the previous release, at which a rolling upgrade begins. */
export const SERVED_FORMAT_MIN = 12;
/** Type of a compressed command (src/ingest/ingest.ts), which is unpacked before it is decoded. */
export const PACKED_COMMAND = 255;
const STAMP_AT = 2;
/** Position of the context's id. */
export const BODY_AT = 10;

/** Sets the stamp of an encoded command (milliseconds since the epoch). */
export function setStamp(bytes: Uint8Array, stampMs: number): void {
  new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength).setFloat64(STAMP_AT, stampMs);
}

/** The stamp of an encoded command; 0 for one that is missing or no valid time. */
export function stampOf(bytes: Uint8Array): number {
  if (bytes.length < BODY_AT) return 0;
  const stampMs = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength).getFloat64(STAMP_AT);
  return Number.isSafeInteger(stampMs) && stampMs > 0 ? stampMs : 0;
}

/** The format of an encoded command. A replica must stop at one above COMMAND_FORMAT: replicas of a later version can read it. */
export function formatOf(bytes: Uint8Array): number {
  return bytes[0] ?? 0;
}

export function typeCodeOf(bytes: Uint8Array): number {
  return bytes[1] ?? 0;
}

/** Undefined for a compressed command. */
export function typeOf(bytes: Uint8Array): Command['type'] | undefined {
  return TYPES[typeCodeOf(bytes) - 1] as Command['type'] | undefined;
}

/** Encodes a command with stamp 0. `format`: the highest that all members of the cluster read. */
export function encodeCommand(command: Command, format: number): Uint8Array {
  const writer = new Writer(sizeHint(command));
  const index = TYPES.indexOf(command.type);
  writer.byte(Math.min(format, COMMAND_FORMAT));
  writer.byte(index + 1);
  writer.double(0);
  writer.string(command.context);
  if (command.origin !== undefined) {
    writer.byte(ORIGIN_MARK);
    writer.byte(0);
    ORIGIN.write(writer, command.origin);
  }
  CODECS[index]?.write(writer, command);
  if (hasRule(format, 'separateLives') && command.incarnation !== undefined) writer.uint(command.incarnation);
  return writer.done();
}

/** The command in `bytes`, its texts being views of them; null for anything that is not exactly one command. */
export function decodeCommand(bytes: Uint8Array): Command | null {
  const index = typeCodeOf(bytes) - 1;
  const codec = CODECS[index];
  if (codec === undefined || formatOf(bytes) < COMMAND_FORMAT_MIN || formatOf(bytes) > COMMAND_FORMAT) return null;
  const reader = new Reader(bytes, BODY_AT);
  const context = reader.string();
  const origin = readOrigin(reader);
  const command: { -readonly [K in 'type' | 'context' | 'origin' | 'incarnation']?: unknown } = codec.read(reader);
  command.type = TYPES[index];
  command.context = context;
  if (origin !== undefined) command.origin = origin;
  if (hasRule(formatOf(bytes), 'separateLives') && !reader.atEnd) command.incarnation = reader.uint();
  return reader.ok && reader.atEnd ? (command as Command) : null;
}

/** The start of an encoded command, without decoding its fields. */
export function commandHead(bytes: Uint8Array): { readonly type: Command['type'] | undefined; readonly context: string; readonly origin: Origin | undefined } {
  const reader = new Reader(bytes, BODY_AT);
  return { type: typeOf(bytes), context: reader.string(), origin: readOrigin(reader) };
}

function readOrigin(reader: Reader): Origin | undefined {
  return reader.skipMark(ORIGIN_MARK) ? ORIGIN.read(reader) : undefined;
}

/** A close upper guess, so that encoding rarely grows its buffer. */
function sizeHint(command: Command): number {
  if (command.type === 'draft_add') return 128 + command.context.length + command.draft.length + command.lines.length;
  if (command.type === 'attach') return 256 + command.context.length + command.content.length;
  const sizeOf = ({ partsText, metadataText, parts }: NewMessage): number => 64 + partsText.length + metadataText.length + parts.length * 48;
  const request = 'record' in command && command.record?.request;
  const hasReport = command.type === 'call_begin' || command.type === 'call_end';
  return messagesIn(command).reduce((size, message) => size + sizeOf(message), (hasReport ? 512 : 128) + (request ? request.row.length + request.outline.length : 0) + command.context.length);
}

function messagesIn(command: Command): readonly NewMessage[] {
  switch (command.type) {
    case 'append':
      return command.messages;
    case 'compact':
      return command.replacement;
    case 'draft_finish':
      return command.append.messages;
    case 'call_begin':
      return command.turn?.append?.messages ?? [];
    case 'call_end':
      return (command.answer ?? command.putBack?.append)?.messages ?? [];
    default:
      return [];
  }
}
