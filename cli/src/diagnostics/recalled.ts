/** The passages that a window has recalled, for the command line and the console. */
import { recalledSeqs } from '../../../sdk/src/client/recalled.ts';
import type { Window } from '../../../sdk/src/client/types.ts';
import { counted } from '../../../src/base/amounts.ts';
import { hasPhrase } from '../../../src/messages/phrases.ts';

/** Of a recall, or of a window's `recalled`. Both are absent without an embedding model. */
export type MeaningFields = Pick<NonNullable<Window['recalled']>, 'meaning' | 'meaning_reason'>;

/** Nodes only cache a turn's comparison of vectors, and a read does not tell whether it is new. */
export const MAY_DIFFER =
  'Recalled passages are not stored, so the model may have got others at the time.';

export function meaningOf({ meaning, meaning_reason }: MeaningFields = {}): MeaningFields {
  if (meaning === undefined) return {};
  return meaning_reason === undefined ? { meaning } : { meaning, meaning_reason };
}

export function meaningSentences(fields: MeaningFields, subject = 'Recall'): string[] {
  if (fields.meaning === undefined) return [];
  if (fields.meaning) return [`${subject} goes by words and meaning.`];
  return [`${subject} goes by words alone. ${fields.meaning_reason}`];
}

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
  return [
    found,
    ...(complete ? [] : ['Its search ended before it had read all earlier messages.']),
    ...meaningSentences(recalled),
  ];
}
