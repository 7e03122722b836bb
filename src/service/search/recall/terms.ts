/**
 * The terms of a question, and their occurrences in a text. Only words of the text that look like
 * a term are stemmed: splitting and stemming all of them would take ten times as long.
 */
import { ApiError } from '../../../base/errors.ts';
import { BY_SCRIPT, ENGLISH, LATIN, UNSPACED_STOPS, type Language } from './languages.ts';

const TERMS_MAX = 64;
/** Letters of a stem's start by which its words are found. */
const START_LETTERS = 4;
/** Stop words by which a question is taken for another language than English. */
const STOPS_MIN = 2;
/** Normalising takes quadratic time for a long run of accents. */
const JSON_LENGTH_MAX = 8192;
const TEXT_PART = /^\[\{"type": ?"text", ?"text":/;

/** Scripts without spaces, and Korean, which joins particles to its words. */
const UNSPACED = String.raw`[\p{scx=Han}\p{scx=Hiragana}\p{scx=Katakana}\p{sc=Hangul}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]`;
const ANY_LETTER = String.raw`[\p{L}\p{N}\p{M}]`;
// Some accents belong to these scripts too.
const LETTER = String.raw`[[${ANY_LETTER}--${UNSPACED}]\u0300-\u036f]`;
const WORDS = new RegExp(`${LETTER}+`, 'gv');
const UNSPACED_RUNS = new RegExp(`[[${ANY_LETTER}&&${UNSPACED}]--[\\u0300-\\u036f]]+`, 'gv');
/** Accents, and the vowel signs of Hebrew and Arabic. */
const ACCENT = String.raw`[\u0300-\u036f\u05b0-\u05c7\u064b-\u065f]`;
const ACCENTS = new RegExp(ACCENT, 'g');
const ENDING = /^\p{sc=Hiragana}{1,2}$/u;
const HAN = /^\p{sc=Han}$/u;
const KOREAN = /\p{sc=Hangul}/u;

interface WordTerm {
  readonly word: string;
  /** `root`: the letters that all words of the stem have. */
  readonly stems: readonly { language: Language; stem: string; root: string }[];
}

interface WordMatch {
  readonly term: number;
  /** The languages in which the word has the term's stem; null: it matches in any text. */
  readonly languages: readonly Language[] | null;
}

export class Terms {
  /** Terms are numbered from 0. */
  readonly count: number;
  readonly #words: readonly WordTerm[];
  /** Terms of scripts without spaces. They match anywhere, so the text need not be split. */
  readonly #runs: readonly string[];
  /** Words that have the start of a stem. */
  readonly #candidates: RegExp;
  readonly #matches = new Map<string, readonly WordMatch[]>();

  /** Throws ApiError invalid_request for a question without words. */
  constructor(question: string) {
    const { words, runs } = split(folded(question, 'NFKC'));
    const terms = new Map(words.map((word) => [stemOf(word, ENGLISH), wordTerm(word)]));
    this.#words = [...terms.values()].slice(0, TERMS_MAX);
    this.#runs = [...new Set(runs)].slice(0, TERMS_MAX);
    this.count = this.#words.length + this.#runs.length;
    if (this.count === 0) {
      throw new ApiError('invalid_request', 'q must have at least one letter or digit.', {
        path: 'q',
      });
    }
    const starts = new Set(this.#words.flatMap(startsOf));
    const patterns = [...starts].map((start) => [...start].join(`${ACCENT}*`));
    // The lookbehind captures the whole word, as a stem may follow a prefix.
    this.#candidates = new RegExp(`(?:${patterns.join('|')})${LETTER}*(?<=(${LETTER}+))`, 'gv');
  }

  /** False only if no text of this JSON has a term. It saves parsing most messages. */
  mayBeIn(json: string): boolean {
    if (json.length > JSON_LENGTH_MAX || json.includes('\\u')) return true;
    // A letter after a backslash belongs to an escape, or to a word.
    const both = json.includes('\\') ? `${json} ${json.replace(/\\[bfnrt]/g, ' ')}` : json;
    return this.in(both.replace(TEXT_PART, ''), true).length > 0;
  }

  /** The term of each occurrence in a short text. */
  in(text: string, isAnyLanguage = false): number[] {
    const hasWords = this.#words.length > 0;
    const found = hasWords ? this.#wordsIn(folded(text, 'NFKD'), isAnyLanguage) : [];
    const composed = this.#runs.length === 0 ? '' : text.normalize('NFKC');
    for (const [i, run] of this.#runs.entries()) {
      for (let at = composed.indexOf(run); at !== -1; at = composed.indexOf(run, at + 1)) {
        found.push(this.#words.length + i);
      }
    }
    return found;
  }

  /** The words of a short text that match, as it spells them. */
  spelledIn(text: string): string[] {
    const found = new Set(this.in(text));
    const matches = (word: string): boolean => this.in(word, true).some((term) => found.has(term));
    const words = [...new Set(text.match(WORDS))].filter(matches);
    return [...words, ...this.#runs.filter(matches)];
  }

  #wordsIn(text: string, isAnyLanguage: boolean): number[] {
    const found: number[] = [];
    let all: string[] | undefined;
    const mayBe = (language: Language): boolean => {
      all ??= text.normalize().match(WORDS) ?? [];
      return stopsIn(all, language) >= stopsIn(all, ENGLISH);
    };
    for (let match; (match = this.#candidates.exec(text)) !== null;) {
      for (const { term, languages } of this.#matchesOf(match[1] ?? '')) {
        if (isAnyLanguage || languages?.some(mayBe) !== false) found.push(term);
      }
    }
    return found;
  }

  #matchesOf(decomposed: string): readonly WordMatch[] {
    const known = this.#matches.get(decomposed);
    if (known !== undefined) return known;
    const word = decomposed.normalize();
    const plain = plainOf(word);
    const matches = this.#words.flatMap(({ word: asked, stems }, term): WordMatch[] => {
      if (plain === asked) return [{ term, languages: null }];
      const languages = stems
        .filter(
          ({ language, stem, root }) => plain.includes(root) && stemOf(word, language) === stem,
        )
        .map(({ language }) => language);
      if (languages.length === 0) return [];
      // "Care" is a form of "car" only in a text that may be Italian.
      return [
        { term, languages: languages.every((one) => LATIN.includes(one)) ? languages : null },
      ];
    });
    this.#matches.set(decomposed, matches);
    return matches;
  }
}

/** The words of a question without its stop words, or all if it has no others. */
function split(question: string): Record<'words' | 'runs', string[]> {
  const words = question.match(WORDS) ?? [];
  const runs = (question.match(UNSPACED_RUNS) ?? []).flatMap(wordsOfRun);
  const distinct = [...new Set(words)];
  const most = Math.max(...LATIN.map((language) => stopsIn(distinct, language)));
  const isForeign = most >= STOPS_MIN && most > stopsIn(distinct, ENGLISH);
  const foreign = LATIN.filter((language) => isForeign && stopsIn(distinct, language) === most);
  const lists = [ENGLISH, ...BY_SCRIPT, ...foreign];
  const kept = {
    words: words.filter((word) => !lists.some(({ stops }) => stops.has(word))),
    runs: runs.filter((word) => !UNSPACED_STOPS.has(word) && !ENDING.test(word)),
  };
  return kept.words.length + kept.runs.length > 0 ? kept : { words, runs };
}

/** By ICU's dictionaries. It has none for Korean, which is matched by pairs of syllables. */
function wordsOfRun(run: string): string[] {
  if (KOREAN.test(run) && run.length > 1) {
    return Array.from({ length: run.length - 1 }, (_, at) => run.slice(at, at + 2));
  }
  const segments = new Intl.Segmenter('en', { granularity: 'word' }).segment(run);
  const words = Array.from(segments, ({ segment }) => segment);
  // A word that the dictionary lacks falls into single characters. Their pair counts too.
  const isSingle = (word = ''): boolean => HAN.test(word) && !UNSPACED_STOPS.has(word);
  return words.flatMap((word, i) =>
    isSingle(word) && isSingle(words[i + 1]) ? [word + words[i + 1], word] : word,
  );
}

function wordTerm(word: string): WordTerm {
  const others = /\p{sc=Latin}/u.test(word)
    ? LATIN
    : BY_SCRIPT.filter((one) => one.script.test(word));
  const languages = /\d/.test(word) ? [ENGLISH] : [ENGLISH, ...others];
  return {
    word: plainOf(word),
    stems: languages.map((language) => {
      const stem = stemOf(word, language);
      return { language, stem, root: rootOf(stem) };
    }),
  };
}

function startsOf({ word, stems }: WordTerm): string[] {
  const roots = [word, ...stems.map(({ root }) => root)];
  const starts = roots.map((root) => [...root].slice(0, START_LETTERS).join(''));
  return starts.filter(
    (start) => !starts.some((other) => other !== start && start.includes(other)),
  );
}

/** A stem's last letter may differ from its word's: "studi" and "study". */
function rootOf(stem: string): string {
  return /^(?:.{4,}(?=.$)|.{2,}(?=[ie]$))/u.exec(stem)?.[0] ?? stem;
}

function stemOf(word: string, { stem }: Language): string {
  return plainOf(stem(word)) || word;
}

function stopsIn(words: readonly string[], { stops }: Language): number {
  return words.reduce((sum, word) => sum + Number(stops.has(word)), 0);
}

function folded(text: string, form: 'NFKC' | 'NFKD'): string {
  if (Buffer.byteLength(text) === text.length) return text.toLowerCase();
  return text.replaceAll('İ', 'i').normalize(form).toLowerCase().replaceAll('ß', 'ss');
}

function plainOf(word: string): string {
  return word.normalize('NFD').replace(ACCENTS, '') || word;
}
