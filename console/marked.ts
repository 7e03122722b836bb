/** Highlights phrases in a text. */
import { firstMatch } from 'diagnostics/search-text.ts';
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { composed } from '../src/messages/message-texts.ts';

export function marked(given: string, phrases: readonly string[]): ComponentChildren {
  const text = composed(given);
  const { start = 0, end = 0 } = firstMatch(text, phrases) ?? {};
  if (end === 0 || text === '') return text;
  const mark = html`<mark>${text.slice(start, end)}</mark>`;
  return [text.slice(0, start), mark, marked(text.slice(end), phrases)];
}
