/**
 * Validates the body of an append, a rewind, an edit or a compact. One scan finds the byte spans to store, JSON.parse gives the values to
 * check, and the stored text is what the client sent. Replicas can apply everything that passes.
 */
import { CALLS_MAX, exceeds, ID_BYTES_MAX, isMessageId, MESSAGES_MAX, PART_TYPE_BYTES_MAX, PARTS_MAX, ROLE_BYTES_MAX, TOKEN_COUNT_MAX } from '../messages/message-limits.ts';
import { unknownMember } from '../messages/native-parts.ts';
import { STORED_ROLES } from '../messages/roles.ts';
import { partType } from '../messages/part-types.ts';
import { classifyPart } from '../messages/tool-parts.ts';
import { PartRole, RoleKind, type OriginalTimes, type PartInfo, type NewMessage } from '../contexts/index.ts';
import { ApiError } from '../base/errors.ts';
import { assertChatMessage, CHAT_MESSAGE_FIELDS, chatParts } from '../messages/chat-messages.ts';
import { inApiSpelling } from '../messages/gemini-spelling.ts';
import { givenAuthor, type GivenAuthor } from './given-author.ts';
import { givenTime, originalTimes } from './given-time.ts';
import { isObject, SIGNS, type JsonObject } from '../base/json.ts';
import { JsonScanner, parseJson } from './scanner.ts';
import { firstSettings, type Creator } from './app-defaults.ts';
import { API_FIELDS, metadataWithFields } from './api-fields.ts';
import { settingsToCreate, type NewSettings, parsePut } from './settings.ts';
import { invalid, shorten } from '../base/validation.ts';
import { isUnset, isUnsetJson, withoutUnsetFields } from './unset-fields.ts';

/** Soft limits, from configuration. */
export interface IngestLimits {
  /** FASTPACA_MAX_MESSAGE_BYTES: JSON text of one message. large-texts.ts enforces it. */
  readonly messageBytesMax: number;
  /** FASTPACA_MAX_DEPTH: nesting, including the body's own object. */
  readonly depthMax: number;
}

/** A part before its tokens are counted. `start` and `end` are relative to partsText. */
export interface PartDraft extends Omit<PartInfo, 'tokens'> {
  readonly value: JsonObject;
}

/** A valid message before its tokens are counted. The texts are views of the request body. Edits and replacements have no `givenMs`. */
export interface MessageDraft extends Omit<NewMessage, 'parts' | 'tokens' | 'tokensGiven'> {
  /** Its place in the body, and that of a part, for errors. */
  readonly path: string;
  readonly partPath: (index: number) => string;
  /** Of its JSON text. */
  readonly bytes: number;
  readonly parts: readonly PartDraft[];
  /** The client's `token_count`; -1 if absent. */
  readonly tokenCount: number;
  readonly given: GivenAuthor | undefined;
}

export interface ParsedAppend {
  readonly messages: readonly MessageDraft[];
  /** -1 if absent. */
  readonly ifVersion: number;
  /** The body has `messages`, so the answer is a list too. */
  readonly many: boolean;
  readonly upsert: boolean;
  /** Settings to create the context with, or null. */
  readonly create: NewSettings | null;
  readonly imported?: OriginalTimes;
  /** Last message to keep; -1: all. */
  readonly rewindTo: number;
  /** As sent: the service validates it. */
  readonly window: unknown;
}

interface ParsedCompact {
  readonly replacement: readonly MessageDraft[];
  /** -1 if absent. */
  readonly ifVersion: number;
  /** 0 if absent: no live message stays. */
  readonly keepFromSeq: number;
  readonly claim: string | null;
}

const BODY_FIELDS = { append: ['message', 'messages', 'if_version', 'upsert', 'create', 'imported', 'window'], rewind: ['to_seq', 'messages', 'if_version', 'window'], edit: ['message', 'if_version'], compact: ['replacement', 'if_version', 'keep_from_seq', 'claim'] } as const;
const MESSAGE_FIELDS = ['role', 'parts', 'content', 'metadata', 'id', 'token_count', 'seq', 'version', 'inserted_at', 'edited_at', 'replaced_at_version', 'branch', 'author', ...CHAT_MESSAGE_FIELDS, ...API_FIELDS] as const;
const FIRST_CHAT_FIELD = MESSAGE_FIELDS.indexOf(CHAT_MESSAGE_FIELDS[0]);
const FIRST_API_FIELD = MESSAGE_FIELDS.length - API_FIELDS.length;
const PARTS_FIELD = MESSAGE_FIELDS.indexOf('parts');
const CONTENT_FIELD = MESSAGE_FIELDS.indexOf('content');
/** Around the string of a `content`, to make one text part of it. */
const TEXT_PART = [Buffer.from('[{"type":"text","text":'), Buffer.from('}]')] as const;
const EMPTY = new Uint8Array(0);
const NO_TEXT = Buffer.alloc(0);
const NO_PARTS: readonly unknown[] = [];
const EMPTY_LIST = Uint8Array.from(Buffer.from('[]'));
const EMPTY_OBJECT = Uint8Array.from(Buffer.from('{}'));
/** Commands hold the number above it. */
const VERSION = { min: 0, max: Number.MAX_SAFE_INTEGER - 1, absent: -1 };

/** Validates the body of POST …/messages. Throws ApiError: invalid_json, invalid_request (with `path`), payload_too_large. */
export function parseAppend(body: Buffer, limits: IngestLimits, creator: Creator = {}): ParsedAppend {
  const { messages, fields, create } = parseBody(body, 'append', limits);
  const hasOne = 'message' in fields && (fields['message'] !== null || !('messages' in fields));
  const many = 'messages' in fields && !(hasOne && isUnset(fields['messages']));
  if (many === hasOne) throw invalid(many ? 'messages' : 'message', 'Send either "message" (one object) or "messages" (a list), not both.');
  const upsert = fields['upsert'] ?? false;
  if (typeof upsert !== 'boolean') throw invalid('upsert', 'upsert must be true or false.');
  const list = many ? drafts(body, messages, fields['messages'], { name: 'messages', min: 1 }, limits) : withinBounds([draft(body, messages[0], fields['message'], 'message', limits)], 'message');
  return {
    messages: list,
    ifVersion: integer(fields['if_version'], 'if_version', VERSION),
    many,
    upsert,
    create: createSettings(fields['create'], create, limits, creator),
    rewindTo: -1,
    window: fields['window'],
    ...(fields['imported'] === undefined ? {} : { imported: originalTimes(fields['imported']) }),
  };
}

/** Validates the body of POST …/rewind, whose `messages` may be absent. Throws as parseAppend does. */
export function parseRewind(body: Buffer, limits: IngestLimits): ParsedAppend {
  const { messages, fields } = parseBody(body, 'rewind', limits);
  const rewindTo = integer(fields['to_seq'], 'to_seq', VERSION);
  if (rewindTo === -1) throw invalid('to_seq', 'to_seq is missing: the seq of the last message to keep, or 0 to take back all.');
  return {
    messages: drafts(body, messages, fields['messages'] ?? [], { name: 'messages', min: 0 }, limits),
    ifVersion: integer(fields['if_version'], 'if_version', VERSION),
    many: true,
    upsert: false,
    create: null,
    rewindTo,
    window: fields['window'],
  };
}

/** Validates the body of PUT …/messages/:seq. Throws as parseAppend does. */
export function parseEdit(body: Buffer, limits: IngestLimits): { readonly message: MessageDraft; readonly ifVersion: number } {
  const { messages, fields } = parseBody(body, 'edit', limits);
  const [message] = withinBounds([draft(body, messages[0], fields['message'], 'message', limits)], 'message');
  if (message === undefined) throw new Error('a message without a draft');
  return { message: { ...withoutTime(message), given: undefined }, ifVersion: integer(fields['if_version'], 'if_version', VERSION) };
}

/** The field `create` of a write, and its text. Null: it creates nothing. Throws ApiError forbidden too. */
export function createSettings(value: unknown, text: Buffer, limits: Pick<IngestLimits, 'depthMax'>, creator: Creator): NewSettings | null {
  if (value === undefined || value === false) return null;
  if (value === true) return settingsToCreate(firstSettings({}, creator));
  if (!isObject(value)) throw invalid('create', 'create must be true or an object with settings as in PUT /v1/contexts/:id.');
  try {
    return settingsToCreate(firstSettings(parsePut(text, limits), creator));
  } catch (error) {
    const path = error instanceof ApiError ? error.fields['path'] : undefined;
    throw error instanceof ApiError && error.code !== 'forbidden' ? new ApiError(error.code, error.message, { path: path === undefined ? 'create' : `create.${String(path)}` }) : error;
  }
}

/** Validates the body of POST …/compact, whose `replacement` may be empty. Throws as parseAppend does. */
export function parseCompact(body: Buffer, limits: IngestLimits): ParsedCompact {
  const { messages, fields } = parseBody(body, 'compact', limits);
  const { replacement, claim } = fields;
  if (claim !== undefined && typeof claim !== 'string') throw invalid('claim', 'claim must be the string that …/compact/claim returned.');
  return {
    replacement: drafts(body, messages, replacement, { name: 'replacement', min: 0 }, limits).map(withoutTime),
    ifVersion: integer(fields['if_version'], 'if_version', VERSION),
    keepFromSeq: integer(fields['keep_from_seq'], 'keep_from_seq', { min: 1, max: Number.MAX_SAFE_INTEGER, absent: 0 }),
    claim: claim ?? null,
  };
}

function parseBody(body: Buffer, kind: keyof typeof BODY_FIELDS, limits: IngestLimits): { messages: readonly MessageSpans[]; fields: JsonObject; create: Buffer } {
  const scan = new BodyScan(new JsonScanner(body, limits.depthMax));
  const fields = parseJson(body, () => scan.run(BODY_FIELDS[kind]));
  if (!isObject(fields)) throw invalid('', 'The body must be a JSON object.');
  if (scan.problem !== null) throw scan.problem;
  return { messages: scan.messages, fields, create: scan.create };
}

/** Byte spans of a message in the body. */
class MessageSpans {
  start = 0;
  end = 0;
  /** Start and end of each field, in the order of MESSAGE_FIELDS; both 0 if it is absent. Only fields of the providers' APIs make it grow. */
  readonly fields: number[] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
  /** Start and end of each part. */
  readonly parts: number[] = [];

  text(body: Buffer, field: (typeof MESSAGE_FIELDS)[number]): Buffer {
    const at = 2 * MESSAGE_FIELDS.indexOf(field);
    return body.subarray(this.fields[at] ?? 0, this.fields[at + 1] ?? 0);
  }
}

/** Finds the messages of a body, and the first unknown or repeated field. */
class BodyScan {
  /** At most one more than allowed, so that a hostile list costs little. */
  readonly messages: MessageSpans[] = [];
  /** Thrown only once the body is known to be JSON. */
  problem: ApiError | null = null;
  /** Text of `create`. */
  create: Buffer = NO_TEXT;
  private readonly scanner: JsonScanner;

  constructor(scanner: JsonScanner) {
    this.scanner = scanner;
  }

  run(fields: readonly string[]): void {
    const { scanner } = this;
    if (scanner.peekIsObject()) this.members(fields, '', (field) => void this.bodyField(fields[field]));
    else scanner.skipValue();
    scanner.end();
  }

  private bodyField(name: string | undefined): void {
    const { scanner, messages } = this;
    if (name === 'message' && scanner.peekIsObject()) return this.message('message');
    if (name === 'create') {
      this.create = scanner.readValue();
      return;
    }
    if ((name !== 'messages' && name !== 'replacement') || !scanner.peekIsArray()) return scanner.skipValue();
    scanner.open();
    for (let i = 0; scanner.nextElement(); i++) {
      if (i <= MESSAGES_MAX && scanner.peekIsObject()) {
        this.message(`${name}[${i}]`);
        continue;
      }
      // Keeps spans and parsed values at the same index.
      if (i <= MESSAGES_MAX) messages.push(new MessageSpans());
      scanner.skipValue();
    }
  }

  private message(path: string): void {
    const { scanner } = this;
    const spans = new MessageSpans();
    spans.start = scanner.position;
    this.members(MESSAGE_FIELDS, path, (field) => {
      const start = scanner.position;
      if ((field === PARTS_FIELD || field === CONTENT_FIELD) && scanner.peekIsArray()) this.parts(spans.parts);
      else if (field < 0) return isUnsetJson(scanner.readValue());
      else scanner.skipValue();
      spans.fields[2 * field] = start;
      spans.fields[2 * field + 1] = scanner.position;
      return false;
    });
    spans.end = scanner.position;
    this.messages.push(spans);
  }

  private parts(bounds: number[]): void {
    const { scanner } = this;
    scanner.open();
    while (scanner.nextElement()) {
      const start = scanner.position;
      scanner.skipValue();
      if (bounds.length <= 2 * PARTS_MAX) bounds.push(start, scanner.position);
    }
  }

  /** Calls `value` at the value of each member, with the index of its key in `fields` or -1. It must consume the value, and returns true to forgive an unknown key. */
  private members(fields: readonly string[], path: string, value: (field: number) => boolean | undefined): void {
    const { scanner } = this;
    const seen: number[] = [];
    scanner.open();
    while (scanner.nextMember()) {
      const field = scanner.keyIn(fields);
      const name = this.problem === null && (field < 0 || seen.includes(field)) ? scanner.key() : null;
      if (field >= 0 && !seen.includes(field)) seen.push(field);
      const isForgiven = value(field) === true;
      if (name === null || isForgiven) continue;
      const message = field < 0 ? `Unknown field "${name}". Allowed here: ${fields.join(', ')}.` : `Field "${name}" is given twice. Send it once.`;
      this.problem = invalid(path === '' ? name : `${path}.${name}`, message);
    }
  }
}

function drafts(body: Buffer, spans: readonly MessageSpans[], values: unknown, field: { name: string; min: number }, limits: IngestLimits): MessageDraft[] {
  if (!Array.isArray(values) || values.length < field.min || values.length > MESSAGES_MAX) {
    throw invalid(field.name, `${field.name} must be a list of ${field.min} to ${MESSAGES_MAX} messages.`);
  }
  const list = values.map((value, i) => draft(body, spans[i], value, `${field.name}[${i}]`, limits));
  const ids = new Set<string>();
  for (const [i, { idText }] of list.entries()) {
    // A replacement is found by its version, not by ids.
    const id = idText.length === 0 || field.name === 'replacement' ? '' : Buffer.from(idText.buffer, idText.byteOffset, idText.length).toString();
    if (ids.has(id)) throw invalid(`${field.name}[${i}].id`, `Two messages of this request have the id ${shorten(id)}.`);
    if (id !== '') ids.add(id);
  }
  return withinBounds(list, field.name);
}

function withinBounds(list: MessageDraft[], path: string): MessageDraft[] {
  let parts = 0;
  let calls = 0;
  for (const message of list) {
    parts += message.parts.length;
    for (const { role } of message.parts) if (role !== PartRole.none) calls++;
  }
  if (parts <= PARTS_MAX && calls <= CALLS_MAX) return list;
  const found = parts > PARTS_MAX ? `${parts} parts; the limit is ${PARTS_MAX}` : `${calls} tool calls and results; the limit is ${CALLS_MAX}`;
  throw new ApiError('payload_too_large', `The body has ${found}. Send the messages in several calls.`, { path });
}

function draft(body: Buffer, spans: MessageSpans | undefined, given: unknown, path: string, limits: IngestLimits): MessageDraft {
  if (!isObject(given)) throw invalid(path, `${path} must be an object with "role" and "parts".`);
  const value = withoutUnsetFields(given);
  if (spans === undefined) throw new Error(`no span for ${path}`);
  const respelled = inApiSpelling(value, () => body.toString('utf8', spans.start, spans.end));
  if (respelled !== null) {
    const text = Buffer.from(`{"message":${respelled}}`);
    const { messages, fields } = parseBody(text, 'edit', limits);
    return draft(text, messages[0], fields['message'], path, limits);
  }
  const { role, id, metadata, content } = value;
  // Anthropic's change of the effort needs no content.
  const { parts = content === undefined && value['output_config'] != null ? NO_PARTS : undefined } = value;
  if (typeof role !== 'string' || role === '' || exceeds(role, ROLE_BYTES_MAX)) throw invalid(`${path}.role`, `role must be a non-empty string of at most ${ROLE_BYTES_MAX} bytes.`);
  if (id !== undefined && !isMessageId(id)) throw invalid(`${path}.id`, `id must be a string of at most ${ID_BYTES_MAX} bytes in valid Unicode, and not "." or "..".`);
  if (metadata !== undefined && !isObject(metadata)) throw invalid(`${path}.metadata`, 'metadata must be a JSON object.');
  if (parts !== undefined && content !== undefined) throw invalid(`${path}.content`, 'Send either parts or content, not both.');
  const chat = content === null || (spans.fields.length > 2 * FIRST_CHAT_FIELD && CHAT_MESSAGE_FIELDS.some((name) => name in value)) ? chatDraft(body, spans, value, path) : null;
  // The count of a large text that was read from here may be higher.
  const countMax = value['inserted_at'] === undefined ? TOKEN_COUNT_MAX : Number.MAX_SAFE_INTEGER;
  const tokenCount = integer(value['token_count'], `${path}.token_count`, { min: 0, max: countMax, absent: -1 });
  const drafted = chat?.parts ?? (typeof content === 'string' ? [textDraft(content, spans.text(body, 'content').length)] : partDrafts(spans, content === undefined ? 'parts' : 'content', content ?? parts, path));
  const withFields = spans.fields.length > 2 * FIRST_API_FIELD ? metadataWithFields(value, { path, partCount: drafted.length, textOf: (name) => spans.text(body, name).toString() }) : null;
  const whole = role === 'tool' ? { role, parts: drafted.map((part) => part.value) } : null;
  return {
    path,
    partPath: (index) => chat?.paths[index] ?? (typeof content === 'string' ? `${path}.content` : `${path}.${content === undefined ? 'parts' : 'content'}[${index}]`),
    bytes: spans.end - spans.start,
    roleText: spans.text(body, 'role'),
    roleKind: RoleKind[STORED_ROLES.get(role) ?? 'other'],
    idText: id === undefined || id === '' ? EMPTY : idLiteral(id, spans.text(body, 'id')),
    partsText: parts === NO_PARTS ? EMPTY_LIST : chat?.text ?? (typeof content === 'string' ? Buffer.concat([TEXT_PART[0], spans.text(body, 'content'), TEXT_PART[1]]) : spans.text(body, content === undefined ? 'parts' : 'content')),
    metadataText: withFields !== null ? Buffer.from(withFields) : metadata === undefined ? EMPTY_OBJECT : spans.text(body, 'metadata'),
    parts: whole === null ? drafted : drafted.map((part) => ({ ...part, ...classifyPart(part.value, whole) })),
    // A message that was read from here has the count of the text that it had then.
    tokenCount: value['inserted_at'] === undefined ? tokenCount : -1,
    givenMs: givenTime(value),
    given: givenAuthor(value),
  };
}

function withoutTime(message: MessageDraft): MessageDraft {
  return { ...message, givenMs: undefined };
}

/** One spelling of each id, so that the same id is found again. */
function idLiteral(id: string, text: Buffer): Uint8Array {
  return text.includes(SIGNS.BACKSLASH) ? Buffer.from(JSON.stringify(id)) : text;
}

/** The part that a string in `content` becomes; `length`: bytes of its literal. */
function textDraft(text: string, length: number): PartDraft {
  const end = TEXT_PART[0].length + length + 1;
  return { start: 1, end, kind: 'text', role: PartRole.none, callId: '', value: { type: 'text', text } };
}

function partDrafts({ parts: bounds, fields }: MessageSpans, name: 'parts' | 'content', values: unknown, path: string): PartDraft[] {
  if (!Array.isArray(values)) throw invalid(`${path}.${name}`, name === 'parts' ? 'parts must be a list of objects, each with a string "type"; it may be empty.' : 'content must be a string or a list of parts.');
  if (values.length > PARTS_MAX) throw invalid(`${path}.${name}`, `${name} may have at most ${PARTS_MAX} elements.`);
  const base = fields[2 * (name === 'parts' ? PARTS_FIELD : CONTENT_FIELD)] ?? 0;
  return values.map((value: unknown, i) => {
    const start = bounds[2 * i];
    const end = bounds[2 * i + 1];
    if (start === undefined || end === undefined) throw new Error(`no span for ${path}.${name}[${i}]`);
    return partDraft(value, start - base, end - base, () => `${path}.${name}[${i}]`);
  });
}

function partDraft(value: unknown, start: number, end: number, path: () => string): PartDraft {
  if (!isObject(value)) throw invalid(path(), 'A part must be an object with a string "type".');
  const kind = partType(value);
  if (typeof kind !== 'string' || exceeds(kind, PART_TYPE_BYTES_MAX)) throw invalid(`${path()}.type`, typeProblem(value));
  const { role, callId } = classifyPart(value);
  return { start, end, kind, role, callId, value };
}

/** The parts of a message of Chat Completions. */
function chatDraft(body: Buffer, spans: MessageSpans, message: JsonObject, path: string): { text: Buffer; parts: PartDraft[]; paths: string[] } {
  const field = CHAT_MESSAGE_FIELDS.find((name) => name in message);
  if (message['parts'] !== undefined) throw invalid(`${path}.${field}`, `${field} belongs to a message of Chat Completions: send content instead of parts.`);
  assertChatMessage(message, path);
  const made = chatParts(message, (name) => spans.text(body, name).toString(), path);
  if (made.length > PARTS_MAX) throw invalid(path, `${path} may have at most ${PARTS_MAX} parts and calls.`);
  let end = 0;
  const parts = made.map(({ json, path: from }) => partDraft(JSON.parse(json), end + 1, (end += 1 + Buffer.byteLength(json)), () => from));
  return { text: Buffer.from(`[${made.map(({ json }) => json).join(',')}]`), parts, paths: made.map((part) => part.path) };
}

function typeProblem(part: JsonObject): string {
  const rule = `A part's type must be a string of at most ${PART_TYPE_BYTES_MAX} bytes.`;
  if ('type' in part || 'part_kind' in part) return rule;
  const name = unknownMember(part);
  return `${rule} Parts of Gemini and Bedrock need none, but ${name === undefined ? 'this is no complete one' : `they have no field ${shorten(JSON.stringify(name))}`}.`;
}

function integer(value: unknown, path: string, { min, max, absent }: { min: number; max: number; absent: number }): number {
  if (value === undefined) return absent;
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value;
  throw invalid(path, `${path} must be an integer from ${min} to ${max}.`);
}
