/**
 * Rules that choose a conversation from the index hits of a request's fingerprints. They are pure:
 * app-scope.ts does the lookups. A hit names a fingerprint (`mark`), a context, and the seq of the
 * stored answer.
 */
import type { ItemMessage } from '../../providers/index.ts';
import type { MarkHit } from '../../service/index.ts';
import { itemsOf } from '../plan/history.ts';
import type { LogEnd } from '../plan/log-changes.ts';
import { detachedKeyOf, indexKeysOf, type SentAnswer } from './fingerprints.ts';

const EXACT_MATCHES_MAX = 4;
/**
 * Minimum length for a question to match as a substring of another question. A shorter text may
 * occur there by chance.
 */
const WRAPPED_CHARS_MIN = 8;

/** A point where request and log line up: an answer of the request, and its last seq in the log. */
export interface Anchor {
  readonly answer: SentAnswer;
  readonly seq: number;
}

export interface Candidate {
  readonly context: string;
  /** Ordered by the request's answers, newest first. */
  readonly anchors: readonly Anchor[];
  /**
   * False if only the text of one answer matched. The program may have that text from elsewhere,
   * such as a cache, so the stored log must confirm the match.
   */
  readonly isConfirmed: boolean;
}

/**
 * Conversations that have had exactly the history up to this answer, first those that still end
 * with it. If two chats have equal histories, a request may take either conversation. That is
 * harmless: their contents are equal, and the other chat's next request takes the remaining one.
 */
export function exactMatches(answer: SentAnswer, hits: readonly MarkHit[]): Candidate[] {
  const equal = hits.filter(({ mark }) => mark === answer.exact);
  return equal
    .toSorted((a, b) => Number(b.isLast) - Number(a.isLast))
    .slice(0, EXACT_MATCHES_MAX)
    .map(({ context, seq }) => ({ context, anchors: [{ answer, seq }], isConfirmed: true }));
}

/**
 * The single conversation that the request's answers point to; null if none or several do. Only
 * this one may be rewound or forked for the request.
 *
 * Each answer counts with the first of `exact` (if distinctive), `answerOnly` and `beforeAnswer`
 * that has hits. The newest answer with hits gives the candidates. Each older answer narrows them
 * down, and is ignored if it would leave none.
 */
export function uniqueMatch(
  answers: readonly SentAnswer[],
  hits: readonly MarkHit[],
): Candidate | null {
  const hitsByAnswer = answers.map((answer) =>
    firstHits(
      [answer.isDistinctive ? answer.exact : null, answer.answerOnly, answer.beforeAnswer],
      hits,
    )
      .toSorted((a, b) => b.seq - a.seq)
      .map((hit) => ({ ...hit, answer })),
  );
  let contexts = new Set<string>();
  for (const each of hitsByAnswer) {
    const own = new Set(each.map(({ context }) => context));
    const common = contexts.size === 0 ? own : new Set([...own].filter((id) => contexts.has(id)));
    if (common.size > 0) contexts = common;
  }
  const [context, other] = contexts;
  if (context === undefined || other !== undefined) return null;
  const anchors = hitsByAnswer.flat().filter((hit) => hit.context === context);
  const agreeing = new Set(anchors.map(({ answer }) => answer));
  const hasHistory = anchors.some(({ mark, answer }) => mark !== answer.answerOnly);
  return { context, anchors, isConfirmed: hasHistory || agreeing.size > 1 };
}

/** Conversations that have had the longest distinctive beginning of the request's history. */
export function longestHistoryMatches(
  answers: readonly SentAnswer[],
  hits: readonly MarkHit[],
): string[] {
  return firstHits(historyKeysOf(answers), hits).map(({ context }) => context);
}

/** The keys of the distinctive beginnings of a history, the longest first. */
export function historyKeysOf(answers: readonly SentAnswer[]): string[] {
  const distinctive = answers.filter(({ isDistinctive }) => isDistinctive);
  const keys = distinctive.flatMap((answer) => [
    answer.exact,
    detachedKeyOf(answer),
    answer.beforeAnswer,
  ]);
  return keys.filter((key) => key !== null);
}

/**
 * Conversations that have two of the request's answers, as after the program has trimmed its
 * history. A single one may be a stock phrase.
 */
export function sharingAnswers(answers: readonly SentAnswer[], hits: readonly MarkHit[]): string[] {
  const byContext = Map.groupBy(hits, ({ context }) => context);
  return [...byContext].flatMap(([context, own]) => {
    const keys = new Set<string | null>(answers.map(({ answerOnly }) => answerOnly));
    const shared = new Set(own.map(({ mark }) => mark).filter((mark) => keys.has(mark)));
    return shared.size > 1 ? context : [];
  });
}

/** The request's newest answer that the store knows by any fingerprint. */
export function newestKnown(answers: readonly SentAnswer[], hits: readonly MarkHit[]) {
  return answers.find(
    (answer) => firstHits([...indexKeysOf(answer), detachedKeyOf(answer)], hits).length > 0,
  );
}

/** The request's newest answer that the store has recorded with the same history. */
export function newestRecorded(answers: readonly SentAnswer[], hits: readonly MarkHit[]) {
  const keys = new Set(hits.map(({ mark }) => mark));
  return answers.find((answer) => keys.has(answer.exact) || keys.has(detachedKeyOf(answer)));
}

/**
 * Moves an anchor back to its question. A program may send one question twice at once, as to a
 * guardrail and to the chat's model. If the other call came first, the log has the other answer,
 * which this request replaces. Undefined if the log lacks that question.
 */
export function anchorAtQuestion(
  { answer, seq }: Anchor,
  log: LogEnd,
  sent: readonly ItemMessage[],
) {
  const stored = upToQuestion(log.messages.filter((message) => message.seq < seq));
  const asked = upToQuestion(sent.slice(0, answer.end));
  if (!answerSameQuestion(stored, asked)) return undefined;
  return { answer: { ...answer, end: asked.length }, seq: stored.at(-1)?.seq ?? 0 };
}

function upToQuestion<T extends ItemMessage>(messages: readonly T[]): T[] {
  return messages.slice(0, messages.findLastIndex(({ role }) => role !== 'assistant') + 1);
}

/**
 * Whether both histories have the same last question. One may contain the other, because programs
 * wrap a question, for example in retrieved documents.
 */
export function answerSameQuestion(a: readonly ItemMessage[], b: readonly ItemMessage[]): boolean {
  const [shorter = '', longer = ''] = [a, b]
    .map(lastQuestionOf)
    .toSorted((x, y) => x.length - y.length);
  return (
    shorter !== '' &&
    (shorter === longer || (shorter.length >= WRAPPED_CHARS_MIN && longer.includes(shorter)))
  );
}

function lastQuestionOf(messages: readonly ItemMessage[]): string {
  const key = itemsOf(messages).findLast(({ isAnswer }) => !isAnswer)?.key ?? '';
  return key.replace(/^user: /, '');
}

/** The hits of the first key that has any. */
function firstHits(keys: readonly (string | null)[], hits: readonly MarkHit[]): MarkHit[] {
  const first = keys.find((own) => hits.some(({ mark }) => mark === own));
  return hits.filter(({ mark }) => mark === first);
}
