/** The skip_parts policy: its runs, and how a window shows its messages after them. pairs.ts decides which parts they take out. */
import { leaveSteps, limitResults } from './floor.ts';
import { messageOf, rowParts } from '../records/message.ts';
import type { NewMessage, PartInfo, Place } from '../records/message.ts';
import { matches, Pairs } from './pairs.ts';
import { shrinkItems } from './shrink-results.ts';
import { NONE_SHRUNK } from './window-items.ts';
import type { WindowItem } from './window-items.ts';
import { reaches, withSpared } from '../records/window-state.ts';
import type { Stripped, WindowState } from '../records/window-state.ts';

/** Most runs that are kept apart, and most kinds of a run that stands for several. */
const RUNS_MAX = 4;
const RUN_KINDS_MAX = 256;

/** The answers that depend on other messages of the window. */
export interface Joined {
  takenParts(item: WindowItem): readonly boolean[];
  partsOf(item: WindowItem): readonly PartInfo[];
  callerAt(place: Place): NewMessage | undefined;
}

/** For items with whole units. */
function joinedAmong(items: readonly WindowItem[], runs: readonly Stripped[], leadingSeq: number): Joined {
  let byPlace: Map<Place, WindowItem> | undefined;
  const itemAt = (place: Place): WindowItem | undefined => (byPlace ??= new Map(items.map((item) => [item.place, item]))).get(place);
  const pairs = new Pairs(runs, { itemAt });
  if (runs.length > 0) for (const item of items) pairs.add(item);
  const callers = new Map<WindowItem, NewMessage>();
  return {
    takenParts: (item) => pairs.takenParts(item, leadingSeq),
    partsOf: (item) => pairs.partsOf(item),
    callerAt(place) {
      const item = itemAt(place);
      return item && callers.getOrInsertComputed(item, ({ row }) => messageOf(row));
    },
  };
}

/** Sets how the window shows each item: its parts, its shrunk results and its tokens. */
export function show(items: readonly WindowItem[], { stripped, shrink, reduced }: Pick<WindowState, 'stripped' | 'shrink' | 'reduced'>, leadingSeq: number, joined = joinedAmong(items, stripped, leadingSeq)): void {
  strip(items, stripped, leadingSeq, joined);
  if (shrink !== undefined) shrinkItems(items, shrink, joined.callerAt);
  if (reduced === undefined) return;
  const byPlace = new Map(items.map((item) => [item.place, item]));
  for (const { seq, stepsLeft, resultTokensMax } of reduced) {
    const item = byPlace.get(seq);
    if (item === undefined || item.hidden) continue;
    if (resultTokensMax > 0) limitResults(item, resultTokensMax);
    if (stepsLeft > 0) leaveSteps(item, stepsLeft);
  }
}

/**
 * Applies `runs` in order: sets which parts of each item are shown, and its tokens. Leading system messages and a
 * replacement are never stripped.
 */
function strip(items: readonly WindowItem[], runs: readonly Stripped[], leadingSeq: number, joined = joinedAmong(items, runs, leadingSeq)): void {
  for (const item of items) {
    item.tokens = item.row.tokens;
    item.kept = null;
    item.shrunk = NONE_SHRUNK;
    item.hidden = false;
    item.stepsLeft = 0;
    item.resultTokensMax = 0;
  }
  if (runs.length === 0) return;
  const before = Math.max(...runs.map((run) => run.before));
  for (const item of items) {
    if (item.place <= leadingSeq || (item.place >= before && item.links.length === 0)) continue;
    showWithout(item, joined.partsOf(item), joined.takenParts(item));
  }
}

/** Sums of a window's items after `show`. */
export function sumsOf(items: readonly WindowItem[], window: WindowState, leadingSeq: number, joined?: Joined): Pick<WindowState, 'tokens' | 'count'> {
  show(items, window, leadingSeq, joined);
  return { tokens: items.reduce((sum, { tokens }) => sum + tokens, 0), count: items.filter(({ hidden }) => !hidden).length };
}

function showWithout(item: WindowItem, parts: readonly PartInfo[], taken: readonly boolean[]): void {
  if (!taken.includes(true)) return;
  const sum = (infos: readonly PartInfo[]): number => infos.reduce((tokens, part) => tokens + part.tokens, 0);
  const kept = [...parts.keys()].filter((part) => !taken[part]);
  const keptTokens = sum(parts.filter((_, part) => !taken[part]));
  const allTokens = sum(parts);
  item.kept = kept;
  item.hidden = kept.length === 0;
  if (item.hidden) item.tokens = 0;
  else if (!item.row.tokensGiven) item.tokens = keptTokens;
  else if (allTokens > 0) item.tokens = Math.min(item.row.tokens, Math.ceil((item.row.tokens * keptTokens) / allTokens));
}

/** Whether the runs hide the item even where no message it is joined to is read with it. */
export function isHiddenAlone(item: WindowItem, runs: readonly Stripped[]): boolean {
  return rowParts(item.row).every((part) => runs.some((run) => matches(run, item.place, part)));
}

/**
 * Strips `items` by one more run; returns the runs to store. Runs are merged to keep them few, but only where that shows
 * nothing again that had gone.
 */
export function addRun(run: Stripped, runs: readonly Stripped[], items: readonly WindowItem[], leadingSeq: number): readonly Stripped[] {
  const last = runs.at(-1);
  const before = Math.max(run.before, last?.before ?? 0);
  const isSame = last !== undefined && last.allTools === run.allTools && last.kinds.length === run.kinds.length && last.kinds.every((kind, i) => kind === run.kinds[i]);
  // Within one turn the first run stands: a late result cannot bring its call back.
  if (isSame && before === last.before) return runs;
  const next = withSpared({ ...run, before }, run.spared);
  const shown = items.map((item) => item.kept);
  const choices = [...(isSame ? [[...runs.slice(0, -1), next]] : []), ...merged([...runs, next])];
  let chosen = runs;
  for (const choice of choices) {
    chosen = choice;
    strip(items, chosen, leadingSeq);
    if (!items.some((item, index) => showsMore(item, shown[index] ?? null))) break;
  }
  return chosen;
}

/** `shown`: indices of the parts that were shown of the item before; null: all. */
function showsMore({ kept }: WindowItem, shown: readonly number[] | null): boolean {
  return shown !== null && (kept === null || kept.some((part) => !shown.includes(part)));
}

/**
 * The runs as they are or, if too many, with the two oldest as one: first with the `through` and the spared seqs of the second
 * run, then with the `through` of the first and only the seqs that both leave whole, which takes out more and shows nothing again.
 */
function merged(runs: readonly Stripped[]): (readonly Stripped[])[] {
  const [first, second] = runs;
  if (runs.length <= RUNS_MAX || first === undefined || second === undefined) return [runs];
  const kinds = [...new Set([...second.kinds, ...first.kinds])].slice(0, RUN_KINDS_MAX);
  const tools = (first.allTools ?? second.allTools) === true && { allTools: true };
  const both = { before: second.before, through: second.through, kinds, ...tools };
  const sparedByBoth = second.spared?.filter((seq) => !reaches(first, seq));
  return [withSpared(both, second.spared), withSpared({ ...both, through: first.through }, sparedByBoth)].map((run) => [run, ...runs.slice(2)]);
}
