/**
 * Whether a program's history still has all that a summary of its log could say. Its texts must
 * contain the log's, in their order. It may add to them, and it may drop three things:
 *
 *   thinking                                 no summary has it
 *   the last words of a stopped answer       they never reached the program's page
 *   the passages around a question (RAG)     but only at once: a later cut may be a deletion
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
/** The characters of a stopped answer that the program must have kept, if it shows so many. */
const BEGINNING_CHARS = 16;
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
    return { stored, isWhole: end?.isWhole === true };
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
  return keepsAll(sent.slice(-since.length), since, keepsWithoutPassages);
}

function settledIn({ steps }: Exchange): string | undefined {
  return steps.map((step) => receiptOf(step)?.settled).findLast(Boolean);
}

/** Whether each of `stored` is kept by one of `sent`, in their order. */
function keepsAll<S, T>(
  sent: readonly S[],
  stored: readonly T[],
  isKept: (sent: S, stored: T) => boolean,
): boolean {
  let keptCount = 0;
  for (const each of sent) {
    const next = stored[keptCount];
    if (next !== undefined && isKept(each, next)) keptCount++;
  }
  return keptCount === stored.length;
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
  const storedTexts = stored.flatMap((message) => {
    const isStopped = receiptOf(message)?.isComplete === false;
    return textsOf([message]).map((text) => ({ text, isStopped }));
  });
  return keepsAll(textsOf(sent), storedTexts, (shown, { text, isStopped }) => {
    if (shown.includes(text)) return true;
    return isStopped && text.startsWith(shown.slice(0, BEGINNING_CHARS));
  });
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

/** Splits a history after its system prompt. An exchange ends where the way to the next question begins. */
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
