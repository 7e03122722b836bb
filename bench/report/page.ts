/** Writer of the measured blocks in the manual's pages, which are the only record of the figures. */
import { readFileSync, writeFileSync } from 'node:fs';

/** The page before and after a block's text. Throws if it lacks the block's markers. */
export function aroundBlock(file: string, name: string): { before: string; after: string } {
  const start = `<!-- bench:${name} -->`;
  const end = `<!-- /bench:${name} -->`;
  const page = readFileSync(file, 'utf8');
  const from = page.indexOf(start);
  const to = page.indexOf(end);
  if (from < 0 || to < from) throw new Error(`${file} lacks the markers ${start} and ${end}`);
  return { before: page.slice(0, from + start.length), after: page.slice(to) };
}

export function writeBlock(file: string, name: string, text: string): void {
  const { before, after } = aroundBlock(file, name);
  writeFileSync(file, `${before}\n\n${text}\n\n${after}`);
}
