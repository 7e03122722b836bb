/**
 * The floor: the messages that every window has.
 *
 * - A step is the output of one model call, with the results of its calls. It may be stored as
 *   several messages (OpenAI's items), or as some parts of one message (the AI SDK).
 * - The floor is the system prompt, the newest question and the newest step. UnitSet enforces it.
 */
import { firstWhere } from '../../base/binary-search.ts';
import {
  PartRole,
  RoleKind,
  rowParts,
  type MessageRow,
  type PartInfo,
  type Place,
} from '../records/message.ts';
import { isReasoning, untagged } from '../records/part-tags.ts';
import { isQuestion } from '../records/turns/message-kinds.ts';
import {
  hasTextResult,
  limiterOf,
  NOTE_TOKENS,
  tokensOf,
  tokensShownOf,
} from './shrink-results.ts';
import type { WindowItem } from './window-items.ts';

/** Limit of the model's messages in one step. Messages with tool results are not counted. */
const STEP_MESSAGES_MAX = 64;
/** A large tool result is shortened to the cut's target size divided by this number. */
const LARGE_SHARE = 4;
const STEP_START = 'step-start';
/**
 * Kind of a part in which the AI SDK stores the user's words inside an answer. Such a part stays
 * even when the steps around it leave.
 */
const STEERING = 'steering-message';

export interface Floor {
  /** The newest question; 0 if there is none. */
  readonly question: Place;
  /** The newest message after the question with both tool results and user text; 0 if none. */
  readonly remark: Place;
  /** The model's messages of the newest step. */
  readonly step: readonly Place[];
  /** The step precedes the question, so it is of the previous turn, and leaves if it cannot fit. */
  readonly isStepEarlier: boolean;
}

/** Whether the model wrote the message. An unknown role counts, unless it only returns results. */
export function isOfModel({ roleKind, calls, linkCount }: MessageRow): boolean {
  if (roleKind === RoleKind.other) return calls || linkCount === 0;
  return roleKind === RoleKind.assistant;
}

/** Finds the floor among a window's shown messages. Stops iterating once the floor is complete. */
export function floorOf(newestFirst: Iterable<Pick<WindowItem, 'place' | 'row'>>): Floor {
  const floor = { question: 0, remark: 0, step: [] as Place[], isStepEarlier: false };
  const step: MessageRow[] = [];
  let isStepWhole = false;
  for (const { place, row } of newestFirst) {
    if (!isStepWhole && isOfModel(row) && joinsStep(row, step)) {
      floor.isStepEarlier = floor.question !== 0;
      floor.step.push(place);
      step.push(row);
    } else if (step.length > 0 || (floor.question !== 0 && isQuestion(row))) {
      isStepWhole = true;
    }
    if (floor.question === 0 && isQuestion(row)) floor.question = place;
    if (floor.question === 0 && row.beginsTurn) floor.remark ||= place;
    if (floor.question !== 0 && isStepWhole) break;
  }
  return floor;
}

/**
 * Whether the message directly before `step` belongs to that step. A step has up to
 * STEP_MESSAGES_MAX messages: tool calls, reasoning, and at most one plain message, such as a text
 * before the calls.
 */
function joinsStep(row: MessageRow, step: readonly MessageRow[]): boolean {
  if (step.length === 0) return true;
  if (step.length === STEP_MESSAGES_MAX || rowParts(row).some(isResult)) return false;
  return !isPlain(row) || !step.some(isPlain);
}

function isResult({ role }: PartInfo): boolean {
  return role === PartRole.result || role === PartRole.both;
}

function isPlain(row: MessageRow): boolean {
  return !row.calls && !rowParts(row).every(({ kind }) => isReasoning(kind));
}

/**
 * Indices of the parts at which the second and later steps of one message begin. Ends before a step
 * that is joined to another message, because such a step leaves only with its unit.
 */
export function stepStarts(row: MessageRow): number[] {
  const parts = isOfModel(row) ? rowParts(row) : [];
  const hasStepStarts = parts.some(({ kind }) => untagged(kind) === STEP_START);
  const last = parts.findLastIndex(
    ({ kind, role }) => role !== PartRole.none || /text|file/.test(kind),
  );
  const starts: number[] = [];
  const open = new Set<string>();
  let hasResult = false;
  for (const [index, part] of parts.slice(0, last + 1).entries()) {
    const { role, callId } = part;
    const kind = untagged(part.kind);
    const begins = hasStepStarts ? kind === STEP_START && index > 0 : hasResult && !isResult(part);
    if (begins && open.size === 0) starts.push(index);
    if (role === PartRole.call) open.add(callId);
    if (role === PartRole.result && !open.delete(callId)) break;
    hasResult = isResult(part);
  }
  return starts;
}

/**
 * For each step of the message, the tokens of its tool results that can be shortened. Works on a
 * row without its texts.
 */
export function resultsByStep({ place, row, kept, tokens }: WindowItem): number[] {
  const parts = place < 0 ? [] : rowParts(row);
  const shown = kept === null ? null : new Set(kept);
  const scale = row.tokensGiven ? row.tokens / Math.max(1, tokensOf(parts)) : 1;
  return [0, ...stepStarts(row)].map((start, step, starts) => {
    const results = parts
      .slice(start, starts[step + 1])
      .filter((part, i) => hasTextResult(part) && shown?.has(start + i) !== false);
    return Math.min(tokens, scale * tokensOf(results));
  });
}

export function largeResultLimit(target: number): number {
  return Math.max(NOTE_TOKENS, Math.floor(target / LARGE_SHARE));
}

/**
 * Shortens each tool result of the message to `limit` tokens. In a message with several steps, only
 * steps whose results exceed LARGE_SHARE × `limit` together are affected.
 */
export function limitResults(item: WindowItem, limit: number): void {
  const starts = stepStarts(item.row);
  const sums = resultsByStep(item);
  const isLarge = (part: number): boolean =>
    starts.length === 0 ||
    (sums[firstWhere(0, starts.length, (i) => (starts[i] ?? 0) > part)] ?? 0) > limit * LARGE_SHARE;
  Object.assign(item, limiterOf(item, isLarge)(limit), { resultTokensMax: limit });
}

/** Shows the message without its first `count` steps. Its last step always stays. */
export function leaveSteps(item: WindowItem, count: number, starts = stepStarts(item.row)): void {
  const start = starts[Math.min(count, starts.length) - 1];
  if (start === undefined || item.hidden) return;
  const { row } = item;
  const parts = rowParts(row);
  const stays = (index: number): boolean => index >= start || parts[index]?.kind === STEERING;
  item.stepsLeft = Math.min(count, starts.length);
  item.kept = (item.kept ?? [...parts.keys()]).filter(stays);
  item.shrunk = item.shrunk.filter(({ index }) => stays(index));
  item.hidden = item.kept.length === 0;
  item.tokens = item.hidden ? 0 : tokensShownOf({ ...row, parts }, item.shrunk, item.kept);
}

/**
 * Drops the fewest leading steps that bring the message down to `tokensMax`. If no number of steps
 * is enough, drops all but the last.
 */
export function shedSteps(item: WindowItem, tokensMax: number): void {
  const starts = stepStarts(item.row);
  const without = (count: number): WindowItem => {
    const trial = item.copy();
    leaveSteps(trial, count, starts);
    return trial;
  };
  const isEnough = (count: number): boolean => without(count).tokens <= tokensMax;
  let count = firstWhere(item.stepsLeft + 1, starts.length, isEnough);
  // If skip_parts has emptied the remaining steps, keep one more, so that the message stays shown.
  if (without(count).hidden) count--;
  if (count > item.stepsLeft) leaveSteps(item, count, starts);
}
