/** Texts that compress and index like English: a seeded random walk through a manual's words. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkOutRelease, RELEASES } from '../../test/support/released.ts';

/** Each call of the result gives a new text of so many characters. */
export function proseWriter(): (length: number) => string {
  // The manual of a fixed release, so that edits of the docs change no figure.
  const docs = join(checkOutRelease(['docs'], RELEASES[7]), 'docs');
  const words = readdirSync(docs)
    .filter((name) => name.endsWith('.md'))
    .flatMap((name) => readFileSync(join(docs, name), 'utf8').split(/\s+/))
    .filter((word) => /^[A-Za-z']+[.,]?$/.test(word));
  const places = Map.groupBy(words.keys(), (i) => words[i]);
  let state = 1;
  const randomBelow = (end: number): number => {
    state = (state * 48_271) % 2_147_483_647;
    return state % end;
  };
  return (length) => {
    let text = '';
    let at = randomBelow(words.length);
    while (text.length < length) {
      text += `${words[at]} `;
      const same = places.get(words[at]) ?? [];
      at = ((same[randomBelow(same.length)] ?? 0) + 1) % words.length;
    }
    return text.slice(0, length);
  };
}
