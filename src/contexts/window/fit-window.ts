/**
 * The window that a model is sent: the stored window, or as much of it as fits a budget. Units are left out in the order of
 * unit-set.ts; the floor always stays, with shorter results if it must, and even over the budget. The stored window is never changed.
 */
import { countedBudget, messageRoom } from '../records/budget.ts';
import { REPLACEMENT_SPAN } from '../records/message.ts';
import type { MessageRow, Place } from '../records/message.ts';
import { findPinned, NO_FIRST_MESSAGES } from './first-messages.ts';
import { readWithin } from './partial-window.ts';
import { show } from './skip-parts.ts';
import type { Rows } from '../records/tables.ts';
import type { UnitSet } from './unit-set.ts';
import { decodeCompaction } from '../records/window-history.ts';
import type { Revision, WindowView } from '../records/window-history.ts';
import { summaryPlace, type WindowState } from '../records/window-state.ts';
import { NONE_SHRUNK, RowSource, WindowItem } from './window-items.ts';
import type { ShrunkResult } from './window-items.ts';

export interface ProjectionQuery {
  /** null: the context's token_budget. */
  readonly budgetTokens: number | null;
  /** The stored window whole, whatever it costs. */
  readonly full: boolean;
}

/** A read of a window. */
export interface WindowRead {
  readonly rows: Rows;
  readonly context: string;
  readonly view: WindowView;
  readonly query: ProjectionQuery;
}

/** One message of the answer. */
export interface ProjectionElement {
  readonly source: 'replacement' | 'message';
  /** 0 for a replacement message. */
  readonly seq: number;
  /** Position in the replacement; 0 for a log message. */
  readonly position: number;
  readonly row: MessageRow;
  /** Indices of the parts to show; null: all, verbatim. */
  readonly kept: readonly number[] | null;
  /** Tool results to show shorter. */
  readonly shrunk?: readonly ShrunkResult[];
  /** Counted tokens as shown. */
  readonly tokens: number;
  /** A replacement, or stored before FLOOR_FORMAT. Its rendering must not change: models have seen it. */
  readonly isLegacy?: boolean;
}

export interface Segment {
  readonly type: 'summary' | 'live';
  /** Log messages that it stands for (summary) or holds (live). */
  readonly fromSeq: number;
  readonly toSeq: number;
}

export interface Projection {
  readonly elements: readonly ProjectionElement[];
  /** Sum over the elements. */
  readonly countedTokens: number;
  readonly segments: readonly Segment[];
  /** Some of the stored window was left out. */
  readonly truncated: boolean;
  /** The answer would take more than ANSWER_BYTES_MAX: it is not given, `elements` is empty. */
  readonly tooLarge: boolean;
  /** Messages of the window that storage no longer has, or that were erased. If not 0, the answer is incomplete. */
  readonly missing: number;
}

/** Most bytes of message rows in one answer: more than any provider takes in one request. */
export const ANSWER_BYTES_MAX = 64 * 1024 * 1024;

export interface FittingUnits {
  readonly units: UnitSet;
  readonly source: RowSource;
  /** Provider tokens that the answer may cost. */
  readonly budget: number;
}

interface FitQuery extends ProjectionQuery {
  /** The budget of which the first messages get their share; absent: that of the query. */
  readonly firstBudget?: number;
  /** The budget is all for messages. */
  readonly withoutRecall?: boolean;
}

/** Whether a read leaves out no message of the stored window. */
export function isWholeWindow({ window, settings }: { readonly window: Pick<WindowState, 'tokens'>; readonly settings: Revision }, query: ProjectionQuery): boolean {
  return query.full || window.tokens <= messageRoom(settings.policy, query.budgetTokens ?? settings.tokenBudget, settings);
}

/** The units that fit the query's budget. */
export function fitUnits(rows: Rows, context: string, view: WindowView, query: FitQuery): FittingUnits {
  const { window, lastSeq, leadingSeq, settings } = view;
  const budget = query.budgetTokens ?? settings.tokenBudget;
  const room = query.withoutRecall === true ? countedBudget(budget, settings) : messageRoom(settings.policy, budget, settings);
  const target = query.full ? Number.POSITIVE_INFINITY : room;
  const hasFloor = view.version >= view.rulesSince;
  // Without a floor, no usage report drives the newest turn or the opening out of a budget that holds them by our own count.
  const tokensMax = hasFloor ? target : Math.max(target, budget);
  const pin = settings.policy.pin || window.tokens <= budget;
  const source = new RowSource(rows, context, { bytesMax: ANSWER_BYTES_MAX, version: view.version });
  const isOver = window.tokens > target;
  const rules = { keepsTasks: view.keepsTasks === true && isOver, hasKept: view.hasKept === true && isOver, isNarrowed: budget < settings.tokenBudget };
  const first = findPinned(source, { ...view, ...rules, policy: settings.policy, budget: query.firstBudget ?? budget, cost: settings });
  const units = readWithin({ source, window, lastSeq, leadingSeq, pin, first: hasFloor ? first : NO_FIRST_MESSAGES, hasFloor, tokensMax });
  units.dropTo({ tokens: target, count: Number.MAX_SAFE_INTEGER }, { tokens: tokensMax, count: Number.MAX_SAFE_INTEGER });
  units.fitFloor(target);
  return { units, source, budget };
}

/** The messages of `view` that fit the query's budget. */
export function projectView(rows: Rows, context: string, view: WindowView, query: ProjectionQuery): Projection {
  const { window } = view;
  const { units, source } = fitUnits(rows, context, view, query);
  const kept = source.exhausted ? [] : inShownOrder(units.items.filter((item) => units.keeps(item)), view);
  return {
    elements: kept.map((item) => elementOf(view, item)),
    countedTokens: units.tokens,
    segments: segmentsOf(rows, context, window, units),
    truncated: units.count < window.count || units.tokens < window.tokens,
    tooLarge: source.exhausted,
    missing: source.exhausted ? 0 : source.missing + units.items.filter(({ row }) => row.isErased === true).length,
  };
}

/** A summary follows the system prompt. */
function inShownOrder(items: WindowItem[], { window, leadingSeq }: WindowView): WindowItem[] {
  const at = window.summary === undefined ? -1 : items.findIndex(({ place }) => place === summaryPlace(window));
  const summary = at === -1 ? [] : items.splice(at, 1);
  items.splice(items.findLastIndex(({ place }) => place <= leadingSeq) + 1, 0, ...summary);
  return items;
}

/** The segment of the window's summary and replacement. */
export function summarySegment(rows: Rows, context: string, { summary, replacementVersion }: WindowState): Segment {
  if (summary !== undefined) return { type: 'summary', fromSeq: Math.min(1, summary.end.seq - 1), toSeq: summary.end.seq - 1 };
  const { fromSeq = 0, toSeq = 0 } = decodeCompaction(rows.get('compaction', context, replacementVersion)) ?? {};
  return { type: 'summary', fromSeq, toSeq };
}

function elementOf({ rulesSince }: WindowView, { place, row, kept, shrunk, tokens }: Pick<WindowItem, 'place' | 'row' | 'kept' | 'shrunk' | 'tokens'>): ProjectionElement {
  if (place > 0) return { source: 'message', seq: place, position: 0, row, kept, shrunk, tokens, isLegacy: row.version < rulesSince };
  return { source: 'replacement', seq: 0, position: -place % REPLACEMENT_SPAN, row, kept, tokens, isLegacy: true };
}

/** One message of a window that fits its budget and has neither stripped nor masked parts: no other message affects it. */
export function wholeElement(view: WindowView, place: Place, row: MessageRow): ProjectionElement {
  const { shrink, reduced } = view.window;
  if (shrink === undefined && reduced === undefined) return elementOf(view, { place, row, kept: null, shrunk: NONE_SHRUNK, tokens: row.tokens });
  const item = new WindowItem(place, row, 0);
  show([item], view.window, view.leadingSeq);
  return elementOf(view, item);
}

/** Runs of log messages without a gap, a summary before them. A message that skip_parts left nothing of makes no gap. */
function segmentsOf(rows: Rows, context: string, window: WindowState, units: UnitSet): Segment[] {
  const { items } = units;
  const segments: Segment[] = [];
  const first = items.find((item) => units.keeps(item));
  if (first !== undefined && first.place < 0) segments.push(summarySegment(rows, context, window));
  let fromSeq = 0;
  /** Runs ahead of the last segment over hidden messages. */
  let reached = 0;
  for (const item of items) {
    const { place } = item;
    if (place < 0) continue;
    const isNext = place === reached + 1;
    const isKept = units.keeps(item);
    if (isKept) {
      if (isNext && fromSeq > 0) segments.pop();
      else fromSeq = place;
      segments.push({ type: 'live', fromSeq, toSeq: place });
    }
    if (isKept || (item.hidden && isNext)) reached = place;
  }
  return segments;
}
