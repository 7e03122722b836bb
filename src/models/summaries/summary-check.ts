/**
 * Judges a new summary by the terms that it keeps of the last one, and quotes messages that no
 * summary covers. Both need no model, no format and no list of a language's words.
 */
import { headOf, UNSPACED } from '../../reads/index.ts';

/** Share of the last summary's terms that the next one must have. A rewording keeps far more. */
const KEPT_MIN = 0.5;
/** From this share of its space on, a summary may have to shed detail, and must keep only so much. */
const [FULL_FROM, KEPT_MIN_WHEN_FULL] = [0.5, 0.25];
/** A text that sheds detail is not much shorter than the last one. */
const LENGTH_MIN_WHEN_FULL = 0.4;
/** A summary with less weight knows nothing that could be missed. */
const WEIGHT_MIN = 4;
/** No rewording changes a number or an identifier. */
const IDENTIFIER_WEIGHT = 4;
/** Shorter words carry little, and the rest of a longer one may be an ending. */
const [WORD_MIN, STEM] = [3, 5];
const WORD = /[\p{L}\p{M}\p{N}]+(?:[-_./@][\p{L}\p{M}\p{N}]+)*/gu;
/** Korean has spaces, but short words with attached particles. */
const PAIRED = new RegExp(`(?:${UNSPACED.source}|\\p{sc=Hang})+`, 'gu');
const SENTENCE_END = /(?<=[.!?؟।])\s+|(?<=[。！？])/u;
const EXCERPT_CHARS_MAX = 160;
/** Bounds the work for one piece. */
const EXCERPTS_MAX = 4000;
const EXCERPTS_HEADING = 'Excerpts of later messages:';

/** `fill`: the size of `last` as a share of the space that `next` had. */
export function losesMuch(last: string, next: string, fill: number): boolean {
  const known = termsOf(last);
  const weight = weightOf(known);
  if (weight < WEIGHT_MIN) return false;
  const kept = 1 - weightOf(known, termsOf(next)) / weight;
  const fitting = Math.min(1, 1 / fill);
  const maySlim = fill >= FULL_FROM && next.length >= last.length * fitting * LENGTH_MIN_WHEN_FULL;
  return kept < (maySlim ? KEPT_MIN_WHEN_FULL * fitting : KEPT_MIN);
}

/** `base`, and the sentences of a transcript that add most to it, in at most `chars` more characters. */
export function withExcerpts(base: string, transcript: string, chars: number): string {
  const known = termsOf(base);
  const gainOf = (terms: Set<string>): number => weightOf(terms, known);
  const ranked = sentencesOf(transcript)
    .map((sentence, index) => ({ ...sentence, index, terms: termsOf(sentence.text) }))
    .map((sentence) => ({ ...sentence, rank: gainOf(sentence.terms) / sentence.line.length }))
    .sort((a, b) => b.rank - a.rank);
  let room = chars - EXCERPTS_HEADING.length - 2;
  const chosen: typeof ranked = [];
  for (const sentence of ranked) {
    if (sentence.line.length >= room || gainOf(sentence.terms) === 0) continue;
    for (const term of sentence.terms) known.add(term);
    room -= sentence.line.length + 1;
    chosen.push(sentence);
  }
  if (chosen.length === 0) return base;
  const lines = chosen.sort((a, b) => a.index - b.index).map(({ line }) => line);
  return [base, '', EXCERPTS_HEADING, ...lines].join('\n').trim();
}

export function withoutExcerpts(summary: string): string {
  return summary.split(EXCERPTS_HEADING, 1).join('').trim();
}

/** At most `count` runs of whole sentences or lines, which together are the text. */
export function partsOf(text: string, count: number): string[] {
  const sentences = text.split(/(?<=[.!?؟।] |[。！？\n])/u);
  const each = Math.ceil(sentences.length / count);
  const parts: string[] = [];
  for (let at = 0; at < sentences.length; at += each)
    parts.push(sentences.slice(at, at + each).join(''));
  return parts;
}

/** Each `line` begins with the speaker of its message, so that a quotation keeps its source. */
function sentencesOf(transcript: string): { text: string; line: string }[] {
  const sentences = transcript.split(/\n(?! )/).flatMap((entry) => {
    const [, speaker = '', body = entry] =
      /^((?:[^":]|"(?:[^"\\]|\\.)*")*: )(.*)$/s.exec(entry) ?? [];
    return body
      .replace(/\s+/g, ' ')
      .split(SENTENCE_END)
      .flatMap(stretchesOf)
      .map((text) => ({ text, line: speaker + text }));
  });
  return sentences.slice(-EXCERPTS_MAX);
}

function stretchesOf(sentence: string): string[] {
  const stretches: string[] = [];
  for (let at = 0; at < sentence.length;) {
    const stretch = headOf(sentence.slice(at), EXCERPT_CHARS_MAX);
    stretches.push(stretch.trim());
    at += stretch.length;
  }
  return stretches;
}

/** Identifiers, the stems of words, and pairs of characters where a script has no spaces. */
function termsOf(text: string): Set<string> {
  const terms = new Set<string>();
  const lower = text.toLowerCase();
  for (const [run] of lower.matchAll(PAIRED)) {
    for (let i = 1; i < run.length; i++) terms.add(run.slice(i - 1, i + 1));
  }
  for (const [word] of lower.replace(PAIRED, ' ').matchAll(WORD)) {
    if (isIdentifier(word)) terms.add(word);
    else if (word.length >= WORD_MIN) terms.add(word.slice(0, STEM));
  }
  return terms;
}

/** A single digit may be the number of a list's item. */
function isIdentifier(word: string): boolean {
  return word.length > 1 && /[\p{N}_@]/u.test(word);
}

function weightOf(terms: ReadonlySet<string>, except?: ReadonlySet<string>): number {
  let weight = 0;
  for (const term of terms) {
    if (!except?.has(term)) weight += isIdentifier(term) ? IDENTIFIER_WEIGHT : 1;
  }
  return weight;
}
