/** Highlights phrases in a text. Phrases are literal, and case is ignored. */
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';

export function patternOf(phrases: readonly string[]): RegExp {
  const escaped = phrases.map((phrase) => phrase.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&'));
  return new RegExp(`(${escaped.join('|')})`, 'iu');
}

export function marked(text: string, phrases: readonly string[]): ComponentChildren {
  if (phrases.length === 0) return text;
  const pieces = text.split(patternOf(phrases));
  return pieces.map((piece, i) => (i % 2 === 1 ? html`<mark>${piece}</mark>` : piece));
}
