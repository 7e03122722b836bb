/**
 * Decides whether the log's summary may be inserted into a history that the program keeps. That is
 * allowed while the history keeps every exchange (kept-exchanges.ts). Otherwise no summary is
 * written either, since it would never be sent.
 */
import { dialectOf } from '../../messages/dialects.ts';
import { UNSUMMARISED, type Unsummarised } from '../../messages/unsummarised.ts';
import type { Turn } from '../call.ts';
import type { Receipt } from '../end/receipt.ts';
import type { PlannedTurn } from '../find/finding.ts';
import { CHARS_PER_TOKEN } from '../plan/budgets.ts';
import type { WritePlan } from '../plan/log-changes.ts';
import type { CallSettings } from '../plan/settings.ts';
import { estimate, estimateTexts, isAnswer, isCompaction } from './cut-request.ts';
import { keepsExchanges, lastQuestionOf, settledDigestOf } from './kept-exchanges.ts';

/**
 * Summaries begin when the request's history takes this share of the budget that the newest
 * question leaves. The window's size is no guide: the log keeps the retrieved passages that the
 * program drops, so the window fills up long before the request does.
 */
const DUE_SHARE = 0.75;

type SummaryUse = Pick<Receipt, 'settled' | 'unsummarised'>;

/**
 * Returns the receipt members that say whether the request can use a summary, and if not, why.
 * Empty if the store keeps the history, or if the policy has no summaries.
 */
export async function summaryUseOf(
  call: Turn,
  planned: PlannedTurn,
  settings: CallSettings,
): Promise<SummaryUse> {
  const { own, messages } = planned;
  if (own === undefined || !hasSummaryPolicy(planned, settings)) return {};
  if (!own.isExact && !(await keepsExchanges(planned))) return { unsummarised: 'changed' };
  return { settled: settledDigestOf(messages), unsummarised: obstacleOf(call, planned, settings) };
}

export function hasSummaryPolicy({ info }: PlannedTurn, settings: CallSettings): boolean {
  const policy = (settings.create ?? settings.change)?.policy ?? info?.policy;
  return policy?.strategy === 'summary';
}

/**
 * Returns the plan's messages. If no summary can be used, the reason is added to the metadata of
 * the last message, where it stops the job that writes summaries.
 */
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
  // A new conversation that already has answers may come from a program whose history is never
  // recognised. Each of its calls would start a conversation and pay for its summaries, so wait
  // until a second call continues this one.
  const isNew = destination.kind === 'sought' && info === null && previous === undefined;
  if (isNew && messages.some(isAnswer)) return 'new';
  const question = lastQuestionOf(messages);
  if (estimateTexts(question) >= budget) return 'crowded';
  if (own?.isExact === true || previous?.tooLongAt !== undefined) return undefined;
  const asked = estimate(question.map(({ parts }) => parts));
  const history = body.messageBytes / CHARS_PER_TOKEN - asked;
  return history < DUE_SHARE * (budget - asked) ? 'short' : undefined;
}
