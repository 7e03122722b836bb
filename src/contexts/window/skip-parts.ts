/**
 * The skip_parts policy: which parts of which messages its runs take out. A pair of call and result goes only whole: where
 * either part stays, the other stays too. What an older run took out stays out: a result that arrives for a call that has
 * gone goes as well, even if a later run would keep the two.
 */
import { isDirectiveKind } from '../../messages/directives.ts';
import { leaveSteps, limitResults } from './floor.ts';
import { rowParts } from '../records/message.ts';
import type { PartInfo, Place } from '../records/message.ts';
import { untagged } from '../records/part-tags.ts';
import { shrinkItems } from './shrink-results.ts';
import { NONE_SHRUNK } from './window-items.ts';
import type { WindowItem } from './window-items.ts';
import type { Stripped, WindowState } from '../records/window-state.ts';
import { callPartOf } from '../records/tool-calls.ts';

/** Most runs that are kept apart, and most kinds of a run that stands for several. */
const RUNS_MAX = 4;
const RUN_KINDS_MAX = 256;
const STAYS = -1;
/** Among the kinds of a run: it spares directives, though `tool` begins `tool_removal`. No policy has an empty kind. */
export const SPARES_DIRECTIVES = '';

/** Parts of a message, and for each the index of the run that took it out, or STAYS. */
interface StrippedParts {
  readonly parts: readonly PartInfo[];
  readonly takenBy: number[];
}

/** A result and its call, both in the window; undefined: nothing is stripped from that message. */
interface Pair {
  readonly place: Place;
  readonly result: StrippedParts | undefined;
  readonly resultPart: number;
  readonly call: StrippedParts | undefined;
  readonly callPart: number;
}

/** Sets how the window shows each item: its parts, its shrunk results and its tokens. */
export function show(items: readonly WindowItem[], { stripped, shrink, reduced }: Pick<WindowState, 'stripped' | 'shrink' | 'reduced'>, leadingSeq: number): void {
  strip(items, stripped, leadingSeq);
  if (shrink !== undefined) shrinkItems(items, shrink);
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
function strip(items: readonly WindowItem[], runs: readonly Stripped[], leadingSeq: number): void {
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
  const stripped = new Map<Place, StrippedParts>();
  for (const item of items) {
    if (item.place <= leadingSeq || (item.place >= before && item.links.length === 0)) continue;
    const parts = rowParts(item.row);
    stripped.set(item.place, { parts, takenBy: parts.map(() => STAYS) });
  }
  const pairs = pairsOf(items, stripped);
  for (const [index, run] of runs.entries()) applyRun(run, index, stripped, pairs);
  for (const item of items) {
    const own = stripped.get(item.place);
    if (own !== undefined) showWithout(item, own);
  }
}

/** Sums of a window's items after `show`. */
export function sumsOf(items: readonly WindowItem[], window: WindowState, leadingSeq: number): Pick<WindowState, 'tokens' | 'count'> {
  show(items, window, leadingSeq);
  return { tokens: items.reduce((sum, { tokens }) => sum + tokens, 0), count: items.filter(({ hidden }) => !hidden).length };
}

/** A call outside of `items`, or one that an edit has taken out, decides nothing: its result stands for itself. */
function pairsOf(items: readonly WindowItem[], stripped: ReadonlyMap<Place, StrippedParts>): Pair[] {
  const rows = new Map(items.map(({ place, row }) => [place, row]));
  return items.flatMap(({ place, links }) =>
    links.flatMap(({ part, target, targetPart }) => {
      const row = rows.get(target);
      const result = stripped.get(place);
      const call = stripped.get(target);
      const callPart = row === undefined ? -1 : callPartOf(call?.parts ?? rowParts(row), targetPart, result?.parts[part]?.callId);
      return callPart === -1 ? [] : [{ place, result, resultPart: part, call, callPart }];
    }),
  );
}

function applyRun(run: Stripped, index: number, stripped: ReadonlyMap<Place, StrippedParts>, pairs: readonly Pair[]): void {
  for (const [place, { parts, takenBy }] of stripped) {
    if (place >= run.before) continue;
    for (const [at, { kind }] of parts.entries()) if (takenBy[at] === STAYS && matches(kind, run.kinds)) takenBy[at] = index;
  }
  // First the calls, each over all its results; then results follow their calls.
  for (const { place, result, resultPart, call, callPart } of pairs) {
    const resultStays = (result?.takenBy[resultPart] ?? STAYS) === STAYS;
    if (place <= run.through && resultStays && call?.takenBy[callPart] === index) call.takenBy[callPart] = STAYS;
  }
  for (const { result, resultPart, call, callPart } of pairs) {
    if (result !== undefined) result.takenBy[resultPart] = call?.takenBy[callPart] ?? STAYS;
  }
}

function matches(kind: string, prefixes: readonly string[]): boolean {
  if (prefixes.includes(SPARES_DIRECTIVES) && isDirectiveKind(untagged(kind))) return false;
  return prefixes.some((prefix) => prefix !== SPARES_DIRECTIVES && kind.startsWith(prefix));
}

function showWithout(item: WindowItem, { parts, takenBy }: StrippedParts): void {
  if (takenBy.every((run) => run === STAYS)) return;
  const sum = (infos: readonly PartInfo[]): number => infos.reduce((tokens, part) => tokens + part.tokens, 0);
  const kept = [...parts.keys()].filter((part) => takenBy[part] === STAYS);
  const keptTokens = sum(parts.filter((_, part) => takenBy[part] === STAYS));
  const allTokens = sum(parts);
  item.kept = kept;
  item.hidden = kept.length === 0;
  if (item.hidden) item.tokens = 0;
  else if (!item.row.tokensGiven) item.tokens = keptTokens;
  else if (allTokens > 0) item.tokens = Math.min(item.row.tokens, Math.ceil((item.row.tokens * keptTokens) / allTokens));
}

/** Whether the runs hide the item even where no message it is joined to is read with it. */
export function isHiddenAlone(item: WindowItem, runs: readonly Stripped[]): boolean {
  return rowParts(item.row).every(({ kind }) => runs.some((run) => item.place < run.before && matches(kind, run.kinds)));
}

/**
 * Strips `items` by one more run; returns the runs to store. Runs are merged to keep them few, but only where that shows
 * nothing again that had gone.
 */
export function addRun(run: Stripped, runs: readonly Stripped[], items: readonly WindowItem[], leadingSeq: number): readonly Stripped[] {
  const last = runs.at(-1);
  const before = Math.max(run.before, last?.before ?? 0);
  const isSame = last !== undefined && last.kinds.length === run.kinds.length && last.kinds.every((kind, i) => kind === run.kinds[i]);
  // Within one turn the first run stands: a late result cannot bring its call back.
  if (isSame && before === last.before) return runs;
  const next = { ...run, before };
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
 * The runs as they are or, if too many, with the two oldest as one: first with the `through` of the second run, then with that
 * of the first, which takes out more and shows nothing again.
 */
function merged(runs: readonly Stripped[]): (readonly Stripped[])[] {
  const [first, second] = runs;
  if (runs.length <= RUNS_MAX || first === undefined || second === undefined) return [runs];
  const kinds = [...new Set([...second.kinds, ...first.kinds])].slice(0, RUN_KINDS_MAX);
  return [second, first].map(({ through }) => [{ before: second.before, through, kinds }, ...runs.slice(2)]);
}
