/** Keeps a request of the Messages API valid when it has only a part of its conversation. */
import { elementTexts, isObject, type JsonObject } from '../../../base/json.ts';
import { hasValue } from '../../../base/parts/chat-messages.ts';
import { OPENING, turnEndMarks } from '../../../providers/index.ts';
import type { WindowParts } from '../../../service/index.ts';
import { MARK, markHolders } from './cache-marks.ts';
import type { Choice } from './protocol.ts';

const STAND_IN = JSON.stringify({ role: 'user', content: OPENING });
const THINKING: readonly unknown[] = ['thinking', 'redacted_thinking'];
/** Blocks that a citation counts or refers to. */
const CITABLE = /"type":\s*"(?:document|search_result|web_search_result)"/;

/** A string stands for one text block. */
export function blocksOf(content: unknown): unknown[] {
  return typeof content === 'string' ? [{ type: 'text', text: content }] : [content ?? []].flat();
}

export function validCut({ kept, dropped }: Choice): string[] {
  // Citations count the sources of the whole request.
  const hasLostSource = dropped.some((message) => CITABLE.test(message));
  const messages = withNotesPlaced(hasLostSource ? kept.map(withoutCitations) : kept);
  const first: JsonObject = JSON.parse(messages[0] ?? '{}');
  if (first['role'] !== 'assistant' || blocksOf(first['content']).some(isCompaction))
    return messages;
  return [STAND_IN, ...messages];
}

/** A system message with content must follow the user or a server tool, and no user may follow it. */
export function withNotesPlaced(texts: readonly string[]): string[] {
  const placed: string[] = [];
  const notes: string[] = [];
  let mayFollow = false;
  const placeNotes = (): void => {
    if (notes.length > 0 && !mayFollow) placed.push(STAND_IN);
    for (const note of notes.splice(0)) placed.push(note);
  };
  for (const text of texts) {
    const { role, content }: JsonObject = JSON.parse(text);
    if (role === 'system' && hasValue(content)) {
      notes.push(text);
      continue;
    }
    if (role === 'assistant') placeNotes();
    placed.push(text);
    const last = blocksOf(content).at(-1);
    if (role !== 'system')
      mayFollow = role === 'user' || (isObject(last) && String(last['type']).endsWith('_result'));
  }
  placeNotes();
  return placed;
}

/** Null for a message that has nothing else. */
export function withoutThinking(text: string): string | null {
  const message: JsonObject = JSON.parse(text);
  const blocks = blocksOf(message['content']);
  const content = blocks.filter((block) => !isObject(block) || !THINKING.includes(block['type']));
  if (content.length === blocks.length) return text;
  return content.length === 0 ? null : JSON.stringify({ ...message, content });
}

function withoutCitations(text: string): string {
  if (!text.includes('"cited_text"')) return text;
  const message: JsonObject = JSON.parse(text);
  const content = blocksOf(message['content']).map((block) =>
    isObject(block) && block['type'] === 'text' ? { ...block, citations: undefined } : block,
  );
  return JSON.stringify({ ...message, content });
}

function isCompaction(block: unknown): block is JsonObject {
  return isObject(block) && block['type'] === 'compaction';
}

export function validWindow(window: WindowParts, request: JsonObject): WindowParts {
  const { messages: sent } = request;
  const newest: unknown = Array.isArray(sent) ? sent.at(-1) : null;
  const mark = isObject(newest) ? markHolders(newest).at(-1)?.[MARK] : undefined;
  const marked = withTurnEndMarks(withLastMark(window, mark), mark ?? request[MARK]);
  return fromCompaction(marked);
}

/** A signed summary takes the place of the messages before it, and must open the request. */
function fromCompaction(window: WindowParts): WindowParts {
  if (!window.messages.includes('"compaction"')) return window;
  const texts = elementTexts(String(window.messages));
  const isSigned = (block: unknown) => isCompaction(block) && block['signature'] != null;
  const start = texts.findLastIndex(
    (text) => text.includes('"compaction"') && blocksOf(JSON.parse(text).content).some(isSigned),
  );
  if (start <= 0) return window;
  const changed = (window.fields.changed ?? []).map((i) => i - start).filter((i) => i >= 0);
  const messages = Buffer.from(`[${texts.slice(start).join(',')}]`);
  return { fields: { ...window.fields, changed }, messages };
}

/** A translation drops cache marks. Without that of its last message, no request would fill the cache. */
function withLastMark(window: WindowParts, mark: unknown): WindowParts {
  if (mark === undefined || window.fields.changed?.length === 0) return window;
  const texts = elementTexts(String(window.messages));
  const last: JsonObject = JSON.parse(texts.pop() ?? '{}');
  const blocks = blocksOf(last['content']);
  const block = blocks.at(-1);
  if (last['role'] !== 'user' || !isObject(block) || markHolders(last).length > 0) return window;
  const marked = JSON.stringify({ ...last, content: blocks.with(-1, { ...block, [MARK]: mark }) });
  return { ...window, messages: Buffer.from(`[${[...texts, marked].join(',')}]`) };
}

/** The program's mark follows the recalled passages, which the next turn lacks. */
function withTurnEndMarks(window: WindowParts, mark: unknown): WindowParts {
  if (!isObject(mark) || !window.fields.recalled?.text) return window;
  const texts = elementTexts(String(window.messages));
  const marked = turnEndMarks(texts, JSON.stringify(mark));
  const messages = Buffer.from(`[${texts.map((text, i) => marked.get(i) ?? text).join(',')}]`);
  return { ...window, messages };
}
