/**
 * Messages and fields of the largest commands. Messages pass the edge with its default limits, so
 * no case can measure more than a node accepts.
 */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import {
  COMMAND_FORMAT,
  decodeCommand,
  DEFAULT_POLICY,
  type CommandOf,
  type ContextConfig,
  type NewMessage,
  type Origin,
  type Policy,
  type TurnChanges,
  type Usage,
} from '../../../src/contexts/index.ts';
import { makeCommand } from '../../../src/ingest/ingest.ts';
import {
  BODY_BYTES_DEFAULT,
  CALLS_MAX,
  ID_BYTES_MAX,
  MESSAGES_MAX,
  METADATA_BYTES_MAX,
  PARTS_MAX,
} from '../../../src/messages/message-limits.ts';
import { CONTEXT, times, type Fields, type Stage } from './stage.ts';

/** Defaults of FASTPACA_MAX_MESSAGE_BYTES, FASTPACA_MAX_DRAFT_BYTES and FASTPACA_MAX_DRAFTS. */
export const MESSAGE_BYTES = 1024 * 1024;
export const DRAFT_BYTES = 4 * 1024 * 1024;
export const OPEN_DRAFTS = 16;
/** Space for the JSON around a text. */
const FRAME_BYTES = 1024;
export const BUDGET_MAX = 1_000_000_000;
export const NO_BYTES = new Uint8Array();

export type Json = Readonly<Record<string, unknown>>;
export type Append = NonNullable<TurnChanges['append']>;

export const text = (content = 'All work and no play makes a fine conversation.'): Json => ({
  type: 'text',
  text: content,
});
export const call = (id: string): Json => ({ type: 'tool_call', toolCallId: id, toolName: 'read' });
export const result = (id: string, output = 'done'): Json => ({
  type: 'tool_result',
  toolCallId: id,
  output,
});
export const user = (...parts: Json[]): Json => ({ role: 'user', parts });
export const assistant = (...parts: Json[]): Json => ({ role: 'assistant', parts });
export const tool = (...parts: Json[]): Json => ({ role: 'tool', parts });

/** Text that is not base64, so it stays in its message. */
export function prose(bytes: number, word = 'lorem'): string {
  return ''.padEnd(bytes, `${word} ipsum dolor. `);
}

/** Message `index` of a chat in turns of four: question, call, result and answer. */
export function turnMessage(index: number, prefix = 'm', output?: string): Json {
  const callId = `${prefix}-call-${Math.floor(index / 4)}`;
  const turn = [user(text()), assistant(call(callId)), tool(result(callId, output))];
  return { id: `${prefix}${index}`, ...(turn[index % 4] ?? assistant(text())) };
}

export function shaOf(name: string): string {
  return hash('sha256', name);
}

/** `linked`: the SHA-256 of each stored file that the messages link to. */
export function described(messages: readonly Json[], linked: readonly string[] = []): NewMessage[] {
  const isImport = messages.some((message) => 'author' in message);
  const body = Buffer.from(JSON.stringify({ messages, ...(isImport && { imported: {} }) }));
  assert.ok(body.length <= BODY_BYTES_DEFAULT);
  const request = {
    kind: 'append',
    context: CONTEXT,
    model: '',
    idempotencyKey: null,
    origin: { person: '', beganAt: 0 },
    linked: new Map(linked.map((sha) => [sha, 'iVBORw0KGgoAAAAA'])),
    format: COMMAND_FORMAT,
    isPart: true,
  } as const;
  const limits = { messageBytesMax: MESSAGE_BYTES, depthMax: 64 };
  const made = makeCommand(body, request, limits, ({ length }) => Math.ceil(length / 4));
  assert.equal(made.attachments.length, 0, 'a message is too large to stay in its command');
  const command = decodeCommand(made.command);
  return command?.type === 'append' ? [...command.messages] : assert.fail();
}

export function one(message: Json): NewMessage {
  return described([message])[0] ?? assert.fail();
}

export function originOf(stage: Stage, person = ''): Origin {
  return { person, beganAt: stage.nowMs };
}

export function appendOf(messages: readonly NewMessage[], rest: Partial<Append> = {}): Append {
  const plain = { ifVersion: -1, idempotency: null, model: '', create: null };
  return { messages, ...plain, rewindTo: -1, erase: false, upsert: false, ...rest };
}

export function append(stage: Stage, messages: readonly Json[], rest: Partial<Append> = {}) {
  const fields = appendOf(messages.length === 0 ? [] : described(messages), rest);
  return { type: 'append', origin: originOf(stage), ...fields } satisfies Fields;
}

/** Appends any number of messages, `each` in one command. */
export function fill(stage: Stage, messages: readonly Json[], each = MESSAGES_MAX): void {
  for (let at = 0; at < messages.length; at += MESSAGES_MAX) {
    const some = described(messages.slice(at, at + MESSAGES_MAX));
    for (let first = 0; first < some.length; first += each) {
      const fields = appendOf(some.slice(first, first + each));
      stage.run({ type: 'append', origin: originOf(stage), ...fields });
    }
  }
}

/** Upserts any number of messages. */
export function saveAgain(stage: Stage, messages: readonly Json[]): void {
  for (let at = 0; at < messages.length; at += MESSAGES_MAX)
    stage.run(append(stage, messages.slice(at, at + MESSAGES_MAX), { upsert: true }));
}

export function put(settings: Partial<ContextConfig>) {
  return { type: 'put', settings, ifConfigRevision: -1, mustExist: false } satisfies Fields;
}

export function policyOf(change: Partial<Policy>): Policy {
  return { ...DEFAULT_POLICY, ...change };
}

export function edit(seq: number, message: NewMessage | null, erase = false) {
  const fields = { seq, idText: NO_BYTES, message, ifVersion: -1, model: '', erase };
  return { type: 'edit', ...fields } satisfies Fields;
}

export function keyOf(key: string): NonNullable<Append['idempotency']> {
  return { key, digest: new Uint8Array(16) };
}

/** The largest metadata of a context, of which every field is indexed. */
export function largestMetadata(stage: Stage, word: string): Uint8Array {
  const fields = times(stage.most(64), (i) => [`field${i}`, prose(200, word)]);
  const rest = times(stage.most(METADATA_BYTES_MAX / 3), () => 0);
  return Buffer.from(JSON.stringify({ ...Object.fromEntries(fields), user_id: word, rest }));
}

export function largestText(stage: Stage, word?: string): Json {
  return text(prose(stage.most(MESSAGE_BYTES - FRAME_BYTES), word));
}

/** The messages of one request, for each meaning of "largest". */
export const LARGEST_MESSAGES: Readonly<Record<string, (stage: Stage) => Json[]>> = {
  'most messages, with the longest ids': (stage) =>
    times(stage.most(MESSAGES_MAX), (i) => ({
      ...turnMessage(i, 'new'),
      id: `${i}`.padStart(ID_BYTES_MAX, 'id '),
    })),
  'most parts': (stage) => [assistant(...times(stage.most(PARTS_MAX), () => text()))],
  'most bytes': (stage) =>
    times(stage.most(BODY_BYTES_DEFAULT / MESSAGE_BYTES), () =>
      assistant(text(prose(MESSAGE_BYTES - FRAME_BYTES))),
    ),
  'most escaped characters': (stage) =>
    times(stage.most(BODY_BYTES_DEFAULT / MESSAGE_BYTES), () =>
      assistant(text('\n'.repeat((MESSAGE_BYTES - FRAME_BYTES) / 2))),
    ),
  'most tool calls': (stage) => toolSteps(stage, (i) => `call-${i}`),
  'most tool calls, with one id': (stage) => toolSteps(stage, () => 'same'),
};

/** One step of parallel calls in many messages, and then their results. */
function toolSteps(stage: Stage, idOf: (index: number) => string): Json[] {
  const ids = times(stage.most(CALLS_MAX / 2), idOf);
  const groups = times(Math.ceil(ids.length / 5), (i) => ids.slice(5 * i, 5 * i + 5));
  return [
    ...groups.map((group) => assistant(...group.map(call))),
    ...groups.map((group) => tool(...group.map((id) => result(id)))),
  ];
}

export function reportOf(id: string, version: number, inputTokens = 5000): Usage {
  const billing = { id, provider: 'openai', tier: '', isNewest: false, isAside: false, passes: [] };
  const details = { calibrate: true, step: 0, model: 'gpt-5', cacheWriteTokens: 0, refused: false };
  const counts = { inputTokens, outputTokens: 100, cachedTokens: 0, toolTokens: 0 };
  return { version, ...counts, details: { ...details, billing } };
}

/** `changes` null: a call aside. */
export function beginCall(stage: Stage, id: string, changes: Partial<TurnChanges> | null) {
  const { version } = stage.header;
  const unchanged = { replaces: '', idempotency: null, put: null, append: null };
  const versions = { ifVersion: version, arrivalVersion: version };
  const turn = changes && { ...versions, ...unchanged, edits: [], copies: [], ...changes };
  const draft = { ttlSeconds: 60, metadataText: Buffer.from('{}'), bytesMax: DRAFT_BYTES };
  const fields = { call: id, report: reportOf(id, version), ...draft, create: null, turn };
  return { type: 'call_begin', origin: originOf(stage), ...fields } satisfies Fields;
}

export function endCall(stage: Stage, id: string, rest: Partial<CommandOf<'call_end'>>) {
  const empty = { chunks: [], answer: null, idempotency: null, takeBack: null };
  const fields = { call: id, report: reportOf(id, stage.header.version), ...empty, ...rest };
  return { ...fields, type: 'call_end' } satisfies Fields;
}

export function openDraft(stage: Stage, draft: string, person = '') {
  const metadataText = Buffer.from(JSON.stringify({ note: prose(1000) }));
  const limits = { ttlSeconds: 86_400, bytesMax: DRAFT_BYTES, openMax: OPEN_DRAFTS };
  const origin = originOf(stage, person);
  return { type: 'draft_open', origin, draft, metadataText, ...limits } satisfies Fields;
}
