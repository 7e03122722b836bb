/** Rules of Amazon Bedrock's Converse. Types are those of botocore. */
import {
  addUnique,
  assertShape,
  check,
  fields,
  list,
  matching,
  nonBlank,
  refuse,
  shape,
  string,
} from './json.ts';
import type { Fields, Request } from './json.ts';

const MESSAGE = shape('role content');
// ContentBlock and ToolResultContentBlock. Message: only the user may send files.
const KINDS = {
  system: /^(text|cachePoint)$/,
  user: /^(text|image|document|video|audio|toolResult|guardContent|searchResult|cachePoint)$/,
  assistant: /^(text|toolUse|toolResult|reasoningContent|citationsContent)$/,
  result: /^(text|json|image|document|video|searchResult)$/,
};
const SHAPES: Readonly<Record<string, ReturnType<typeof shape>>> = {
  image: shape('format source'),
  document: shape('name source format? context? citations?'),
  toolUse: shape('toolUseId name input type?'),
  toolResult: shape('toolUseId content status? type?'),
  cachePoint: shape('type ttl?'),
};
const ID = /^[\w.:-]{1,64}$/;
const NAME = /^[\w-]{1,64}$/;
// DocumentBlock.name: no two spaces in a row.
const DOCUMENT_NAME = /^(?!.*\s\s)[a-zA-Z\d\s()[\]-]{1,200}$/;
// Message has the limits for one message. Reported: "more than 5 documents in a request".
const COUNTS = { image: 20, document: 5, cachePoint: 4 };
const BYTES = { image: 3_750_000, document: 4_500_000 };

interface Seen {
  readonly ids: Set<string>;
  /** Reported: "Messages can't contain duplicate document names". */
  readonly names: Set<string>;
  readonly kinds: string[];
}

export function assertBedrock({ system, messages }: Request): void {
  const seen: Seen = { ids: new Set(), names: new Set(), kinds: [] };
  if (system !== undefined) assertBlocks(list(system, 'system'), 'system', seen);
  let calls: string[] = [];
  for (const [index, message] of messages.entries()) {
    assertShape(message, MESSAGE);
    // Reported: "must start with a user message", "must alternate between user and assistant roles".
    const role = index % 2 === 0 ? 'user' : 'assistant';
    check(message['role'] === role, 'roles alternate, the user first', message);
    const blocks = list(message['content'], 'content');
    const kinds = assertBlocks(blocks, role, seen);
    check(!kinds.includes('document') || kinds.includes('text'), 'a document has a text beside it');
    // Reported by users of Claude.
    if (role === 'assistant')
      check(kinds.at(-1) !== 'reasoningContent', 'an answer does not end in reasoning');
    const idsOf = (kind: string): string[] =>
      blocks.flatMap((block) => {
        const { toolUseId, type } = fields(block[kind] ?? { type: 'server_tool_use' }, kind);
        return type === 'server_tool_use' ? [] : String(toolUseId);
      });
    if (role === 'user') {
      // Reported: "Expected toolResult blocks at messages.2.content for the following Ids".
      check(idsOf('toolResult').join() === calls.join(), 'each call has its result next', message);
      check(
        kinds
          .slice(0, calls.length)
          .every((kind) => kind === 'toolResult' || kind === 'cachePoint'),
        'results come first',
      );
    }
    calls = idsOf('toolUse');
  }
  check(calls.length === 0, 'each call has its result next', calls);
  for (const [kind, max] of Object.entries(COUNTS))
    check(seen.kinds.filter((each) => each === kind).length <= max, `at most ${max} of ${kind}`);
}

function assertBlocks(blocks: readonly Fields[], place: keyof typeof KINDS, seen: Seen): string[] {
  return blocks.map((block, index) => {
    const [kind = '', other] = Object.keys(block);
    if (other !== undefined || !KINDS[place].test(kind))
      refuse(`a block is one of ${place}`, block);
    seen.kinds.push(kind);
    // Reported: "The text field in the ContentBlock object is blank".
    if (kind === 'text') nonBlank(block[kind], 'text');
    else assertInner(kind, fields(block[kind], kind), seen);
    // Reported: "nothing available to cache", and errors behind a document.
    const before = blocks[index - 1];
    if (kind === 'cachePoint')
      check(before !== undefined && !('document' in before), 'a cache point follows content');
    return kind;
  });
}

function assertInner(kind: string, inner: Fields, seen: Seen): void {
  const known = SHAPES[kind];
  if (known !== undefined) assertShape(inner, known);
  if (kind === 'toolUse') {
    addUnique(seen.ids, matching(inner['toolUseId'], ID, 'toolUseId'));
    matching(inner['name'], NAME, 'the name of a tool');
    fields(inner['input'], 'input');
  }
  if (kind === 'toolResult') assertBlocks(list(inner['content'], 'a result'), 'result', seen);
  if (kind === 'document')
    addUnique(seen.names, matching(inner['name'], DOCUMENT_NAME, 'the name of a document'));
  if (kind === 'image') matching(inner['format'], /^(png|jpeg|gif|webp)$/, 'format');
  if (kind === 'image' || kind === 'document') {
    const base64 = string(fields(inner['source'], 'source')['bytes'] ?? '', 'bytes');
    check((base64.length / 4) * 3 <= BYTES[kind], 'a file is within its size', base64.length);
  }
}
