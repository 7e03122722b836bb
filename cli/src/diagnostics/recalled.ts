/** The passages that a window has recalled, for the command line and the console. */
import { recalledSeqs } from '../../../sdk/src/client/recalled.ts';
import type { Window } from '../../../sdk/src/client/types.ts';
import { counted } from '../../../src/base/amounts.ts';
import { hasPhrase } from '../../../src/messages/phrases.ts';

export function seqsText(seqs: readonly number[]): string {
  return seqs.map((seq) => `#${seq}`).join(', ');
}

/** Whether the passages of the window have the phrase. They indent the further lines of a message. */
export function isQuoted({ messages }: Window, phrase: string): boolean {
  const text = messages.find((message) => recalledSeqs(message) !== null)?.parts[0]?.['text'];
  return typeof text === 'string' && hasPhrase(text.replaceAll('\n  ', '\n'), phrase);
}

export function recallSentences({ recalled }: Pick<Window, 'recalled'>): string[] {
  if (recalled === undefined) return [];
  const { seqs, complete } = recalled;
  const quotes = `Recall quotes ${counted(seqs.length, 'earlier message')} for the newest question.`;
  const found =
    seqs.length === 0
      ? 'Recall found no earlier message for the newest question.'
      : `${quotes} A long one may be quoted only in part.`;
  return complete ? [found] : [found, 'Its search ended before it had read all earlier messages.'];
}
