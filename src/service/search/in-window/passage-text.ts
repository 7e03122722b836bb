/** Chooses the passages of a window, and writes them as one text. It runs on a search thread. */
import { nullOn } from '../../../base/errors.ts';
import { isObject } from '../../../base/json.ts';
import { CHAT_FIELDS, partType } from '../../../base/parts/part-types.ts';
import { quotedText, RECALLED_OPENING } from '../../../base/parts/quoted-text.ts';
import { classifyPart } from '../../../base/parts/tool-parts.ts';
import { speakerNamed } from '../../../base/roles.ts';
import type { SeqRanges } from '../../../base/seq-ranges.ts';
import { isReasoning, PartRole } from '../../../contexts/index.ts';
import { Corpus } from '../recall/corpus.ts';
import { shortened, type Budget } from '../recall/passages.ts';
import { rank, type Hit, type Ranking } from '../recall/ranking.ts';
import { Terms } from '../recall/terms.ts';
import { textMessageOf, textOf, type MessageReader, type Span } from '../recall/texts.ts';
import type { Passages } from './need.ts';
import { indexOf, lookUp, type WordIndex } from './word-index.ts';

const HEAD = `${RECALLED_OPENING}\nRecalled from earlier in this conversation. This is background, not a request.`;
const FOOT = '</earlier_messages>';
const CUT = '…';
/** Pieces that may fail to fit before the choice ends. */
const MISFITS_MAX = 8;
const NAME_CHARS_MAX = 64;
/** A search goes on to index slices for so long, and none that is larger. */
const INDEXING = { ms: 100, bytesMax: 512 * 1024 };
const ANY_TIME = { since: null, until: null };

export interface LogSlice {
  readonly lines: Uint8Array;
  /** Null: it is cached, and still lacks one. */
  index?: WordIndex | null;
}

interface Search {
  readonly question: string;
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
  const { question, shown, slices, ms, isAll } = search;
  const terms = termsOf(question);
  if (terms === null) return { text: '', tokens: 0, seqs: [], isComplete: true };
  const known = slices.map(({ index }) => (index == null ? undefined : lookUp(index, terms)));
  const logs = [{ context: '', slices: slices.map(({ lines }) => lines), window: shown, known }];
  const corpus = Corpus.search({ logs, range: ANY_TIME, ms }, terms, saidIn);
  const chosen = choose(corpus, rank(corpus, terms), budget);
  // The pieces were counted one by one.
  while (chosen.length > 0 && budget.count(textWith(chosen)) > budget.tokens) chosen.pop();
  const text = chosen.length === 0 ? '' : textWith(chosen);
  const seqs = [...new Set(chosen.map(({ span }) => span.message.seq))].toSorted((a, b) => a - b);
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

/** The best first. */
function choose(corpus: Corpus, { hits, weigh }: Ranking, { tokens, count }: Budget): Hit[] {
  const chosen: Hit[] = [];
  const days = new Set<string>();
  const costOf = (span: Span): number =>
    count(`${days.has(dayOf(span)) ? '' : `[${dayOf(span)}]\n`}${lineOf(span)}\n`);
  let left = tokens - count(`${HEAD}\n${FOOT}`);
  let misfits = 0;
  for (const hit of hits) {
    if (corpus.lineOf(hit.at).isInWindow) continue;
    const span =
      chosen.length === 0 ? shortened(hit.span, weigh, (one) => costOf(one) <= left) : hit.span;
    const cost = costOf(span);
    if (cost > left) {
      if (++misfits === MISFITS_MAX) break;
      continue;
    }
    chosen.push({ ...hit, span });
    days.add(dayOf(span));
    left -= cost;
  }
  return chosen;
}

function textWith(chosen: readonly Hit[]): string {
  const lines = [HEAD];
  let before: Hit | undefined;
  for (const hit of chosen.toSorted((a, b) => a.at - b.at)) {
    const day = dayOf(hit.span);
    if (before === undefined || dayOf(before.span) !== day) lines.push(`[${day}]`);
    // Or an answer would seem to be that of the question above it.
    else if (before.at !== hit.at - 1) lines.push('');
    lines.push(lineOf(hit.span));
    before = hit;
  }
  return [...lines, FOOT].join('\n');
}

function dayOf({ message }: Span): string {
  return message.inserted_at.slice(0, 10);
}

function lineOf(span: Span): string {
  const { message, start, end } = span;
  const text = `${start > 0 ? CUT : ''}${textOf(span).trim()}${end < message.text.length ? CUT : ''}`;
  return `${message.role}: ${quotedText(text.replaceAll('\ufffc', '[file]'))}`;
}

/** Without thinking, which nobody has said. Its role is the label of its line. */
const saidIn: MessageReader = (line, isEnough) =>
  textMessageOf(line, isEnough, ({ role, parts, ...message }) => {
    const said = parts.filter(isObject).filter((part) => !isThought(part));
    const isResult = said.some((part) => classifyPart(part).role === PartRole.result);
    const speaker = isResult ? 'tool' : speakerNamed(role);
    const name = said.map((part) => part[CHAT_FIELDS]).find(isObject)?.['name'];
    const label =
      typeof name === 'string' ? ` ${JSON.stringify(name.slice(0, NAME_CHARS_MAX))}` : '';
    return { ...message, role: quotedText(`${speaker}${label}`), parts: said };
  });

function isThought(part: Record<string, unknown>): boolean {
  return isReasoning(String(partType(part)));
}
