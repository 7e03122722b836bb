/**
 * Answers with several choices (`n` in Chat Completions). The log gets the first, and its receipt a
 * digest of each. The program's next request shows which one it has taken.
 */
import { hash } from 'node:crypto';
import type { ItemMessage } from '../../providers/index.ts';
import { choicesIn, type Choices } from '../end/receipt.ts';
import { itemKeysOf } from './history.ts';
import { audioId, bareAudioId, transcriptsOf } from './spoken-answers.ts';

const DIGEST_CHARS = 11;

export function recordOfChoices(choices: readonly ItemMessage[]): Choices {
  const transcripts = transcriptsOf(choices);
  return {
    digests: [...new Set(choices.flatMap(digestsOf))],
    ...(transcripts.length > 0 && { transcripts: Object.fromEntries(transcripts) }),
  };
}

/** Whether `message` is one of the choices of the stored answer. */
export function isChoiceOf(stored: ItemMessage | undefined, message: ItemMessage): boolean {
  const digests = choicesIn(stored)?.digests;
  return digests !== undefined && digestsOf(message).some((digest) => digests.includes(digest));
}

/** The messages of the answer that ends before index `end`. */
export function answerBefore<T extends ItemMessage>(messages: readonly T[], end: number): T[] {
  let start = end;
  while (messages[start - 1]?.role === 'assistant') start--;
  return messages.slice(start, end);
}

/** The choice in `answer`, if the log has another one. An answer that was edited since stays. */
export function otherChoice<T extends ItemMessage>(
  stored: ItemMessage | undefined,
  answer: readonly T[],
): T | undefined {
  if (stored === undefined || !isChoiceOf(stored, stored)) return undefined;
  const taken = answer.find((message) => isChoiceOf(stored, message));
  const own = digestsOf(stored);
  return taken && digestsOf(taken).some((digest) => own.includes(digest)) ? undefined : taken;
}

/** A spoken choice has two: it may return as its words or as its id. */
function digestsOf(message: ItemMessage): string[] {
  const words = bareAudioId(message) === undefined ? itemKeysOf([message]) : undefined;
  return [words, audioId(message)]
    .filter((name) => name !== undefined)
    .map((name) => hash('sha256', JSON.stringify(name), 'base64url').slice(0, DIGEST_CHARS));
}
