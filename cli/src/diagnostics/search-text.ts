/** The results of a search (search.ts) in the words of the command line and the console. */
import { counted } from '../../../src/base/amounts.ts';
import { matcherOf, type Match } from '../../../src/messages/phrases.ts';
import { meaningSentences } from './recalled.ts';
import { hasMatch, type Found } from './search.ts';
import { timeOf } from './why-text.ts';

/** Matches that /v1/search/recent shows of a conversation. */
export const RECENT_MESSAGES_MAX = 3;

/** How far the search looked, in sentences. */
export function reachOf(found: Found, since?: string): string {
  const { source, searched, more, isArchiveDown, isCut } = found;
  const { contexts, partly, back_to: backTo } = searched;
  const isComplete = searched.complete && (source !== 'recent' || more === null);
  const count = contexts === 1 ? 'the one conversation' : counted(contexts, 'conversation');
  const all =
    contexts === 0 ? 'There is no conversation' : `Searched ${contexts > 1 ? 'all ' : ''}${count}`;
  const changed = since === undefined ? '' : ` that changed since ${timeOf(since)}`;
  const back = backTo === null ? '' : `, back to ${timeOf(backTo)}`;
  const sentences = {
    recall: [
      isComplete
        ? `${all}${changed}.`
        : `The search is incomplete: it reached a bound in ${counted(contexts, 'conversation')}, and left out messages. Narrow it by a filter or a time range.`,
      ...methodSentences(found),
      found.results.length > 0 && 'The best passages come first.',
      isCut && 'More passages match than one answer holds.',
    ],
    archive: [
      'Searched all messages in the archive. Those of the last few seconds may be missing.',
    ],
    recent: [
      isArchiveDown && 'The archive did not answer.',
      isComplete ? `${all}${changed}.` : `Searched ${count} that changed last${back}.`,
      !isComplete && more === null && 'Older ones are found by their id, or by a metadata filter.',
      partly > 0 &&
        `In ${partly.toLocaleString('en')} of them only the newest messages were searched.`,
    ],
  };
  return sentences[source].filter(Boolean).join(' ');
}

function methodSentences(found: Found): string[] {
  const { isExact, meaning, results } = found;
  if (isExact) return ['Only matches of this word are shown. Add a word to find by meaning too.'];
  if (meaning && results.length > 0 && !results.some(hasMatch))
    return ['No word matches, so these are the nearest in meaning, and may be unrelated.'];
  return meaningSentences(found);
}

export function firstMatch(text: string, phrases: readonly string[]): Match | undefined {
  const matches = phrases.flatMap((phrase) => matcherOf(phrase)(text) ?? []);
  return matches.toSorted((a, b) => a.start - b.start || b.end - a.end)[0];
}

/** The snippet from `lead` characters before its first match, so that a cut keeps the match. */
export function fromMatch(snippet: string, phrases: readonly string[], lead: number): string {
  const before = Array.from(snippet.slice(0, firstMatch(snippet, phrases)?.start ?? 0));
  return before.length <= lead ? snippet : `…${[...snippet].slice(before.length - lead).join('')}`;
}
