/**
 * Chooses the messages of a request that stand for a window of its conversation. The window's own
 * rules decide how much stays, so the choice is as stable as the window is:
 *
 *   request   system   rules   "Q1"   "A1"   "Q2"   "A2"   "Q3"   "A3"   "Q4"
 *   window    system   rules                               "Q3"   "A3"   "Q4"
 *   choice    the system prompt, the rules, and all from the question of its one answer
 */
import type { JsonObject } from '../../base/json.ts';
import { speakerNamed } from '../../base/roles.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemsOf } from '../plan/history.ts';
import { isSystem, promptOf } from '../plan/named.ts';

interface Options {
  /** The window is of this very history, so a question that it lacks was too large for it. */
  readonly isExact: boolean;
  /** The chat template wants questions and answers in turn. */
  readonly alternates: boolean;
  /** The messages before the first answer stay up to this size, even if a smaller window has lost them. */
  readonly openingChars: number;
}

/** Indexes into `request`, ascending. */
export function chooseMessages(
  request: readonly ItemMessage[],
  window: readonly ItemMessage[],
  { isExact, alternates, openingChars }: Options,
): number[] {
  const promptEnd = promptOf(request).length;
  const answers = answerStarts(request);
  const kept = answerStarts(window).length;
  if (kept >= answers.length) return [...request.keys()];
  const newestQuestion = request.findLastIndex(isQuestion);
  // The newest step stays, unless a question follows it.
  const floorStart = Math.max(answers.at(-1) ?? 0, newestQuestion);
  const tailStart = Math.min(answers[answers.length - kept] ?? request.length, floorStart);
  const shown = new Set(itemsOf(window).map(({ key }) => key));
  const isShown = (index: number) =>
    itemsOf(request.slice(index, index + 1)).every(({ key }) => shown.has(key));
  const lastQuestion = request.findLastIndex((message, i) => i < tailStart && isQuestion(message));
  const turnStart = (answers.findLast((start) => start < lastQuestion) ?? promptEnd - 1) + 1;
  const openingEnd = answers[0] ?? 0;
  const opening = itemsOf(request.slice(promptEnd, openingEnd));
  const isOpeningSmall = opening.reduce((sum, { key }) => sum + key.length, 0) <= openingChars;
  const needsQuestion = (!isExact || alternates) && tailStart !== newestQuestion;
  const opensWindow = (i: number) =>
    i < openingEnd && (!alternates || turnStart === promptEnd) && (isOpeningSmall || isShown(i));
  // The question of the oldest answer that stays. The window may have it in other words.
  const opensTail = (i: number, message: ItemMessage) =>
    i >= turnStart &&
    i <= lastQuestion &&
    isQuestion(message) &&
    (isShown(i) || (needsQuestion && i === lastQuestion));
  const remark = request.findLastIndex((message, i) => i > newestQuestion && isRemark(message));
  const steps = new Set(
    [remark, request.findLastIndex(isCompaction)].flatMap((i) => stepAround(request, i)),
  );
  const alwaysStays = (i: number) =>
    i < promptEnd || i >= tailStart || i === newestQuestion || steps.has(i);
  // An agent describes its machine in such a message, or changes its tools.
  const setsUp = (i: number, message: ItemMessage) =>
    isSystem(message) && !alternates && (i < openingEnd || !message.parts.every(isText));
  return request.flatMap((message, i) =>
    alwaysStays(i) || setsUp(i, message) || opensWindow(i) || opensTail(i, message) ? [i] : [],
  );
}

/** The first message of each answer. Reasoning before an answer is part of it. */
function answerStarts(messages: readonly ItemMessage[]): number[] {
  const starts: number[] = [];
  let start: number | null = null;
  for (const [i, message] of messages.entries()) {
    if (speakerNamed(message.role) !== 'assistant') start = null;
    else start ??= i;
    const says =
      start !== null &&
      (itemsOf([message]).length > 0 || message.parts[0]?.['type'] === 'item_reference');
    if (says && start !== null && starts.at(-1) !== start) starts.push(start);
  }
  return starts;
}

/** The answer at or before this index, with the results of its calls. None for -1. */
function stepAround(request: readonly ItemMessage[], index: number): number[] {
  const start = request.findLastIndex((message, i) => i <= index && isAnswer(message));
  if (start === -1) return [];
  const end = request.findIndex((message, i) => i > index && !hasResults(message));
  return [...request.keys()].slice(start, end === -1 ? undefined : end);
}

export function isAnswer({ role }: ItemMessage): boolean {
  return speakerNamed(role) === 'assistant';
}

function hasResults(message: ItemMessage): boolean {
  return !isAnswer(message) && itemsOf([message]).some(({ callId }) => callId !== undefined);
}

/** Words of the user beside results, as after an interruption. */
function isRemark(message: ItemMessage): boolean {
  return hasResults(message) && itemsOf([message]).some(({ callId }) => callId === undefined);
}

/** Results may have the user's role, and stay with their calls. */
export function isQuestion(message: ItemMessage): boolean {
  return speakerNamed(message.role) === 'user' && !hasResults(message);
}

function isText({ text }: JsonObject): boolean {
  return typeof text === 'string';
}

/** The provider's own summary of the messages before it. */
export function isCompaction({ parts }: ItemMessage): boolean {
  return parts.some(({ type }) => type === 'compaction');
}
