/**
 * Answers with several choices (`n` in Chat Completions). The log stores the first choice, and the
 * answer's receipt stores a digest of every choice. The program's next request shows which choice
 * it has taken.
 */
import { hash } from 'node:crypto';
import { invalid } from '../../base/validation.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { choicesIn, receiptOf, type Choices } from '../end/receipt.ts';
import { itemKeysOf, type Item } from './history.ts';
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

/**
 * The message of `answer` that is one of the stored answer's choices, but not the choice that the
 * log has. Undefined if the stored answer was edited since, so that the edit is not overwritten.
 */
export function otherChoice<T extends ItemMessage>(
  stored: ItemMessage | undefined,
  answer: readonly T[],
): T | undefined {
  if (stored === undefined || !isChoiceOf(stored, stored)) return undefined;
  const taken = answer.find((message) => isChoiceOf(stored, message));
  const own = digestsOf(stored);
  return taken && digestsOf(taken).some((digest) => own.includes(digest)) ? undefined : taken;
}

/**
 * Rejects a tool result whose call is in neither the log nor the request, after an answer with
 * several choices. The call may be in a choice of which only a digest was stored, so the program
 * must send that choice too. Throws ApiError invalid_request.
 */
export function assertCallsKnown(
  log: readonly ItemMessage[],
  { stored, sent }: Record<'stored' | 'sent', readonly Item[]>,
): void {
  if (choicesIn(log.findLast(receiptOf)) === undefined) return;
  if (sent.some(({ isAnswer }) => isAnswer)) return;
  const known = new Set(stored.map(({ callId }) => callId));
  if (sent.every(({ callId }) => !callId || known.has(callId))) return;
  throw invalid(
    'messages',
    'The last answer had several choices, and the stored one lacks the call of this tool result. Send the chosen answer before its results.',
  );
}

/** A spoken choice has two digests, because a program may send back its words or its id. */
function digestsOf(message: ItemMessage): string[] {
  const words = bareAudioId(message) === undefined ? itemKeysOf([message]) : undefined;
  return [words, audioId(message)]
    .filter((name) => name !== undefined)
    .map((name) => hash('sha256', JSON.stringify(name), 'base64url').slice(0, DIGEST_CHARS));
}
