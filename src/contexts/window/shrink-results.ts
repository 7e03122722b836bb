/**
 * Decides which tool results a window replaces by a short note (`mask`) or shortens to their head
 * and tail (`max_result_tokens`, the budget), and how many tokens they then count.
 * src/providers/result-notes.ts writes the texts.
 */
import { firstWhere } from '../../base/binary-search.ts';
import { membersOf, nameIn, type Span } from '../../base/json.ts';
import { NAME_FIELDS, NESTING } from '../../messages/tool-parts.ts';
import { wholeBytes } from '../records/large-texts.ts';
import {
  messageOf,
  PartRole,
  TOKENS_MAX,
  type NewMessage,
  type PartInfo,
  type Place,
} from '../records/message.ts';
import { untagged } from '../records/part-tags.ts';
import type { ShrunkResult, WindowItem } from './window-items.ts';
import type { Shrink } from '../records/window-state.ts';
import { callPartOf } from '../records/tool-calls.ts';

/** Counted tokens of the note that replaces a masked result. */
export const NOTE_TOKENS = 16;
/**
 * For estimating a part's tokens outside its output. Low, because ids and JSON tokenize densely.
 */
const BYTES_PER_TOKEN = 3;

/**
 * Kinds of tool results whose output may be replaced by text, in addition to `tool-…`. Providers
 * require other results to keep their own structure.
 */
const TEXT_RESULTS: ReadonlySet<string> = new Set([
  'tool_result',
  'function_call_output',
  'function_call_result',
  'custom_tool_call_output',
  'functionResponse',
  'toolResult',
  'dynamic-tool',
  'tool',
  'text',
]);
/**
 * Fields that may hold a result's output. Apply depends on this list, so a change needs a new
 * command format. That is why it is separate from OUTPUT_FIELDS (src/messages/tool-parts.ts).
 */
const SHRINKING_FIELDS = [
  'output',
  'errorText',
  'result',
  'content',
  'response',
  'value',
  'error',
  'text',
];
const UI_PREFIX = 'tool-';

/** The tool results of a message that are shown shorter. With `tokensMax` 0, only masked ones. */
export function shrunkResults(
  { parts, partsText }: NewMessage,
  tokensMax: number,
  isMasked: (index: number) => boolean = () => false,
): readonly ShrunkResult[] {
  const shrunk: ShrunkResult[] = [];
  for (const [index, part] of parts.entries()) {
    if (part.tokens <= NOTE_TOKENS || !hasTextResult(part)) continue;
    const rule = isMasked(index) ? 'mask' : 'max_result_tokens';
    const tokensShown = Math.max(NOTE_TOKENS, rule === 'mask' ? 0 : tokensMax || Infinity);
    if (part.tokens <= tokensShown) continue;
    const fields = fieldsOf(partsText, part);
    // A result with `tool_kind` stays whole: Pydantic AI validates the results of such typed tools,
    // and reads its own state from them.
    const toolKind = fields.get('tool_kind');
    if (toolKind !== undefined && nameIn(partsText, toolKind)) continue;
    const field = SHRINKING_FIELDS.find((name) => fields.has(name)) ?? '';
    const output = fields.get(field);
    if (field === '' || output === undefined) continue;
    const otherBytes =
      wholeBytes(partsText, { start: part.start, end: output.start }) +
      wholeBytes(partsText, { start: output.end, end: part.end });
    const tokens = part.tokens - Math.ceil(otherBytes / BYTES_PER_TOKEN);
    if (tokens > tokensShown) shrunk.push({ index, rule, field, output, tokens, tokensShown });
  }
  return shrunk;
}

/**
 * Counted tokens of the `kept` parts (null: all) after shrinking. If the client gave the message's
 * token count, that count is scaled down in proportion.
 */
export function tokensShownOf(
  { parts, tokens, tokensGiven }: Pick<NewMessage, 'parts' | 'tokens' | 'tokensGiven'>,
  shrunk: readonly ShrunkResult[],
  kept: readonly number[] | null = null,
): number {
  if (shrunk.length === 0 && kept === null) return tokens;
  const all = parts.reduce((sum, part) => sum + part.tokens, 0);
  const whole = kept?.reduce((sum, index) => sum + (parts[index]?.tokens ?? 0), 0) ?? all;
  const shown = shrunk.reduce((sum, result) => sum - result.tokens + result.tokensShown, whole);
  return tokensGiven ? Math.min(tokens, Math.ceil((tokens * shown) / Math.max(1, all))) : shown;
}

/** Sets the shrunk results and the tokens of log messages, after skip_parts. Needs their texts. */
export function shrinkItems(
  items: readonly WindowItem[],
  { resultTokensMax, maskedBefore, keepTools }: Shrink,
  callerAt: (place: Place) => NewMessage | undefined,
): void {
  for (const item of items) {
    if (item.place < 0 || item.hidden) continue;
    const message = messageOf(item.row);
    const links = new Map(item.links.map((link) => [link.part, link]));
    const isKept = (index: number): boolean => {
      const result = message.parts[index];
      const link = links.get(index);
      const caller = link && callerAt(link.target);
      const call = caller?.parts[callPartOf(caller.parts, link?.targetPart ?? 0, result?.callId)];
      return keepTools.includes(toolName(caller, call) || toolName(message, result));
    };
    const isMasked = (index: number): boolean =>
      item.place < maskedBefore && (keepTools.length === 0 || !isKept(index));
    const shown = item.kept === null ? null : new Set(item.kept);
    const shrunk = shrunkResults(message, resultTokensMax, isMasked);
    item.shrunk = shrunk.filter(({ index }) => shown?.has(index) !== false);
    if (item.shrunk.length > 0) item.tokens = tokensShownOf(message, item.shrunk, item.kept);
  }
}

/**
 * The items with their results shortened so that they count at most `tokensMax` together, or as
 * little as they can. All results get the same limit, the highest that fits. Needs their texts.
 */
export function shortenedTo(items: readonly WindowItem[], tokensMax: number): WindowItem[] {
  const limiters = items.map((item) => limiterOf(item));
  const at = (limit: number): WindowItem[] => limiters.map((limited) => limited(limit));
  const isOver = (limit: number): boolean => tokensOf(at(limit)) > tokensMax;
  return at(firstWhere(NOTE_TOKENS + 1, TOKENS_MAX, isOver) - 1);
}

/**
 * Returns a function that limits each tool result of the item to `limit` tokens. The function
 * returns a copy, or the item itself if nothing changes.
 */
export function limiterOf(
  item: WindowItem,
  isLimited: (part: number) => boolean = () => true,
): (limit: number) => WindowItem {
  const message = messageOf(item.row);
  const shown = item.kept === null ? null : new Set(item.kept);
  const results = item.place < 0 ? [] : shrunkResults(message, NOTE_TOKENS);
  const before = new Map(item.shrunk.map((result) => [result.index, result]));
  return (limit) => {
    const shrunk = results.flatMap((result): ShrunkResult[] => {
      const present = before.get(result.index);
      if (!isLimited(result.index)) return present === undefined ? [] : [present];
      if (present !== undefined && present.tokensShown <= limit) return [present];
      if (result.tokens <= limit || shown?.has(result.index) === false) return [];
      return [{ ...result, rule: 'budget', tokensShown: limit }];
    });
    if (shrunk.every((result) => result === before.get(result.index))) return item;
    const tokens = tokensShownOf(message, shrunk, item.kept);
    return Object.assign(item.copy(), { shrunk, tokens });
  };
}

export function tokensOf(items: readonly { readonly tokens: number }[]): number {
  return items.reduce((sum, { tokens }) => sum + tokens, 0);
}

/** Whether a `skip_kinds` prefix names tool calls or results, which `mask` keeps in the window. */
export function namesTools(prefix: string): boolean {
  return /tool|function|custom/.test(prefix);
}

export function hasTextResult({ kind, role }: PartInfo): boolean {
  if (role !== PartRole.result && role !== PartRole.both) return false;
  return kind.startsWith(UI_PREFIX) || TEXT_RESULTS.has(untagged(kind));
}

function fieldsOf(partsText: Uint8Array, part: PartInfo): Map<string, Span> {
  const fields = membersOf(partsText, part);
  const kind = untagged(part.kind);
  const nested = NESTING.has(kind) ? fields.get(kind) : undefined;
  return nested === undefined ? fields : membersOf(partsText, nested);
}

/** '' if the part names no tool. */
function toolName(message?: NewMessage, part?: PartInfo): string {
  if (message === undefined || part === undefined) return '';
  const fields = fieldsOf(message.partsText, part);
  const span = NAME_FIELDS.map((name) => fields.get(name)).find((one) => one !== undefined);
  if (span !== undefined) return nameIn(message.partsText, span) ?? '';
  return part.kind.startsWith(UI_PREFIX) ? untagged(part.kind).slice(UI_PREFIX.length) : '';
}
