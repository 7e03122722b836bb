/**
 * Keeps the breakpoints for Claude's prompt cache (`cache_control`) valid. They also occur in
 * OpenAI's APIs, through OpenRouter or LiteLLM. The log keeps the breakpoints of all earlier
 * requests, but the API limits their number and order, so a window may have to lose some.
 */
import { cloneExact } from '../../base/exact-json.ts';
import { isObject, type JsonObject } from '../../base/json.ts';
import { WireMessage, type MessageList } from '../../ingest/index.ts';

export const CACHE_CONTROL = 'cache_control';
const BREAKPOINTS_MAX = 4;

type Holder = Record<string, unknown>;

interface Request {
  /** The request's members other than the messages. */
  readonly others: JsonObject;
  readonly isPrompt: (message: JsonObject) => boolean;
}

/**
 * Removes breakpoints until the API accepts the rest. If there are too many, the oldest are removed
 * first, but those of the system prompt only after all others.
 */
export function withValidBreakpoints(
  list: MessageList,
  { others, isPrompt }: Request,
): MessageList {
  const breakpoints = list.flatMap((written, index) => {
    if (!written.json.includes(`${CACHE_CONTROL}"`)) return [];
    const message = written.copy();
    return breakpointHolders(message).map((holder) => ({ holder, message, index }));
  });
  const fixed = breakpointHolders(others);
  // The API rejects a breakpoint with a TTL of one hour after one with five minutes. A top-level
  // `cache_control` on the request counts as the last breakpoint.
  const followsShort = fixed.some((holder) => holder !== others && !isLong(holder));
  const lastLong = isLong(others)
    ? breakpoints.length
    : breakpoints.findLastIndex(({ holder }) => isLong(holder));
  const ordered = breakpoints.filter(({ holder }, i) =>
    followsShort ? !isLong(holder) : isLong(holder) || i > lastLong,
  );
  const excess = Math.max(0, fixed.length + ordered.length - BREAKPOINTS_MAX);
  const byWorth = ordered.toSorted((a, b) => +isPrompt(a.message) - +isPrompt(b.message));
  const kept = new Set(byWorth.slice(excess));
  const result = [...list];
  const dropped = breakpoints.filter((breakpoint) => !kept.has(breakpoint));
  for (const { holder } of dropped) delete holder[CACHE_CONTROL];
  for (const [index, [breakpoint]] of Map.groupBy(dropped, (each) => each.index))
    result[index] = WireMessage.of(breakpoint?.message ?? {});
  return result;
}

/**
 * Lists the objects that have a breakpoint, in order, within a message and its blocks, or within a
 * request and its tools.
 */
export function breakpointHolders(object: JsonObject): Holder[] {
  const elements = Object.values(object).filter(Array.isArray).flat().filter(isObject);
  return [...elements.flatMap(withInner), object].filter((holder) =>
    isObject(holder[CACHE_CONTROL]),
  );
}

export function withoutBreakpoints(block: JsonObject): JsonObject {
  if (withInner(block).every((each) => !(CACHE_CONTROL in each))) return block;
  const copy = cloneExact(block);
  for (const each of withInner(copy)) delete each[CACHE_CONTROL];
  return copy;
}

/** Lists the blocks nested in `block`, as in a tool result or a document's source, then `block`. */
function withInner(block: Holder): Holder[] {
  const inner = [block['content'], block['source']].flat().filter(isObject);
  return [...inner.flatMap(withInner), block];
}

function isLong({ [CACHE_CONTROL]: breakpoint }: JsonObject): boolean {
  return isObject(breakpoint) && breakpoint['ttl'] === '1h';
}
