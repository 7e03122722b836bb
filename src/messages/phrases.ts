/**
 * Matching of phrases for `find`, the recent search, `why` and the console. A phrase is literal and
 * lies within one text. Case and Unicode composition are ignored; accents and white space count.
 */
import { composed, textsOf } from './message-texts.ts';

/** Characters that are folded at a time to locate a match, coarsely and then exactly. */
const STRIDES = [4096, 64, 1];

export interface Match {
  readonly start: number;
  readonly end: number;
}

/** The words and "phrases" of a query that have a letter or digit. */
export function phrasesIn(query: string): string[] {
  return [...query.matchAll(/"([^"]*)"|[^\s"]+/g)]
    .map(([word, quoted]) => quoted ?? word)
    .filter((phrase) => /[\p{L}\p{N}]/u.test(phrase));
}

/** Finds the first match in a text that is `composed`, as those of `textsOf` are. */
export function matcherOf(phrase: string): (text: string) => Match | null {
  const wanted = folded(composed(phrase));
  return (text) => {
    const at = folded(text).indexOf(wanted);
    if (at === -1) return null;
    const last = unfoldedOffset(text, at + wanted.length - 1);
    return { start: unfoldedOffset(text, at), end: last + 1 };
  };
}

export function hasPhrase(text: string, phrase: string): boolean {
  return folded(composed(text)).includes(folded(composed(phrase)));
}

/** The first text of the parts that has the phrase. */
export function textWith(parts: readonly unknown[], phrase: string): string | undefined {
  const match = matcherOf(phrase);
  return textsOf(parts).find(({ text }) => match(text) !== null)?.text;
}

/** Both conversions together equate ß, ẞ and ss, the Greek sigmas, and the Turkish forms of i. */
function folded(text: string): string {
  return text.replaceAll('İ', 'i').toLowerCase().toUpperCase();
}

/** Folding makes some characters longer. */
function unfoldedOffset(text: string, foldedOffset: number): number {
  let offset = 0;
  let left = foldedOffset;
  for (const stride of STRIDES) {
    for (; offset < text.length; offset += stride) {
      const { length } = folded(text.slice(offset, offset + stride));
      if (length > left) break;
      left -= length;
    }
  }
  return offset;
}
