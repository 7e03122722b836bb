/**
 * A program's marks for Claude's prompt cache, which also reach it through OpenRouter or LiteLLM.
 * The log keeps those of all earlier requests, and the API takes only some of them together.
 */
import { cloneExact } from '../../base/exact-json.ts';
import { isObject, type JsonObject } from '../../base/json.ts';
import { WireMessage, type MessageList } from '../../ingest/index.ts';

export const MARK = 'cache_control';
const MARKS_MAX = 4;

type Holder = Record<string, unknown>;

interface Request {
  /** The request's members other than the messages. */
  readonly others: JsonObject;
  readonly isPrompt: (message: JsonObject) => boolean;
}

/** The oldest marks go, and the system prompt's last. */
export function withValidMarks(list: MessageList, { others, isPrompt }: Request): MessageList {
  const marks = list.flatMap((written, index) => {
    if (!written.json.includes(`${MARK}"`)) return [];
    const message = written.copy();
    return markHolders(message).map((holder) => ({ holder, message, index }));
  });
  const fixed = markHolders(others);
  // A mark for an hour must not follow one for five minutes. The request's own mark is its last.
  const followsShort = fixed.some((holder) => holder !== others && !isLong(holder));
  const lastLong = isLong(others)
    ? marks.length
    : marks.findLastIndex(({ holder }) => isLong(holder));
  const ordered = marks.filter(({ holder }, i) =>
    followsShort ? !isLong(holder) : isLong(holder) || i > lastLong,
  );
  const excess = Math.max(0, fixed.length + ordered.length - MARKS_MAX);
  const byWorth = ordered.toSorted((a, b) => +isPrompt(a.message) - +isPrompt(b.message));
  const kept = new Set(byWorth.slice(excess));
  const result = [...list];
  const dropped = marks.filter((mark) => !kept.has(mark));
  for (const { holder } of dropped) delete holder[MARK];
  for (const [index, [mark]] of Map.groupBy(dropped, (each) => each.index))
    result[index] = WireMessage.of(mark?.message ?? {});
  return result;
}

/** The objects with a mark, in their order: a message and its parts, or a request and its tools. */
export function markHolders(object: JsonObject): Holder[] {
  const elements = Object.values(object).filter(Array.isArray).flat().filter(isObject);
  return [...elements.flatMap(withInner), object].filter((holder) => isObject(holder[MARK]));
}

export function withoutMarks(block: JsonObject): JsonObject {
  if (withInner(block).every((each) => !(MARK in each))) return block;
  const copy = cloneExact(block);
  for (const each of withInner(copy)) delete each[MARK];
  return copy;
}

/** A block behind those within it, as in a tool's result or the source of a document. */
function withInner(block: Holder): Holder[] {
  const inner = [block['content'], block['source']].flat().filter(isObject);
  return [...inner.flatMap(withInner), block];
}

function isLong({ [MARK]: mark }: JsonObject): boolean {
  return isObject(mark) && mark['ttl'] === '1h';
}
