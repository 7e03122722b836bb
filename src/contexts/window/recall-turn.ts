/**
 * Finds the turn for which a window recalls passages from earlier messages. All inputs of the
 * recall are taken as of the turn's question, so that every step of the turn gets the same
 * passages.
 */
import { minus, rangesOf, type SeqRanges } from '../../base/seq-ranges.ts';
import { CALIBRATION_ONE, countedBudget, recallTokens, type Cost } from '../records/budget.ts';
import type { MessageRow } from '../records/message.ts';
import { messageAt, Removals } from '../records/past-messages.ts';
import { Cuts, isEdit, revisionAt, windowAt, type WindowView } from '../records/window-history.ts';
import { logRanges } from '../records/window-state.ts';
import { isWholeWindow, projectView, type WindowRead } from './fit-window.ts';
import { isQuestion } from '../records/turns/message-kinds.ts';

export interface Question {
  readonly seq: number;
  readonly row: MessageRow;
}

export interface RecallTurn extends Question {
  /** The messages that the model had when it was asked. */
  readonly shown: SeqRanges;
  /** Counted tokens for the passages. */
  readonly tokens: number;
}

/** Null if the read recalls nothing: it has no budget for passages, or its window lacks nothing. */
export function recallTurnOf(read: WindowRead): RecallTurn | null {
  const { rows, context, view, query } = read;
  const budget = query.budgetTokens ?? view.settings.tokenBudget;
  const room = query.full ? 0 : recallTokens(view.settings.policy, budget);
  const question = room === 0 ? null : newestQuestion(read);
  if (question === null) return null;
  const asked = viewWhenAsked(read, question);
  const shown = shownIn({ ...read, view: asked });
  const earlier = new Removals(rows, context).current(1, question.seq, view.version);
  if (minus(earlier, shown).length === 0) return null;
  const tokens = passageTokens(read, question);
  return tokens > 0 ? { ...question, shown, tokens } : null;
}

/** Counted tokens for the passages: `recall_tokens`, or less if the window leaves less budget. */
export function passageTokens(read: WindowRead, question: Question): number {
  const { rows, context, view, query } = read;
  const budget = query.budgetTokens ?? view.settings.tokenBudget;
  const taken = isWholeWindow(view, query)
    ? view.window.tokens
    : projectView(rows, context, view, query).countedTokens;
  const { calibration } = costWhenAsked(read, question);
  const room = (recallTokens(view.settings.policy, budget) * CALIBRATION_ONE) / calibration;
  return Math.max(0, Math.floor(Math.min(room, countedBudget(budget, view.settings) - taken)));
}

function costWhenAsked({ rows, context, view }: WindowRead, { row }: Question): Cost {
  const { calibration, fixedTokens } = revisionAt(rows, context, row.version - 1) ?? view.settings;
  return { calibration, fixedTokens };
}

/** False only if the read shows every current message whole. It reads no message. */
export function mayLackMessages(read: WindowRead): boolean {
  return !showsAllWhole(read) || droppedUpTo(read) !== null;
}

/**
 * The seq of the newest current message that has left the stored window. 0 if only steps or results
 * of its messages have left, and null if nothing has.
 */
export function droppedUpTo({ rows, context, view }: WindowRead): number | null {
  const { window, lastSeq, version } = view;
  const current = new Removals(rows, context).current(1, lastSeq + 1, version);
  const droppedEnd = minus(current, logRanges(window, lastSeq)).at(-1);
  if (droppedEnd !== undefined) return droppedEnd - 1;
  return window.reduced === undefined ? null : 0;
}

export function newestQuestion(read: WindowRead): Question | null {
  return newestMessages(read).find(({ row }) => isQuestion(row)) ?? null;
}

/** The log's messages in the stored window, the newest first. */
export function* newestMessages({ rows, context, view }: WindowRead) {
  const ranges = logRanges(view.window, view.lastSeq);
  for (let i = ranges.length - 2; i >= 0; i -= 2) {
    for (let seq = (ranges[i + 1] ?? 0) - 1; seq >= (ranges[i] ?? 0); seq--) {
      const row = messageAt(rows, context, seq, view.version);
      if (row !== null) yield { seq, row };
    }
  }
}

/** The window after the append that stored the question, under the present budget and policy. */
function viewWhenAsked(read: WindowRead, question: Question): WindowView {
  const { rows, context, view } = read;
  const { row } = question;
  const cuts = new Cuts(rows, context);
  const cut = cuts.at(cuts.first(({ version }) => version >= row.version));
  // An append of several messages cuts only after the last one, so the model saw the window of the
  // cut's version. The cut is of the same append if it has the question's timestamp.
  const isOfAppend = cut?.stampMs === row.writtenMs && !isEdit(cut.kind);
  const version = isOfAppend ? Math.min(cut.version, view.version) : row.version;
  const then = version === view.version ? view : windowAt(rows, context, version);
  const settings = { ...view.settings, ...costWhenAsked(read, question) };
  return { ...(then === null || 'code' in then ? view : then), settings };
}

/** The seqs that the read shows. A message with under half of its tokens shown counts as absent. */
function shownIn(read: WindowRead): SeqRanges {
  const { rows, context, view, query } = read;
  if (showsAllWhole(read)) return logRanges(view.window, view.lastSeq);
  const { elements } = projectView(rows, context, view, query);
  return rangesOf(
    elements.flatMap(({ seq, row, tokens }) => (seq > 0 && 2 * tokens >= row.tokens ? seq : [])),
  );
}

/**
 * Whether the read shows every message of the stored window, with nothing stripped or shortened.
 */
function showsAllWhole({ view, query }: WindowRead): boolean {
  const { stripped, shrink, reduced } = view.window;
  return stripped.length === 0 && (shrink ?? reduced) === undefined && isWholeWindow(view, query);
}
