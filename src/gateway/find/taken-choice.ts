/**
 * Finds the conversation at an application's URL when an answer had several choices, and the
 * program may have continued with any of them. The index holds the fingerprints of only one choice,
 * so such an answer is also indexed by its question. The answer's receipt then tells whether the
 * request contains one of the choices (plan/choices.ts).
 */
import { SPELLING } from '../../providers/index.ts';
import type { MarkHit, StoredMessage } from '../../service/index.ts';
import { choicesIn, receiptOf, withChain } from '../end/receipt.ts';
import { answerBefore, isChoiceOf } from '../plan/choices.ts';
import { bareAudioId, withTranscripts } from '../plan/spoken-answers.ts';
import { withSpelling, type SentMessage } from '../protocols/spelling.ts';
import type { HistoryHasher, SentAnswer } from './fingerprints.ts';
import { nullIfGone, type StoredConversation } from './stored-conversation.ts';

/**
 * Limit on the stored answers that are read for one question. The nodes' index never returns more,
 * but the archive's index may.
 */
const READS_MAX = 32;

interface ChoiceSearch {
  readonly hasher: HistoryHasher;
  /** All messages of the request. */
  readonly messages: readonly SentMessage[];
  readonly lookUp: (keys: readonly string[]) => Promise<MarkHit[]>;
  readonly conversationOf: (context: string) => StoredConversation;
}

/**
 * Looks up `keys` in the index. If the request's newest stored answer was one of several choices,
 * adds the hits for that choice.
 */
export async function lookUpWithChoices(keys: readonly string[], search: ChoiceSearch) {
  const { hasher, messages, lookUp } = search;
  const questions = hasher.answers.map(({ end }) =>
    hasher.questionBefore(messages, end - answerBefore(messages, end).length),
  );
  const all = await lookUp([...keys, ...new Set(questions.filter((key) => key !== undefined))]);
  const hits = all.filter(({ mark }) => !questions.includes(mark));
  for (const [i, answer] of hasher.answers.entries()) {
    if (hits.some(({ mark }) => mark === answer.exact)) break;
    const asked = all.filter(({ mark }) => mark === questions[i]);
    const found = await hitsOfChoice(answer, asked, search);
    if (found.length > 0) return [...hits, ...found];
  }
  return hits;
}

/**
 * Takes the index hits for the question before `answer`, and keeps those whose stored answer had
 * `answer` among its choices. Returns them under the fingerprints of `answer`, as if that choice
 * had been indexed itself.
 */
async function hitsOfChoice(
  answer: SentAnswer,
  hits: readonly MarkHit[],
  { hasher: { prompt }, messages, conversationOf }: ChoiceSearch,
): Promise<MarkHit[]> {
  const sent = answerBefore(messages, answer.end);
  const likeliest = hits.toSorted((a, b) => Number(b.isLast) - Number(a.isLast));
  const reads = likeliest.slice(0, READS_MAX).map(async (hit) => {
    const stored = await conversationOf(hit.context).message(hit.seq).catch(nullIfGone);
    const taken = stored && sent.find((message) => isChoiceOf(stored, message));
    if (!stored || !taken) return [];
    const choices = choicesIn(stored);
    const hasHistory = choices?.history === answer.history && choices.prompt === prompt;
    const isExact = hasHistory || bareAudioId(taken) !== undefined;
    const marks = [isExact ? answer.exact : null, answer.answerOnly];
    return marks.filter((mark) => mark !== null).map((mark) => ({ ...hit, mark }));
  });
  return (await Promise.all(reads)).flat();
}

/**
 * Builds the edit that replaces a stored answer's content by the choice that the program took. An
 * edit keeps the message's seq, so the index entries that point to it stay valid.
 */
export function withChoice(stored: StoredMessage, choice: SentMessage, answer: SentAnswer) {
  const [spoken = choice] = withTranscripts([stored], [choice]);
  const { role, parts, metadata: spelling } = withSpelling(spoken);
  const { [SPELLING]: _, ...metadata } = stored.metadata ?? {};
  const hasHistory =
    receiptOf(stored)?.chain !== undefined && choicesIn(stored)?.history === answer.history;
  const edited = { role, parts, metadata: { ...metadata, ...spelling } };
  return withChain(edited, hasHistory ? answer.chain : undefined);
}
