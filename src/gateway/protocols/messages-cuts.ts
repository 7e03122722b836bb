/** Keeps a request of the Messages API valid when it has only a part of its conversation. */
import { isDirectiveKind } from '../../messages/directives.ts';
import { asObject, isObject, stringFrom, type JsonObject } from '../../base/json.ts';
import { hasValue } from '../../messages/chat-messages.ts';
import { RECALLED_OPENING } from '../../messages/quoted-text.ts';
import { WireMessage, type MessageList, type RequestParts } from '../../ingest/index.ts';
import { isReasoning } from '../../contexts/index.ts';
import { endBreakpoint, OPENING, turnEndBreakpoints } from '../../providers/index.ts';
import { CACHE_CONTROL, breakpointHolders, withValidBreakpoints } from './cache-breakpoints.ts';
import type { Choice, Window } from './protocol.ts';

const STAND_IN = WireMessage.of({ role: 'user', content: OPENING });
/** Blocks that a citation counts or refers to. */
const CITABLE = /"type":\s*"(?:document|search_result|web_search_result)"/;

/** Returns `content` as a list of blocks. A string is shorthand for one text block. */
export function blocksOf(content: unknown): unknown[] {
  return typeof content === 'string' ? [{ type: 'text', text: content }] : [content ?? []].flat();
}

export function validCut({ kept, dropped }: Choice, request: RequestParts): MessageList {
  // A citation refers to its source by its index in the whole request. Dropping a source shifts
  // those indexes, so all citations are then removed.
  const hasLostSource = dropped.some(({ json }) => CITABLE.test(json.toString('latin1')));
  const cited = hasLostSource ? withBlocks(kept, withoutCitations) : kept;
  const messages = withPassageBreakpoints(withNotesPlaced(withKnownCalls(cited)), request);
  const first = messages.find(({ value }) => value['role'] !== 'system')?.value ?? {};
  if (first['role'] !== 'assistant' || blocksOf(first['content']).some(isCompaction))
    return messages;
  return [STAND_IN, ...messages];
}

/**
 * Removes references to calls that a cut has dropped, which the API would reject: a tool result
 * without its call, and the `caller` of a call that was made by a dropped code execution.
 */
export function withKnownCalls(list: MessageList): MessageList {
  const blocks = list.flatMap(({ value }) => blocksOf(value['content'])).filter(isObject);
  const ids = new Set(blocks.map(({ id }) => id)).add(undefined);
  return withBlocks(list, (block) => {
    if (block['type'] === 'tool_result' && !ids.has(block['tool_use_id'])) return null;
    return ids.has(asObject(block['caller'])['tool_id']) ? block : { ...block, caller: undefined };
  });
}

function withPassageBreakpoints(list: MessageList, request: RequestParts): MessageList {
  if (!list.some((message) => message.json.includes(`"${RECALLED_OPENING}`))) return list;
  const updated = withTurnEnds(list, newestBreakpoint(request) ?? request.fields[CACHE_CONTROL]);
  return withValidBreakpoints(updated, { others: request.fields, isPrompt: () => false });
}

/**
 * Moves system messages to where the API accepts them. A system message with content must follow a
 * user message or a server tool's result, and no user message may follow it. If no such place
 * exists, a stand-in user message is inserted before it.
 */
export function withNotesPlaced(list: MessageList): MessageList {
  if (!list.some(({ json }) => json.includes('"system"'))) return list;
  const placed: WireMessage[] = [];
  const notes: WireMessage[] = [];
  let mayFollow = false;
  const placeNotes = (): void => {
    if (notes.length > 0 && !mayFollow) placed.push(STAND_IN);
    for (const note of notes.splice(0)) placed.push(note);
  };
  for (const message of list) {
    const { role, content } = message.value;
    // A system message without content may stay where it is, unless it would overtake a deferred
    // message that sets the effort. Changes of the effort must keep their order.
    if (role === 'system' && (hasValue(content) || notes.some(setsEffort))) {
      notes.push(message);
      continue;
    }
    if (role === 'assistant') placeNotes();
    placed.push(message);
    const last = blocksOf(content).at(-1);
    if (role !== 'system')
      mayFollow =
        role === 'user' || (isObject(last) && stringFrom(last['type']).endsWith('_result'));
  }
  placeNotes();
  return placed;
}

function setsEffort({ value }: WireMessage): boolean {
  return hasValue(value['output_config']);
}

export function withFreshThinking(list: MessageList, count: number): MessageList {
  const answers = list.flatMap(({ value }, i) => (value['role'] === 'assistant' ? i : []));
  const freshStart = answers[Math.max(0, answers.length - count)] ?? list.length;
  const withoutThinking = (block: JsonObject) =>
    isReasoning(stringFrom(block['type'])) ? null : block;
  return [...withBlocks(list.slice(0, freshStart), withoutThinking), ...list.slice(freshStart)];
}

function withoutCitations(block: JsonObject): JsonObject {
  return block['type'] === 'text' && block['citations']
    ? { ...block, citations: undefined }
    : block;
}

/**
 * Maps every block through `change`. Null removes the block, and a message without blocks is
 * removed too. Unchanged messages keep their original bytes.
 */
function withBlocks(list: MessageList, change: (block: JsonObject) => JsonObject | null) {
  const changed = (block: unknown) => (isObject(block) ? change(block) : block);
  return list.flatMap((message) => {
    if (blocksOf(message.value['content']).every((each) => changed(each) === each)) return message;
    const copy = message.copy();
    const content = blocksOf(copy['content']).flatMap((block) => changed(block) ?? []);
    return content.length === 0 ? [] : WireMessage.of({ ...copy, content });
  });
}

export function isCompaction(block: unknown): block is JsonObject {
  return isObject(block) && block['type'] === 'compaction';
}

export function validWindow(given: Window, request: RequestParts): Window {
  const breakpoint = newestBreakpoint(request);
  const window = withLastBreakpoint(given, breakpoint);
  if (!window.fields.recalled?.text) return fromCompaction(window);
  const messages = withTurnEnds(window.messages, breakpoint ?? request.fields[CACHE_CONTROL]);
  return fromCompaction({ ...window, messages });
}

/** Adds a cache breakpoint at the end of `list`, unless it or the request has one anywhere. */
export function withEndBreakpoint(list: MessageList, request: RequestParts): MessageList {
  const hasOwn = (message: WireMessage) =>
    message.json.includes(`${CACHE_CONTROL}"`) && breakpointHolders(message.value).length > 0;
  if (breakpointHolders(request.fields).length > 0) return list;
  if (request.messages.some(hasOwn) || list.some(hasOwn)) return list;
  const [end] = endBreakpoint({ count: list.length, message: (i) => String(list[i]?.json) });
  return end === undefined ? list : list.with(end[0], new WireMessage(Buffer.from(end[1])));
}

function newestBreakpoint({ messages }: RequestParts): unknown {
  return breakpointHolders(messages.at(-1)?.value ?? {}).at(-1)?.[CACHE_CONTROL];
}

/**
 * Starts the window at its newest signed compaction block. That block is the provider's summary of
 * all earlier messages, and the API requires it to come first.
 */
function fromCompaction(window: Window): Window {
  const isSigned = (block: unknown) => isCompaction(block) && block['signature'] != null;
  const start = window.messages.findLastIndex(
    (message) =>
      message.json.includes('"compaction"') && blocksOf(message.value['content']).some(isSigned),
  );
  if (start <= 0) return window;
  const carried = directivesBefore(window.messages, start);
  const messages = window.messages.slice(start).toSpliced(1, 0, ...carried);
  const others = window.fields.changed?.map((i) => window.messages[i]) ?? [];
  const differing = new Set([...others, ...carried]);
  const changed = messages.flatMap((message, i) => (differing.has(message) ? i : []));
  return { fields: { ...window.fields, changed }, messages };
}

/**
 * The directives (changes of tools or effort) before `start` that the compaction block there does
 * not record. They must be sent again, but without the texts of their messages.
 */
function directivesBefore(list: MessageList, start: number): MessageList {
  const summary = blocksOf(list[start]?.value['content']).find(isCompaction);
  const isUnrecorded = (block: unknown) =>
    !hasValue(summary?.['tool_changes']) && isDirectiveKind(asObject(block)['type']);
  return list.slice(0, start).flatMap((message) => {
    const { role, output_config } = message.value;
    const content = blocksOf(message.value['content']).filter(isUnrecorded);
    if (role !== 'system' || (content.length === 0 && !setsEffort(message))) return [];
    return WireMessage.of({ role, content, output_config });
  });
}

/**
 * Copies the request's newest cache breakpoint to the window's last message. A message that the
 * window renders from its parts has lost its breakpoints, and without one on the last message no
 * request would write to the prompt cache.
 */
function withLastBreakpoint(window: Window, breakpoint: unknown): Window {
  if (breakpoint === undefined || window.fields.changed?.length === 0) return window;
  const last = window.messages.at(-1)?.copy() ?? {};
  const blocks = blocksOf(last['content']);
  const at = blocks.findLastIndex((each) => asObject(each)['text'] !== '');
  const block = blocks[at];
  if (last['role'] !== 'user' || !isObject(block) || breakpointHolders(last).length > 0)
    return window;
  const updated = WireMessage.of({
    ...last,
    content: blocks.with(at, { ...block, [CACHE_CONTROL]: breakpoint }),
  });
  return { ...window, messages: window.messages.with(-1, updated) };
}

/**
 * Adds cache breakpoints at the ends of the turns before the recalled passages. The program's own
 * breakpoint comes after those passages. The next turn lacks them, so it could not reuse the prefix
 * cached there.
 */
function withTurnEnds(list: MessageList, breakpoint: unknown): MessageList {
  if (!isObject(breakpoint)) return list;
  const texts = list.map(({ json }) => String(json));
  const updated = turnEndBreakpoints(texts, JSON.stringify(breakpoint));
  return texts.map((text, i) => new WireMessage(Buffer.from(updated.get(i) ?? text)));
}
