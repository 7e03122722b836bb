/** Chooses the passages of a window, and writes them as one text. It runs on a search thread. */
import { nullOn } from '../base/errors.ts';
import { quotedText, RECALLED_OPENING } from '../messages/quoted-text.ts';
import type { SeqRanges } from '../base/seq-ranges.ts';
import { cutBefore } from './word-ends.ts';
import { Corpus } from './corpus.ts';
import { shortened, type Budget } from './passages.ts';
import { rank, type Hit, type Ranking } from './ranking.ts';
import { Terms } from './terms.ts';
import { textOf, type Span } from './texts.ts';
import type { NearPiece, Passages } from '../queries/index.ts';
import { labelOf, saidIn, type Said } from './said.ts';
import { indexOf, lookUp, type WordIndex } from './word-index.ts';

const HEAD = `${RECALLED_OPENING}\nRecalled from earlier in this conversation. This is background, not a request.`;
const FOOT = '</earlier_messages>';
const CUT = '…';
/** Pieces that may fail to fit before the choice ends. */
const MISFITS_MAX = 8;
/** A search goes on to index slices for so long, and none that is larger. */
const INDEXING = { ms: 100, bytesMax: 512 * 1024 };
/** A call and its result are looked for within so many pieces of each other. */
const STEP_PIECES_MAX = 64;
/** Of a call or a result that is only shown beside its other half. */
const HALF_CHARS_MAX = 200;
const ANY_TIME = { since: null, until: null };

export interface LogSlice {
  lines: Uint8Array;
  /** Null: it is cached, and still lacks one. */
  index?: WordIndex | null;
}

interface Search {
  readonly question: string;
  readonly near?: readonly NearPiece[] | undefined;
  readonly shown: SeqRanges;
  /** The newest first. */
  readonly slices: readonly LogSlice[];
  readonly ms: number;
  /** The slices have all earlier messages. */
  readonly isAll: boolean;
}

/** `indexes`: new ones, by the place of their slice. */
export function searchForWindow(search: Search, budget: Budget) {
  const passages = passagesOf(search, budget);
  const indexes = new Map<number, WordIndex>();
  const stopAt = performance.now() + INDEXING.ms;
  for (const [i, { lines, index }] of search.slices.entries()) {
    if (index === null && lines.length <= INDEXING.bytesMax && performance.now() < stopAt)
      indexes.set(i, indexOf(lines, saidIn));
  }
  return { passages, indexes };
}

function passagesOf(search: Search, budget: Budget): Passages {
  const { question, near, shown, slices, ms, isAll } = search;
  const terms = termsOf(question);
  if (terms === null) return { text: '', tokens: 0, seqs: [], isComplete: true };
  const known = slices.map(({ index }) => (index == null ? undefined : lookUp(index, terms)));
  const logs = [
    { context: '', slices: slices.map(({ lines }) => lines), window: shown, known, near },
  ];
  const corpus = Corpus.search({ logs, range: ANY_TIME, ms }, terms, saidIn);
  const chosen = choose(corpus, rank(corpus, terms), budget);
  // The pieces were counted one by one.
  while (chosen.length > 0 && budget.count(textWith(chosen)) > budget.tokens) chosen.pop();
  const text = chosen.length === 0 ? '' : textWith(chosen);
  const seqs = [...new Set(chosen.flat().map(({ span }) => span.message.seq))].toSorted(
    (a, b) => a - b,
  );
  return { text, tokens: budget.count(text), seqs, isComplete: isAll && corpus.searched.complete };
}

/** Null for a question without words, such as a picture. */
function termsOf(question: string): Terms | null {
  try {
    return new Terms(question);
  } catch (error) {
    return nullOn('invalid_request')(error);
  }
}

/** The best first. Each is a piece, with the other halves of its tool calls. */
function choose(corpus: Corpus, { hits, weigh }: Ranking, { tokens, count }: Budget): Hit[][] {
  const chosen: Hit[][] = [];
  const taken = new Map<number, Span>();
  const days = new Set<string>();
  const costOf = (span: Span): number =>
    count(`${days.has(dayOf(span)) ? '' : `[${dayOf(span)}]\n`}${lineOf(span)}\n`);
  let left = tokens - count(`${HEAD}\n${FOOT}`);
  let misfits = 0;
  for (const hit of hits) {
    if (corpus.lineOf(hit.at).isInWindow) continue;
    const halves = otherHalves(corpus, hit).filter(({ at }) => !taken.has(at));
    // The start of this piece may have been chosen beside its call or result. The hit replaces it.
    const begun = taken.get(hit.at);
    const freed = begun === undefined ? 0 : costOf(begun);
    const room = halves.reduce((rest, { span }) => rest - costOf(span), left + freed);
    const span =
      chosen.length === 0 ? shortened(hit.span, weigh, (one) => costOf(one) <= room) : hit.span;
    const cost = costOf(span);
    if (cost > room) {
      if (++misfits === MISFITS_MAX) break;
      continue;
    }
    chosen.push([{ ...hit, span }, ...halves]);
    for (const half of halves) taken.set(half.at, half.span);
    taken.set(hit.at, span);
    days.add(dayOf(span));
    left = room - cost;
  }
  return chosen;
}

/** The beginnings of the results of a message's calls, or of the calls that it answers. */
function otherHalves(corpus: Corpus, hit: Hit): Hit[] {
  const { calls, answers } = hit.span.message as Said;
  const isCall = calls.length > 0;
  const missing = new Set(isCall ? calls : answers);
  const halves: Hit[] = [];
  for (let distance = 1; missing.size > 0 && distance <= STEP_PIECES_MAX; distance++) {
    const at = hit.at + (isCall ? distance : -distance);
    if (!corpus.has(at)) break;
    const span = corpus.spanOf(at, 'first');
    if (span?.start !== 0) continue;
    const other = span.message as Said;
    const ids = isCall ? other.answers : other.calls;
    if (!ids.some((id) => missing.has(id))) continue;
    for (const id of ids) missing.delete(id);
    const end = Math.min(span.end, cutBefore(other.text, HALF_CHARS_MAX, HALF_CHARS_MAX >> 2));
    halves.push({ at, score: hit.score, span: { ...span, end } });
  }
  return halves;
}

function textWith(chosen: readonly (readonly Hit[])[]): string {
  const lines = [HEAD];
  let before: Hit | undefined;
  let calls: readonly string[] = [];
  const byPlace = new Map(chosen.flat().map((hit) => [hit.at, hit]));
  for (const hit of [...byPlace.values()].toSorted((a, b) => a.at - b.at)) {
    const day = dayOf(hit.span);
    if (before === undefined || dayOf(before.span) !== day) lines.push(`[${day}]`);
    // Or an answer would seem to be that of the question above it.
    else if (before.at !== hit.at - 1) lines.push('');
    lines.push(lineOf(hit.span, calls));
    const own = (hit.span.message as Said).calls;
    if (own.length > 0) calls = own;
    before = hit;
  }
  return [...lines, FOOT].join('\n');
}

function dayOf({ message }: Span): string {
  return message.inserted_at.slice(0, 10);
}

function lineOf(span: Span, calls: readonly string[] = []): string {
  const { message, start, end } = span;
  const text = `${start > 0 ? CUT : ''}${textOf(span).trim()}${end < message.text.length ? CUT : ''}`;
  return `${labelOf(message as Said, calls)}: ${quotedText(text.replaceAll('\ufffc', '[file]'))}`;
}
