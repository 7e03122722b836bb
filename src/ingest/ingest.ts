/**
 * Makes log commands from request bodies. Small bodies are handled on the main thread, others on two worker threads, so
 * that moderate bodies never wait for large ones. Each worker serves clients in turn.
 */
import { hash } from 'node:crypto';
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { BODY_AT, PACKED_COMMAND, decodeCommand, encodeCommand, formatOf, typeCodeOf, type Command, type NewMessage, type Origin, type Put } from '../contexts/index.ts';
import { decoded } from '../base/codec.ts';
import { ApiError, stopping } from '../base/errors.ts';
import { ATTACHMENT_CHARS_MIN } from '../messages/message-limits.ts';
import type { AppDefaults } from './app-defaults.ts';
import { detach, escapeReferences, linksIn, NO_ATTACHMENTS, referencesInText, type Attachment, type LinkedAttachments } from './attachments.ts';
import { decodeClaimToken } from './claim-requests.ts';
import { Encodings, estimate, type SharedTable } from './tokenizer/estimate.ts';
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import { authorOf } from './given-author.ts';
import { moveTexts, withStandIns } from './large-texts.ts';
import { parseAppend, parseCompact, parseEdit, parseRewind, type IngestLimits, type MessageDraft } from './messages.ts';
import { encodingOf, type EncodingName } from './tokenizer/models.ts';
import { OUTLINE_SYNC_BYTES_MAX, outlineOf } from './outline.ts';
import { assertNarrow } from './scanner.ts';
import { BODY_VALUES_MAX } from './value-counter.ts';
import type { JsonObject } from '../base/json.ts';
import { RIGHTS, type Right } from '../base/rights.ts';
import { ServiceThread } from '../base/threads.ts';

/** Largest body for the main thread: 3 ms for the worst text (random characters of rare scripts) on a busy core. */
export const SYNC_BYTES_MAX = 10 * 1024;
/** Largest moderate body: 20 ms at worst. */
const MODERATE_BYTES_MAX = 64 * 1024;
/** Bodies that wait for a worker, in bytes; beyond it requests are refused with `overloaded`. */
const WAITING_BYTES_MAX = 64 * 1024 * 1024;
/** Precedes the body in the digest of a request with erase=true. */
const ERASE = Buffer.from('erase ');
const DIGEST_BYTES = 16;
const NO_TEXT = new Uint8Array();
export const WAITING_BYTES_PER_CLIENT_MAX = 32 * 1024 * 1024;

interface IngestOptions {
  /** Counts tokens for requests without a model. */
  readonly defaultModel: string;
  readonly limits: IngestLimits;
  /** Workers also outline large bodies, which scans them again. */
  readonly isAudited?: boolean;
}

export interface CommandRequest {
  readonly kind: 'append' | 'rewind' | 'edit' | 'compact';
  readonly context: string;
  /** Model whose tokenizer counts; '' for the server's default. */
  readonly model: string;
  /** Appends only. */
  readonly idempotencyKey: string | null;
  /** Appends only: see the command. */
  readonly firstSentAt?: number | undefined;
  /** Appends only: the caller's rights. Absent: all. */
  readonly rights?: readonly Right[];
  /** Appends only: completes `create`. */
  readonly appDefaults?: AppDefaults | undefined;
  /** See the command. */
  readonly renewal?: Put | undefined;
  /** Edits only: the message to replace. */
  readonly message?: MessageName;
  /** Rewinds only: erase what is taken back. */
  readonly erase?: boolean;
  /** Appends only: the draft that the messages finish. */
  readonly draft?: string | undefined;
  /** Attachments that the body links to. */
  readonly linked?: LinkedAttachments;
  /** Its person becomes the author of the messages that name none. Without it they get none. */
  readonly origin?: Origin | undefined;
  /** The credential is that person's own, so no message may name another author. */
  readonly isPerson?: boolean | undefined;
  /** Command format of the cluster. */
  readonly format: number;
  /** The command becomes part of a larger one, so it is not packed. */
  readonly isPart?: boolean;
}

/** A message by its seq or, if that is 0, by the client's id. */
export interface MessageName {
  readonly seq: number;
  readonly id: string;
}

/** JSON literal of an id as messages store it. */
export function idTextOf({ id }: MessageName): Uint8Array {
  return id === '' ? new Uint8Array(0) : Buffer.from(JSON.stringify(id));
}

export interface MadeCommand<Form = Uint8Array> {
  readonly command: Form;
  /** Roles of the messages. */
  readonly roles: readonly string[];
  /** The body has a list of messages, so the answer is a list too. */
  readonly many: boolean;
  /** The body has `imported`. */
  readonly isImport?: true;
  /** The body's `window`, not validated. */
  readonly window?: unknown;
  /** Files and large texts of the messages, to be stored before the command is proposed. */
  readonly attachments: readonly Attachment[];
}

/** A request whose body is a value. */
export interface ValueRequest extends Omit<CommandRequest, 'linked'> {
  /** Looks up the attachments that the body links to. */
  readonly findLinked: (shas: readonly string[]) => Promise<LinkedAttachments>;
}

/** Request to worker.ts. */
export interface ThreadRequest {
  readonly encoding: EncodingName;
  /** null: the main thread has no table yet, and the worker builds it. */
  readonly table: SharedTable | null;
  readonly body: Uint8Array;
  readonly request: CommandRequest;
  readonly limits: IngestLimits;
  readonly isOutlined: boolean;
}

export interface ThreadAnswer {
  /** null: the main thread has the table. */
  readonly table: SharedTable | null;
  readonly made: MadeCommand;
  /** Of a body that is too large to outline on the main thread. */
  readonly outline?: JsonObject | undefined;
}

export class Ingest {
  private readonly limits: IngestLimits;
  private readonly isAudited: boolean;
  private readonly defaultEncoding: EncodingName;
  private readonly encodings = new Encodings();
  private readonly outlines = new WeakMap<Buffer, JsonObject>();
  /** Takes two bodies, so that it is not idle while the main thread handles an answer. */
  private readonly moderate = startWorker('moderate', 2 * MODERATE_BYTES_MAX);
  /** Takes one body at a time. */
  private readonly large = startWorker('large', 1);

  constructor({ defaultModel, limits, isAudited = false }: IngestOptions) {
    this.isAudited = isAudited;
    this.limits = limits;
    this.defaultEncoding = encodingOf(defaultModel);
  }

  /** Builds the default tokenizer, so that the first append waits neither for it nor for a worker. Blocks the thread. */
  async warmUp(): Promise<void> {
    (await this.encodings.load(this.defaultEncoding)).count('Compiles the pattern.');
  }

  /** The default tokenizer, for another thread. Needs `warmUp`. */
  get defaultTable(): SharedTable {
    const table = this.encodings.table(this.defaultEncoding);
    if (table === null) throw new Error('the default tokenizer is not built yet');
    return table;
  }

  /** Throws or rejects with the ApiErrors of makeCommand, and overloaded. */
  command(body: Buffer, request: CommandRequest, client: ClientName): MadeCommand | Promise<MadeCommand> {
    const count = this.counterHere(body, request);
    return count === null ? this.askWorker(body, request, client) : makeCommand(body, request, this.limits, count);
  }

  /** As `command`, for a part of a larger command. Messages are stored as JSON, so the value is written once. */
  async unencoded(value: JsonObject, { findLinked, ...fields }: ValueRequest, client: ClientName): Promise<MadeCommand<Command>> {
    const body = Buffer.from(JSON.stringify(value));
    const links = linksIn(body);
    const request = links.length === 0 ? fields : { ...fields, linked: await findLinked(links) };
    const count = this.counterHere(body, request);
    if (count !== null) return buildCommand(body, request, this.limits, count);
    const made = await this.askWorker(body, { ...request, isPart: true }, client);
    return { ...made, command: decoded(decodeCommand(made.command), 'a command of a worker') };
  }

  /** Null if a worker must count the tokens of this body. */
  private counterHere(body: Buffer, { model }: CommandRequest): ((text: string) => number) | null {
    const encoding = this.encodings.get(this.encodingName(model));
    return body.length <= SYNC_BYTES_MAX && encoding !== undefined ? (text) => encoding.count(text) : null;
  }

  private encodingName(model: string): EncodingName {
    return model === '' ? this.defaultEncoding : encodingOf(model);
  }

  private askWorker(body: Buffer, request: CommandRequest, client: ClientName): Promise<MadeCommand> {
    const name = this.encodingName(request.model);
    const { queue, thread } = body.length <= MODERATE_BYTES_MAX ? this.moderate : this.large;
    return queue.run(client, async () => {
      // Copied and transferred: structured clone would copy the whole buffer that the body is a view of.
      const copy = new Uint8Array(body);
      const isOutlined = this.isAudited && body.length > OUTLINE_SYNC_BYTES_MAX;
      const { made, table, outline } = await thread.ask({ encoding: name, table: this.encodings.table(name), body: copy, request, limits: this.limits, isOutlined }, [copy.buffer]);
      if (table !== null) this.encodings.add(table);
      if (outline !== undefined) this.outlines.set(body, outline);
      return made;
    }, body.length);
  }

  /** The parameters in a body. Empty for a large one that `command` has not accepted. */
  outline(body: Buffer): JsonObject {
    return body.length <= OUTLINE_SYNC_BYTES_MAX ? outlineOf(body) : (this.outlines.get(body) ?? {});
  }

  /** Stops the workers and refuses their requests. */
  async close(): Promise<void> {
    const reason = stopping({ outcome: 'not_applied' });
    await Promise.all([this.moderate.thread.close(reason), this.large.thread.close(reason)]);
  }
}

function startWorker(name: string, bytesAtOnce: number) {
  return {
    queue: new FairQueue({
      what: 'appends',
      running: bytesAtOnce,
      runningPerClient: bytesAtOnce,
      waiting: WAITING_BYTES_MAX,
      waitingPerClient: WAITING_BYTES_PER_CLIENT_MAX,
      fields: { outcome: 'not_applied' },
    }),
    thread: new ServiceThread<ThreadRequest, ThreadAnswer>(new URL('./worker.ts', import.meta.url), `fastpaca-ingest-${name}`),
  };
}

/** As buildCommand, and encoded. */
export function makeCommand(sent: Buffer, request: CommandRequest, limits: IngestLimits, count: (text: string) => number): MadeCommand {
  const made = buildCommand(sent, request, limits, count);
  const encoded = encodeCommand(made.command, request.format);
  return { ...made, command: request.isPart === true ? encoded : packCommand(encoded) };
}

/** `count` returns the tokens of a text. Throws ApiError: invalid_json, invalid_request (with `path`), payload_too_large. */
function buildCommand(sent: Buffer, request: CommandRequest, limits: IngestLimits, count: (text: string) => number): MadeCommand<Command> {
  assertNarrow(sent, BODY_VALUES_MAX);
  const { linked = NO_ATTACHMENTS } = request;
  const body = escapeReferences(sent);
  if (body.length < ATTACHMENT_CHARS_MIN && linked.size === 0) return commandOf({ body, sent, files: [] }, request, limits, count);
  // The first pass takes out all base64. Text for the model, ids and settings must keep theirs: if they have some, a second pass
  // leaves it in place.
  const kept = new Set<string>();
  const keep = (text: string): void => referencesInText(text).forEach((sha) => kept.add(sha));
  const keepPlain = (text: Uint8Array): void => keep(Buffer.from(text).toString('latin1'));
  const countText = (text: string): number => {
    keep(text);
    return count(text);
  };
  const first = detach(body, linked, kept);
  const made = commandOf({ body: first.body, sent, files: first.attachments, keepPlain }, request, limits, countText);
  if (kept.size === 0) return made;
  const second = detach(body, linked, kept);
  return commandOf({ body: second.body, sent, files: second.attachments }, request, limits, count);
}

interface RequestBody {
  readonly body: Buffer;
  /** As the client sent it. */
  readonly sent: Buffer;
  /** Files that were taken out of it. */
  readonly files: readonly Attachment[];
  /** Called with each text that must keep its base64. */
  readonly keepPlain?: (text: Uint8Array) => void;
}

function commandOf({ body, sent, files, keepPlain }: RequestBody, request: CommandRequest, limits: IngestLimits, count: (text: string) => number): MadeCommand<Command> {
  const { kind, context, model, idempotencyKey, draft, message: name = { seq: 0, id: '' }, erase, rights = RIGHTS, origin } = request;
  const attachments = [...files];
  const from = origin && { origin };
  const renewal = request.renewal && { renewal: request.renewal };
  const complete = (drafts: readonly MessageDraft[], isImport = false): NewMessage[] => {
    const sender = origin && { person: origin.person, isPerson: request.isPerson === true, isImport };
    const authors = drafts.map((draft) => sender && authorOf(draft, sender));
    return counted(drafts).map((message, i) => (authors[i] ? { ...message, author: authors[i] } : message));
  };
  const counted = (drafts: readonly MessageDraft[]): NewMessage[] => {
    if (body.length <= limits.messageBytesMax) return estimate(drafts, count, model);
    // Before the count, which takes seconds for a text that is refused.
    const moved = drafts.map((each) => moveTexts(each, limits.messageBytesMax));
    for (const texts of moved) if (texts !== null) attachments.push(...texts.attachments);
    return estimate(drafts, count, model).map((message, i) => withStandIns(message, moved[i] ?? null));
  };
  if (kind === 'edit') {
    const { message, ifVersion } = parseEdit(body, limits);
    const [edited = null] = complete([message]);
    const command: Command = { type: 'edit', context, ...from, seq: name.seq, idText: idTextOf(name), message: edited, ifVersion, model, erase: false, ...renewal };
    return { command, roles: [roleOf(message)], many: false, attachments };
  }
  if (kind === 'append' || kind === 'rewind') {
    const { messages, ifVersion, many, upsert, create, imported, rewindTo, window } = kind === 'append' ? parseAppend(body, limits, request) : parseRewind(body, limits);
    if (upsert && !rights.includes('write')) throw new ApiError('forbidden', 'upsert replaces messages, which needs the right "write".');
    if (imported !== undefined && !rights.includes('write')) throw new ApiError('forbidden', 'imported changes the times of the context, which needs the right "write".');
    if (keepPlain !== undefined) for (const text of [create?.metadataText ?? NO_TEXT, ...messages.map(({ idText }) => idText)]) keepPlain(text);
    // The digest tells whether a repeated key comes with the same request.
    const digested = erase === true ? Buffer.concat([ERASE, sent]) : sent;
    const idempotency = idempotencyKey === null ? null : { key: idempotencyKey, digest: digestOf(digested) };
    const retry = request.firstSentAt !== undefined && { firstSentAt: request.firstSentAt };
    const append = { messages: complete(messages, imported !== undefined), ifVersion, idempotency, model, rewindTo, erase: erase === true, upsert, create, ...retry, ...renewal, ...(imported === undefined ? {} : { imported }) };
    const command: Command = draft === undefined ? { type: 'append', context, ...from, ...append } : { type: 'draft_finish', context, ...from, draft, append };
    return { command, roles: messages.map(roleOf), many, window, attachments, ...(imported && { isImport: true }) };
  }
  const { replacement, ifVersion, keepFromSeq, claim } = parseCompact(body, limits);
  const command: Command = { type: 'compact', context, ...from, replacement: complete(replacement), ifVersion, keepFromSeq, claim: claim === null ? null : decodeClaimToken(claim) };
  return { command, roles: replacement.map(roleOf), many: true, attachments };
}

/** The first bytes of the SHA-256. As a buffer, `hash` would allocate memory outside the heap for each. */
function digestOf(body: Buffer): Buffer {
  return Buffer.from(hash('sha256', body, 'hex').slice(0, 2 * DIGEST_BYTES), 'hex');
}

/** The bytes between the quotes. No known role has escapes. */
function roleOf({ roleText }: MessageDraft): string {
  return Buffer.from(roleText.buffer, roleText.byteOffset, roleText.byteLength).toString('latin1', 1, roleText.length - 1);
}

/**
 * A packed command, the same on every replica:
 *   bytes 0-9     format, type PACKED_COMMAND and stamp, as in any command
 *   bytes 10-13   length of the command, big-endian
 *   the rest      the command as a zstd frame
 */
const FRAME_AT = BODY_AT + 4;
/** Packing smaller commands costs more than it saves. */
const PACKED_BYTES_MIN = 8 * 1024;
/** Packing larger commands would block the thread. */
const PACKED_BYTES_MAX = 1024 * 1024;
/** Smallest saving that is worth unpacking on each replica. */
const SAVED_MIN = 0.25;
/** The fastest of the usual levels, because requests wait for it. */
const ZSTD_OPTIONS = { params: { [constants.ZSTD_c_compressionLevel]: 1 } };

/** Compresses a command if that saves enough. Every replica writes its log entry, and LevelDB rewrites it several times. */
export function packCommand(command: Uint8Array): Uint8Array {
  if (command.length < PACKED_BYTES_MIN || command.length > PACKED_BYTES_MAX) return command;
  const frame = zstdCompressSync(command, ZSTD_OPTIONS);
  if (FRAME_AT + frame.length > command.length * (1 - SAVED_MIN)) return command;
  const packed = new Uint8Array(FRAME_AT + frame.length);
  packed[0] = formatOf(command);
  packed[1] = PACKED_COMMAND;
  new DataView(packed.buffer).setUint32(BODY_AT, command.length);
  packed.set(frame, FRAME_AT);
  return packed;
}

/** Returns `data` itself if it is not packed, and null if it cannot be unpacked. */
export function unpackCommand(data: Uint8Array): Uint8Array | null {
  if (typeCodeOf(data) !== PACKED_COMMAND) return data;
  const length = commandBytes(data);
  if (length > PACKED_BYTES_MAX) return null;
  try {
    const command = zstdDecompressSync(data.subarray(FRAME_AT), { maxOutputLength: Math.max(1, length) });
    return command.length === length && typeCodeOf(command) !== PACKED_COMMAND ? command : null;
  } catch {
    return null;
  }
}

/** Length of the unpacked command. */
export function commandBytes(data: Uint8Array): number {
  if (typeCodeOf(data) !== PACKED_COMMAND || data.length < FRAME_AT) return data.length;
  return new DataView(data.buffer, data.byteOffset, data.byteLength).getUint32(BODY_AT);
}
