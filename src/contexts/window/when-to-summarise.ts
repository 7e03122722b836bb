/** Decides when a summary is due, and for which part of the log. */
import { countOf, forEachSeq } from '../../base/seq-ranges.ts';
import { countedBudget, cutTarget, triggerTokens, usedTokens } from '../records/budget.ts';
import { Removals } from '../records/past-messages.ts';
import { isBefore, type LogPoint } from '../records/summary.ts';
import { windowNow } from '../records/window-history.ts';
import {
  logRanges,
  replacementPlaces,
  withReduced,
  type WindowState,
} from '../records/window-state.ts';
import { findFirstMessages } from './first-messages.ts';
import { fitUnits } from './fit-window.ts';
import { isQuestion } from '../records/turns/message-kinds.ts';
import {
  coveredEnd,
  leftEnd,
  shownEnd,
  summaryTokensMax,
  takesSummaries,
  type Summarised,
} from './summary-ranges.ts';
import { RowSource } from './window-items.ts';

export function isBehind(target: Summarised): boolean {
  if (!takesSummaries(target.config)) return false;
  const from = shownEnd(target);
  return isBefore(from, leftEnd(target, target.header.window, from));
}

/**
 * For a summary that is made ahead of the cut: the counted tokens of the window that it should
 * leave unsummarised. Null if no such summary is due yet. The window keeps growing until the cut,
 * so that growth is subtracted: after the cut it has about the size that `last_n` would leave.
 */
export function aheadTokens({
  config,
  header,
}: Omit<Summarised, 'rows' | 'context'>): number | null {
  if (config.policy.strategy !== 'summary' || header.summary?.next?.isReady === true) return null;
  const [trigger, { tokens: target }] = [triggerTokens(config, header), cutTarget(config, header)];
  const { tokens, summary } = header.window;
  const lead = Math.min((trigger - target) / 2, target / 4);
  // With `cache`, a cut may come at any size above the target and must leave the whole target. So
  // the summary starts earlier, and no growth is subtracted.
  if (config.policy.savings?.cache != null) {
    return tokens <= Math.min(trigger - lead, target + 3 * lead) ? null : target;
  }
  if (tokens <= trigger - lead) return null;
  const firstSummary = summary === undefined ? summaryTokensMax({ config, header }) / 2 : 0;
  return target - Math.max(0, trigger - tokens) - firstSummary;
}

/**
 * The part of the log that is due for a summary; null if there is none. It is empty if only the
 * waiting text has to enter the window. `keepRatio`: share of the budget that `manual` keeps.
 */
export function dueRange(target: Summarised, keepRatio: number): [LogPoint, LogPoint] | null {
  const { header, config } = target;
  const from = coveredEnd(target);
  const isOver =
    config.policy.strategy === 'manual' && header.window.tokens > triggerTokens(config, header);
  const kept = isOver
    ? pinnedTokens(target) + countedBudget(config.tokenBudget * keepRatio, header)
    : aheadTokens(target);
  const owed = leftEnd(target, header.window, from);
  const to = kept === null ? owed : leftEnd(target, windowWithin(target, kept, from), owed);
  const isWaiting = header.summary?.next != null && (isOver || header.summary.isBehind);
  return isBefore(from, to) || isWaiting ? [from, to] : null;
}

function pinnedTokens({ rows, context, header, config }: Summarised): number {
  const { window, leadingSeq } = header;
  const { policy, tokenBudget: budget } = config;
  const source = new RowSource(rows, context);
  const places = replacementPlaces(window);
  forEachSeq(logRanges(window, leadingSeq), (seq) => places.push(seq));
  const first = findFirstMessages(source, { ...header, policy, budget, cost: header });
  return places.reduce((sum, place) => sum + (source.message(place)?.tokens ?? 0), first.tokens);
}

/** The messages that stay if the window shrinks to `tokens`. */
function windowWithin(target: Summarised, tokens: number, from: LogPoint): WindowState {
  const { rows, context, header, config } = target;
  const view = windowNow(rows, context);
  if (view === null) return header.window;
  const budgetTokens = usedTokens(Math.max(1, Math.floor(tokens)), header);
  const query = { budgetTokens, full: false, firstBudget: config.tokenBudget, withoutRecall: true };
  const { units } = fitUnits(rows, context, view, query);
  const { turnStart } = units;
  const kept = units.items.filter((item) => item.place > 0 && units.keeps(item));
  const only = (firstSeq: number) => ({
    ...withReduced(header.window, []),
    firstSeq,
    pinned: [],
    excluded: [],
  });
  const reduced = kept.map(({ place, stepsLeft }) => ({
    seq: place,
    stepsLeft,
    resultTokensMax: 0,
  }));
  const fitted = { ...only(header.lastSeq + 1), pinned: kept.map(({ place }) => place), reduced };
  // Steps of the newest turn are summarised only after all earlier turns have been.
  if (countOf(new Removals(rows, context).current(from.seq, turnStart)) === 0) return fitted;
  const { seq } = leftEnd(target, fitted, from);
  if (seq >= turnStart) return only(turnStart);
  if (config.policy.strategy !== 'manual') return fitted;
  return only(kept.find(({ place, row }) => place >= seq && isQuestion(row))?.place ?? turnStart);
}
