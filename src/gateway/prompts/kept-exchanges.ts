/**
 * Whether a program's history still has all that a summary of its log could say. Its texts must
 * contain the log's, in their order. It may add to them, and it may drop three things:
 *
 *   thinking                                 no summary has it
 *   the last words of a stopped answer       they never reached its page, and may be all there is
 *   the passages around a question (RAG)     of the newest two only: a later cut may be a deletion
 *
 *   log       P1+Q1  <think>…A1   P2+Q2  A2 (stopped)
 *   request      Q1          A1      Q2  its beginning    P3+Q3     has it all
 *   request                          Q2  A2               P3+Q3     has dropped an exchange
 *
 * A receipt's `settled` is a digest of the turns that its request was found to have kept. If this
 * request begins with them, only the later turns are compared, and otherwise the whole log. So a
 * difference that has passed, or that dropped nothing, does not end the summaries.
 */
import { hash } from 'node:crypto';
import { nullIfUnreadable } from '../../base/errors.ts';
import { withoutThinking } from '../../messages/thinking.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { receiptOf } from '../end/receipt.ts';
import type { PlannedTurn } from '../find/finding.ts';
import { itemKeysOf, itemsOf } from '../plan/history.ts';
import { promptOf } from '../plan/log-changes.ts';
import { hasResults, isAnswer, isQuestion } from './cut-request.ts';

/** Messages that the log may have beyond twice the request's, such as passages and reasoning. */
const SLACK = 16;
/** The newest messages of the log that are compared. A history that has changed reads them at each call. */
const COMPARED_MAX = 512;
/** What a fast model writes while a stop is on its way: some 80 words. Spaces do not count. */
const IN_FLIGHT_CHARS = 400;
/** The newest questions that may lose their passages. Two, since one request may have differed. */
const RECENT_QUESTIONS = 2;
const DIGEST_CHARS = 8;
const ROLE = /^\w+: /;

type Messages = readonly ItemMessage[];

/** `question`: all messages between two steps. */
type Exchange = Record<'question' | 'steps', ItemMessage[]>;

export async function keepsExchanges(planned: PlannedTurn): Promise<boolean> {
  const { own, previous, messages, log } = planned;
  if (own?.anchor === undefined || previous === undefined) return false;
  const { seq, answer } = own.anchor;
  if (previous.chain === answer.chain) return true;
  const sent = exchangesOf(messages.slice(0, answer.end));
  const read = async (count: number) => {
    const end = await own.conversation.logEnd(log.messages.length + count).catch(nullIfUnreadable);
    const stored = exchangesOf(end?.messages.filter((message) => message.seq <= seq) ?? []);
    const isWhole = end?.isWhole === true;
    // The first exchange of a partial read may lack its question.
    return { stored: isWhole ? stored : stored.slice(1), isWhole };
  };

  // Nearly every call continues the one before, and needs only the last turn.
  const near = await read(2 * messagesOf(sent.slice(-1)).length + SLACK);
  if (keepsUnsettled(sent, near.stored)) return true;
  const count = Math.min(COMPARED_MAX, 2 * answer.end + SLACK);
  const { stored, isWhole } = near.isWhole ? near : await read(count);
  return keepsUnsettled(sent, stored) || (isWhole && keepsAll(sent, stored, keeps));
}

/** The `settled` of a request that keeps its exchanges: a digest of those before its question. */
export function settledDigestOf(request: Messages): string {
  return digestOf(exchangesOf(request).slice(0, -1));
}

export function lastQuestionOf(request: Messages): Messages {
  return exchangesOf(request).at(-1)?.question ?? [];
}

/** Whether the request begins with the turns that were settled last, and keeps those since. */
function keepsUnsettled(sent: readonly Exchange[], stored: readonly Exchange[]): boolean {
  const at = stored.findLastIndex((exchange) => settledIn(exchange) !== undefined);
  const since = at === -1 ? [] : stored.slice(at);
  const [first] = since;
  if (first === undefined || since.length > sent.length) return false;
  if (settledIn(first) !== digestOf(sent.slice(0, -since.length))) return false;
  const recent = since.slice(-RECENT_QUESTIONS);
  return keepsAll(sent.slice(-since.length), since, (shown, exchange) =>
    recent.includes(exchange) ? keepsWithoutPassages(shown, exchange) : keeps(shown, exchange),
  );
}

function settledIn({ steps }: Exchange): string | undefined {
  return steps.map((step) => receiptOf(step)?.settled).findLast(Boolean);
}

/** Whether each of `stored` is kept by one of `sent`, in their order. */
function keepsAll(
  sent: readonly Exchange[],
  stored: readonly Exchange[],
  isKept: typeof keeps,
): boolean {
  let from = 0;
  for (const exchange of stored) {
    const at = sent.findIndex((shown, i) => i >= from && isKept(shown, exchange));
    if (at === -1) return false;
    // If its answer may be absent, the same exchange of the request may have the next question too.
    from = keepsSteps([], exchange.steps) ? at : at + 1;
  }
  return true;
}

function keeps(sent: Exchange, stored: Exchange): boolean {
  return contains(sent.question, stored.question) && keepsSteps(sent.steps, stored.steps);
}

function keepsWithoutPassages(sent: Exchange, stored: Exchange): boolean {
  const isBare = textsOf(sent.question).length > 0 && contains(stored.question, sent.question);
  return (isBare && keepsSteps(sent.steps, stored.steps)) || keeps(sent, stored);
}

function contains(outer: Messages, inner: Messages): boolean {
  const whole = textsOf(outer).join('');
  return textsOf(inner).every((text) => whole.includes(text));
}

function keepsSteps(sent: Messages, stored: Messages): boolean {
  let rest = textsOf(sent);
  let missingChars = 0;
  for (const message of stored) {
    for (const text of textsOf([message])) {
      const at = rest.findIndex((shown) => shown.includes(text));
      if (at !== -1) rest = rest.slice(at + 1);
      else if (receiptOf(message)?.isComplete !== false) return false;
      else missingChars += text.length - longestBeginning(text, rest);
    }
  }
  return missingChars <= IN_FLIGHT_CHARS;
}

/** The length of the longest beginning that `text` has in common with one of `others`. */
function longestBeginning(text: string, others: readonly string[]): number {
  return others.reduce((longest, other) => {
    let length = 0;
    while (length < text.length && text[length] === other[length]) length++;
    return Math.max(longest, length);
  }, 0);
}

/** Each text, call and result, as a summary reads it. Programs change white space freely. */
function textsOf(messages: Messages): string[] {
  const texts = itemsOf(messages).map(({ key, isAnswer: isOfModel, callId }) => {
    if (callId !== undefined) return key;
    const text = key.replace(ROLE, '');
    return isOfModel ? withoutThinking(text) : text;
  });
  return texts.map((text) => text.replaceAll(/\s+/g, '')).filter((text) => text !== '');
}

/** Splits a history after its system prompt. An exchange is a question with its answers and tool results. */
function exchangesOf(history: Messages): Exchange[] {
  const exchanges: Exchange[] = [];
  let between: ItemMessage[] = [];
  const begin = (): void => {
    const last = exchanges.at(-1);
    if (last !== undefined && !between.some(isQuestion)) last.steps.push(...between);
    else exchanges.push({ question: between, steps: [] });
    between = [];
  };
  for (const message of history.slice(promptOf(history).length)) {
    if (!isAnswer(message) && !hasResults(message)) {
      between.push(message);
      continue;
    }
    begin();
    exchanges.at(-1)?.steps.push(message);
  }
  if (between.length > 0) begin();
  return exchanges;
}

function messagesOf(exchanges: readonly Exchange[]): Messages {
  return exchanges.flatMap(({ question, steps }) => [...question, ...steps]);
}

function digestOf(exchanges: readonly Exchange[]): string {
  const keys = itemKeysOf(messagesOf(exchanges));
  return hash('sha256', JSON.stringify(keys), 'base64url').slice(0, DIGEST_CHARS);
}
