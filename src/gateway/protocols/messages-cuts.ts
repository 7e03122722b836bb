/** Keeps a request of the Messages API valid when it has only a part of its conversation. */
import { elementTexts, isObject, type JsonObject } from '../../base/json.ts';
import { hasValue } from '../../base/parts/chat-messages.ts';
import { RECALLED_OPENING } from '../../base/parts/quoted-text.ts';
import { isReasoning } from '../../contexts/index.ts';
import { OPENING, turnEndMarks } from '../../providers/index.ts';
import type { WindowParts } from '../../service/index.ts';
import { MARK, markHolders, parseMessage, withValidMarks } from './cache-marks.ts';
import type { Choice } from './protocol.ts';

const STAND_IN = JSON.stringify({ role: 'user', content: OPENING });
/** Blocks that a citation counts or refers to. */
const CITABLE = /"type":\s*"(?:document|search_result|web_search_result)"/;

/** A string stands for one text block. */
export function blocksOf(content: unknown): unknown[] {
  return typeof content === 'string' ? [{ type: 'text', text: content }] : [content ?? []].flat();
}

export function validCut({ kept, dropped }: Choice, request: JsonObject): string[] {
  // Citations count the sources of the whole request.
  const hasLostSource = dropped.some((message) => CITABLE.test(message));
  const cited = hasLostSource ? kept.map(withoutCitations) : kept;
  const messages = withPassagesMarked(withNotesPlaced(withKnownCallers(cited)), request);
  const first: JsonObject = JSON.parse(messages[0] ?? '{}');
  if (first['role'] !== 'assistant' || blocksOf(first['content']).some(isCompaction))
    return messages;
  return [STAND_IN, ...messages];
}

/** A call may name the code that has made it only if the request has that. */
function withKnownCallers(texts: readonly string[]): string[] {
  const all = texts.filter((text) => text.includes('"server_tool_use"')).map(parseMessage);
  const ids = new Set(
    all
      .flatMap(({ content }) => blocksOf(content))
      .filter(isObject)
      .map(({ id }) => id),
  );
  return texts.map((text) => {
    if (!text.includes('"tool_id"')) return text;
    return withBlocks(text, (block) => {
      const id = isObject(block['caller']) ? block['caller']['tool_id'] : undefined;
      return id === undefined || ids.has(id) ? block : { ...block, caller: undefined };
    });
  });
}

function withPassagesMarked(texts: string[], { messages: sent, ...others }: JsonObject): string[] {
  if (!texts.some((text) => text.includes(`"${RECALLED_OPENING}`))) return texts;
  const marked = withTurnEnds(texts, newestMark(sent) ?? others[MARK]);
  return withValidMarks(marked, { others, isPrompt: () => false });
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

export function withFreshThinking(texts: readonly string[], count: number): string[] {
  const answers = texts.flatMap((text, i) => (JSON.parse(text).role === 'assistant' ? i : []));
  const stale = new Set(answers.slice(0, Math.max(0, answers.length - count)));
  return texts.flatMap((text, i) => {
    if (!stale.has(i) || !text.includes('thinking"')) return text;
    const message = parseMessage(text);
    const content = blocksOf(message['content']).filter(
      (block) => !isObject(block) || !isReasoning(String(block['type'])),
    );
    return content.length === 0 ? [] : JSON.stringify({ ...message, content });
  });
}

function withoutCitations(text: string): string {
  if (!text.includes('"cited_text"')) return text;
  return withBlocks(text, (block) =>
    block['type'] === 'text' ? { ...block, citations: undefined } : block,
  );
}

function withBlocks(text: string, change: (block: JsonObject) => JsonObject): string {
  const message = parseMessage(text);
  const content = blocksOf(message['content']).map((block) =>
    isObject(block) ? change(block) : block,
  );
  return JSON.stringify({ ...message, content });
}

function isCompaction(block: unknown): block is JsonObject {
  return isObject(block) && block['type'] === 'compaction';
}

export function validWindow(given: WindowParts, request: JsonObject): WindowParts {
  const mark = newestMark(request['messages']);
  const window = withLastMark(given, mark);
  if (!window.fields.recalled?.text) return fromCompaction(window);
  const texts = withTurnEnds(elementTexts(String(window.messages)), mark ?? request[MARK]);
  return fromCompaction({ ...window, messages: Buffer.from(`[${texts.join(',')}]`) });
}

/** `sent`: the request's list of messages, if it still has one. */
function newestMark(sent: unknown): unknown {
  const newest: unknown = Array.isArray(sent) ? sent.at(-1) : null;
  return isObject(newest) ? markHolders(newest).at(-1)?.[MARK] : undefined;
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
function withTurnEnds(texts: string[], mark: unknown): string[] {
  if (!isObject(mark)) return texts;
  const marked = turnEndMarks(texts, JSON.stringify(mark));
  return texts.map((text, i) => marked.get(i) ?? text);
}
