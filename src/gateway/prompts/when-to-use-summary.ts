/**
 * Decides whether a program's own history can take the summary of its log. It can while it keeps
 * every exchange. Only the last question may come back shorter, without its retrieved passages:
 *
 *   log       P1+Q1  A1   P2+Q2  A2
 *   request      Q1  A1      Q2  A2   P3+Q3    takes the summary
 *   request                  Q2  A2   P3+Q3    takes none, and so none is written
 *
 * Each call compares one turn with the log, and the turns before it by the last receipt's digest.
 */
import { hash } from 'node:crypto';
import { nullIfUnreadable } from '../../base/errors.ts';
import { dialectOf } from '../../messages/dialects.ts';
import { UNSUMMARISED, type Unsummarised } from '../../messages/unsummarised.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { Turn } from '../call.ts';
import type { Receipt } from '../end/receipt.ts';
import type { PlannedTurn } from '../find/finding.ts';
import { CHARS_PER_TOKEN } from '../plan/budgets.ts';
import { itemKeysOf } from '../plan/history.ts';
import { promptOf, type WritePlan } from '../plan/log-changes.ts';
import type { CallSettings } from '../plan/settings.ts';
import {
  estimate,
  estimateTexts,
  hasResults,
  isAnswer,
  isCompaction,
  isQuestion,
} from './cut-request.ts';

/**
 * Passages fill the window long before the request. Summaries begin when the history takes this
 * share of the room that the newest question leaves.
 */
const DUE_SHARE = 0.75;
/** Messages that a stored turn may have beyond the request's, such as passages and reasoning. */
const SLACK = 16;
const DIGEST_CHARS = 8;
const ROLE = /^\w+: /;

type Messages = readonly ItemMessage[];
type SummaryUse = Pick<Receipt, 'settled' | 'unsummarised'>;

/** Members of the turn's receipt. None if the model gets the window, or the policy has no summaries. */
export async function summaryUseOf(
  call: Turn,
  planned: PlannedTurn,
  settings: CallSettings,
): Promise<SummaryUse> {
  const { own, messages } = planned;
  if (own === undefined || !hasSummaryPolicy(planned, settings)) return {};
  if (!own.isExact && !(await keepsExchanges(planned))) return { unsummarised: 'changed' };
  const settled = digestOf(lastTurnOf(messages).before);
  return { settled, unsummarised: obstacleOf(call, planned, settings) };
}

export function hasSummaryPolicy({ info }: PlannedTurn, settings: CallSettings): boolean {
  const policy = (settings.create ?? settings.change)?.policy ?? info?.policy;
  return policy?.strategy === 'summary';
}

/** The plan's messages, with the reason on the last one. */
export function withReason({ messages }: WritePlan, { unsummarised }: SummaryUse) {
  const last = messages.at(-1);
  if (last === undefined || unsummarised === undefined) return messages;
  return messages.with(-1, {
    ...last,
    metadata: { ...last.metadata, [UNSUMMARISED]: unsummarised },
  });
}

function obstacleOf(
  { cuts, body, destination }: Turn,
  { own, info, messages, previous }: PlannedTurn,
  { model, budget }: CallSettings,
): Unsummarised | undefined {
  if (cuts === 'never') return 'uncut';
  if (dialectOf(model, info?.dialect).alternates === true) return 'alternates';
  if (messages.some(isCompaction)) return 'compacted';
  // A history that is never recognised would pay for all its summaries at each call.
  const isNew = destination.kind === 'sought' && info === null && previous === undefined;
  if (isNew && messages.some(isAnswer)) return 'new';
  const { question } = lastTurnOf(messages);
  if (estimateTexts(question) >= budget) return 'crowded';
  if (own?.isExact === true || previous?.tooLongAt !== undefined) return undefined;
  const asked = estimate(question.map(({ parts }) => parts));
  const history = body.messageBytes / CHARS_PER_TOKEN - asked;
  return history < DUE_SHARE * (budget - asked) ? 'short' : undefined;
}

async function keepsExchanges({ own, previous, messages, log }: PlannedTurn): Promise<boolean> {
  if (own?.anchor === undefined || previous === undefined) return false;
  const { seq, answer } = own.anchor;
  if (previous.chain === answer.chain) return true;
  const sent = lastTurnOf(messages.slice(0, answer.end));
  if (previous.settled !== digestOf(sent.before)) return false;
  const count = log.messages.length + 2 * (sent.question.length + sent.steps.length) + SLACK;
  const end = await own.conversation.logEnd(count).catch(nullIfUnreadable);
  if (end === null) return false;
  const stored = lastTurnOf(end.messages.filter((message) => message.seq <= seq));
  return isWithin(sent.question, stored.question) && hasSteps(sent.steps, stored.steps);
}

function isWithin(question: Messages, stored: Messages): boolean {
  const whole = itemKeysOf(stored).join('\n');
  const keys = itemKeysOf(question);
  return keys.length > 0 && keys.every((key) => whole.includes(key.replace(ROLE, '')));
}

/** A program may add to an answer, such as its sources. */
function hasSteps(steps: Messages, stored: Messages): boolean {
  const keys = itemKeysOf(steps);
  return itemKeysOf(stored).every((key, i) => keys[i]?.startsWith(key));
}

/** Splits a history around its newest question, which has all messages between two steps. */
function lastTurnOf(history: Messages): Record<'before' | 'question' | 'steps', Messages> {
  const messages = history.slice(promptOf(history).length);
  const isStep = (message: ItemMessage) => isAnswer(message) || hasResults(message);
  const asked = messages.findLastIndex(isQuestion);
  const start = messages.findLastIndex((message, i) => i < asked && isStep(message)) + 1;
  const firstStep = messages.findIndex((message, i) => i > asked && isStep(message));
  const end = firstStep === -1 ? messages.length : firstStep;
  return {
    before: messages.slice(0, start),
    question: messages.slice(start, end),
    steps: messages.slice(end),
  };
}

function digestOf(messages: Messages): string {
  return hash('sha256', JSON.stringify(itemKeysOf(messages)), 'base64url').slice(0, DIGEST_CHARS);
}
