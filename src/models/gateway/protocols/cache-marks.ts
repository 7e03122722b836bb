/**
 * A program's marks for Claude's prompt cache, which also reach it through OpenRouter or LiteLLM.
 * The log keeps those of all earlier requests, and the API takes only some of them together.
 */
import { isObject, type JsonObject } from '../../../base/json.ts';

export const MARK = 'cache_control';
const MARKS_MAX = 4;

type Holder = Record<string, unknown>;

interface Request {
  /** Its members other than the messages. */
  readonly others: JsonObject;
  readonly isPrompt: (message: JsonObject) => boolean;
}

/** Takes and returns the JSON of messages. The oldest marks go, and the system prompt's last. */
export function withValidMarks(texts: readonly string[], { others, isPrompt }: Request): string[] {
  const marks = texts.flatMap((text, index) => {
    if (!text.includes(`"${MARK}":`)) return [];
    const message: JsonObject = JSON.parse(text);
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
  const result = [...texts];
  const dropped = marks.filter((mark) => !kept.has(mark));
  for (const { holder } of dropped) delete holder[MARK];
  for (const [index, [mark]] of Map.groupBy(dropped, (each) => each.index))
    result[index] = JSON.stringify(mark?.message);
  return result;
}

/** The objects with a mark, in their order: a message and its parts, or a request and its tools. */
export function markHolders(object: JsonObject): Holder[] {
  const elements = Object.values(object).filter(Array.isArray).flat().filter(isObject);
  const all = [...elements.flatMap((element) => [...innerBlocks(element), element]), object];
  return all.filter((holder) => isObject(holder[MARK]));
}

export function withoutMarks({ [MARK]: _, ...block }: JsonObject): JsonObject {
  if (!innerBlocks(block).some((inner) => MARK in inner)) return block;
  return { ...block, content: innerBlocks(block).map(({ [MARK]: _mark, ...inner }) => inner) };
}

/** Of a tool's result. */
function innerBlocks({ content }: JsonObject): JsonObject[] {
  return Array.isArray(content) ? content.filter(isObject) : [];
}

function isLong({ [MARK]: mark }: JsonObject): boolean {
  return isObject(mark) && mark['ttl'] === '1h';
}
