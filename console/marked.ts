/** Highlights phrases in a text. */
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { composed } from '../src/base/message-texts.ts';
import { matcherOf, type Match } from '../src/base/phrases.ts';

/** `text` must be `composed`. */
export function firstMatch(text: string, phrases: readonly string[]): Match | undefined {
  const matches = phrases.flatMap((phrase) => matcherOf(phrase)(text) ?? []);
  return matches.toSorted((a, b) => a.start - b.start || b.end - a.end)[0];
}

export function marked(given: string, phrases: readonly string[]): ComponentChildren {
  const text = composed(given);
  const { start = 0, end = 0 } = firstMatch(text, phrases) ?? {};
  if (end === 0 || text === '') return text;
  const mark = html`<mark>${text.slice(start, end)}</mark>`;
  return [text.slice(0, start), mark, marked(text.slice(end), phrases)];
}
