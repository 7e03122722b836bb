/**
 * Decides whether a program's own history can take the summary of its log. It can while it keeps
 * every exchange (kept-exchanges.ts). If it cannot, no summary is written either.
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
 * Passages fill the window long before the request. Summaries begin when the history takes this
 * share of the room that the newest question leaves.
 */
const DUE_SHARE = 0.75;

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
  return { settled: settledDigestOf(messages), unsummarised: obstacleOf(call, planned, settings) };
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
  const question = lastQuestionOf(messages);
  if (estimateTexts(question) >= budget) return 'crowded';
  if (own?.isExact === true || previous?.tooLongAt !== undefined) return undefined;
  const asked = estimate(question.map(({ parts }) => parts));
  const history = body.messageBytes / CHARS_PER_TOKEN - asked;
  return history < DUE_SHARE * (budget - asked) ? 'short' : undefined;
}
