/**
 * Checks that the history in a request still has everything that a summary of the log could
 * mention. Otherwise the summary could bring back text that the program has deleted. The request
 * must contain the log's texts, in order. It may add text, and it may drop three things:
 *
 *   thinking                             summaries never include it
 *   the last words of a stopped answer   the program never received them, and they may be all of it
 *   the passages around a question (RAG) only in the newest two: a later change may be a deletion
 *
 *   log       P1+Q1  <think>…A1   P2+Q2  A2 (stopped)
 *   request      Q1          A1      Q2  its beginning    P3+Q3     has it all
 *   request                          Q2  A2               P3+Q3     has dropped an exchange
 *
 * A receipt's `settled` is a digest of the turns that passed this check in its request. If a later
 * request begins with those turns, only the turns after them are compared. Otherwise the whole log
 * is. So a temporary difference, or one that dropped nothing, does not disable summaries for good.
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

/**
 * A read of the log takes twice as many messages as it compares from the request, plus this margin,
 * because the log may also have passages and reasoning.
 */
const SLACK = 16;
/**
 * The most messages that are read from the log's end for the comparison. It is bounded because a
 * history that has changed repeats this read in every call.
 */
const COMPARED_MAX = 512;
/**
 * The characters that a request may lack of stopped answers, without white space. A fast model
 * writes about this much (80 words) between the user's stop and its arrival at the gateway.
 */
const IN_FLIGHT_CHARS = 400;
/**
 * The number of newest questions that a request may send without their retrieved passages. It is
 * two, so that the check survives one differing request in between.
 */
const RECENT_QUESTIONS = 2;
const DIGEST_CHARS = 8;
const ROLE = /^\w+: /;

type Messages = readonly ItemMessage[];

/**
 * A question and its steps (answers and tool results). `question` has all messages between the
 * previous step and the first of these.
 */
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

/** Computes a receipt's `settled`: a digest of the request's exchanges before its last question. */
export function settledDigestOf(request: Messages): string {
  return digestOf(exchangesOf(request).slice(0, -1));
}

export function lastQuestionOf(request: Messages): Messages {
  return exchangesOf(request).at(-1)?.question ?? [];
}

/**
 * Whether the request begins with the turns of the newest `settled` digest in the log, and also
 * keeps every stored exchange after them.
 */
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

/** Whether every stored exchange is kept by some sent exchange, in the same order. */
function keepsAll(
  sent: readonly Exchange[],
  stored: readonly Exchange[],
  isKept: typeof keeps,
): boolean {
  let from = 0;
  for (const exchange of stored) {
    const at = sent.findIndex((shown, i) => i >= from && isKept(shown, exchange));
    if (at === -1) return false;
    // If the request may lack this whole answer, as after an early stop, this question and the next
    // are adjacent there and form one exchange. So match the next against `at` again.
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

/** The length of the longest common prefix of `text` and any of `others`. */
function longestBeginning(text: string, others: readonly string[]): number {
  return others.reduce((longest, other) => {
    let length = 0;
    while (length < text.length && text[length] === other[length]) length++;
    return Math.max(longest, length);
  }, 0);
}

/**
 * The texts, tool calls and results of the messages, for comparison. Thinking is removed because
 * summaries ignore it, and white space because programs change it freely.
 */
function textsOf(messages: Messages): string[] {
  const texts = itemsOf(messages).map(({ key, isAnswer: isOfModel, callId }) => {
    if (callId !== undefined) return key;
    const text = key.replace(ROLE, '');
    return isOfModel ? withoutThinking(text) : text;
  });
  return texts.map((text) => text.replaceAll(/\s+/g, '')).filter((text) => text !== '');
}

/**
 * Splits a history, without its system prompt, into exchanges: each is a question with its answers
 * and tool results.
 */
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
