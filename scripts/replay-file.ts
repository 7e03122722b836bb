/**
 * Reader of conversation files for `npm run replay`: JSONL of {id, metadata?, messages: [{role, parts, metadata?, …}]}.
 * Texts stay the bytes of the file, so that answers can be compared byte for byte.
 */
import { readFile } from 'node:fs/promises';
import { elementsOf, forEachMember, isObject } from '../src/base/json.ts';
import { messageOf } from '../src/base/errors.ts';

const NEWLINE = 0x0a;

export interface ReplayMessage {
  readonly role: Buffer;
  readonly parts: Buffer;
  readonly metadata: Buffer;
  /** Members sent with it, in the file's own bytes. */
  readonly body: Buffer;
}

export interface Conversation {
  readonly id: string;
  /** JSON object text. */
  readonly metadata: Buffer;
  readonly messages: readonly ReplayMessage[];
}

/** Members of a message that the API takes; others in the file are left out. */
const SENT = ['role', 'parts', 'metadata', 'token_count', 'id'];

/** Reads and checks the whole file. Throws an error that names the file, and the line where one is bad. */
export async function readConversations(file: string): Promise<Conversation[]> {
  let bytes: Buffer;
  try {
    bytes = await readFile(file);
  } catch (error) {
    throw new Error(`Cannot read ${file}: ${messageOf(error)}`);
  }
  const conversations: Conversation[] = [];
  const ids = new Map<string, number>();
  for (let start = 0, line = 1; start < bytes.length; line++) {
    const newline = bytes.indexOf(NEWLINE, start);
    const end = newline === -1 ? bytes.length : newline;
    const text = bytes.subarray(start, end);
    start = end + 1;
    if (text.toString().trim() === '') continue;
    try {
      const conversation = parseLine(text, `line-${line}`);
      // A file may hold an id twice; each line is a conversation of its own all the same.
      const uses = (ids.get(conversation.id) ?? 0) + 1;
      ids.set(conversation.id, uses);
      conversations.push(uses === 1 ? conversation : { ...conversation, id: `${conversation.id}#${uses}` });
    } catch (error) {
      throw new Error(`${file}, line ${line}: ${messageOf(error)}`);
    }
  }
  if (conversations.length === 0) throw new Error(`${file} holds no conversation. Expected one JSON object a line.`);
  return conversations;
}

function parseLine(text: Buffer, fallbackId: string): Conversation {
  const value: unknown = JSON.parse(text.toString('utf8'));
  if (!isObject(value)) throw new Error('expected a JSON object');
  const id = value['id'] ?? fallbackId;
  if (typeof id !== 'string' || id === '') throw new Error('"id" must be a non-empty string');
  if (value['metadata'] !== undefined && !isObject(value['metadata'])) throw new Error('"metadata" must be an object');
  if (!Array.isArray(value['messages'])) throw new Error('"messages" must be a list');
  value['messages'].forEach((message: unknown, i) => {
    if (!isObject(message)) throw new Error(`messages[${i}] must be an object`);
    if (typeof message['role'] !== 'string') throw new Error(`messages[${i}].role must be a string`);
    if (!Array.isArray(message['parts'])) throw new Error(`messages[${i}].parts must be a list`);
  });
  const members = membersIn(text);
  return { id, metadata: members.get('metadata') ?? Buffer.from('{}'), messages: messagesIn(members).map(replayMessage) };
}

/** Members of one JSON object, each the bytes of its value. */
export type Members = ReadonlyMap<string, Buffer>;

export function membersIn(object: Buffer): Members {
  const members = new Map<string, Buffer>();
  forEachMember(object, (keyStart, keyEnd, start, end) => members.set(String(JSON.parse(object.toString('utf8', keyStart, keyEnd))), object.subarray(start, end)));
  return members;
}

export function messagesIn(members: Members): Members[] {
  const list = members.get('messages') ?? Buffer.alloc(0);
  return elementsOf(list).map(({ start, end }) => membersIn(list.subarray(start, end)));
}

function replayMessage(members: Members): ReplayMessage {
  const pieces: Buffer[] = [];
  for (const name of SENT) {
    const value = members.get(name);
    if (value !== undefined) pieces.push(Buffer.from(`${pieces.length === 0 ? '' : ','}"${name}":`), value);
  }
  const empty = Buffer.alloc(0);
  return {
    role: members.get('role') ?? empty,
    parts: members.get('parts') ?? empty,
    metadata: members.get('metadata') ?? Buffer.from('{}'),
    body: Buffer.concat([Buffer.from('{"message":{'), ...pieces, Buffer.from('}}')]),
  };
}
