/**
 * Follows the choice that a program has taken, at an application's URL. The index has room for the
 * fingerprints of one choice, so an answer with several is also indexed by its question. Its receipt
 * then tells whether the request has one of them (plan/choices.ts).
 */
import { SPELLING } from '../../providers/index.ts';
import type { MarkHit, StoredMessage } from '../../service/index.ts';
import { choicesIn, receiptOf, withChain } from '../end/receipt.ts';
import { answerBefore, isChoiceOf } from '../plan/choices.ts';
import { bareAudioId, withTranscripts } from '../plan/spoken-answers.ts';
import { withSpelling, type SentMessage } from '../protocols/spelling.ts';
import type { HistoryHasher, SentAnswer } from './fingerprints.ts';
import { nullIfGone, type StoredConversation } from './stored-conversation.ts';

/** Most answers to one question that are read. The nodes' index has no more; the archive's may. */
const READS_MAX = 32;

interface ChoiceSearch {
  readonly hasher: HistoryHasher;
  /** All messages of the request. */
  readonly messages: readonly SentMessage[];
  readonly lookUp: (keys: readonly string[]) => Promise<MarkHit[]>;
  readonly conversationOf: (context: string) => StoredConversation;
}

/** The hits of `keys`, and those of the request's newest stored answer if that was one of several. */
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

/** Turns hits of an answer's question into those that it would have if each choice were indexed. */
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

/** The stored answer with another choice as its content. An edit keeps its seq, to which the index leads. */
export function withChoice(stored: StoredMessage, choice: SentMessage, answer: SentAnswer) {
  const [spoken = choice] = withTranscripts([stored], [choice]);
  const { role, parts, metadata: spelling } = withSpelling(spoken);
  const { [SPELLING]: _, ...metadata } = stored.metadata ?? {};
  const hasHistory =
    receiptOf(stored)?.chain !== undefined && choicesIn(stored)?.history === answer.history;
  const edited = { role, parts, metadata: { ...metadata, ...spelling } };
  return withChain(edited, hasHistory ? answer.chain : undefined);
}
