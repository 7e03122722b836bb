/** `usage`: learns from a provider's report what windows of this context cost (budget.ts). */
import { countedBudget, learnCost, needsCompaction, sameUsage, usedTokens } from './budget.ts';
import type { Cost, Usage } from './budget.ts';
import type { CommandOf } from './commands.ts';
import type { ContextHeader } from './context-record.ts';
import { withCall } from './costs.ts';
import { projectView } from './fit-window.ts';
import { answer, refuse, windowEvent } from './outcome.ts';
import type { Outcome, Target } from './outcome.ts';
import { revisionWrite, windowAt } from './window-history.ts';
import type { WindowView } from './window-history.ts';

/** As the largest token budget. */
export const USAGE_TOKENS_MAX = 1_000_000_000;
/** Reports kept of a context: two odd ones among five change nothing. */
const REPORTS_MAX = 5;
/** A cost that differs by less than this share (1/32) changes nothing, so that steady reports keep the revision. */
const SLACK = 32;

export function reportUsage(target: Target, { type, version, inputTokens, outputTokens, cachedTokens, toolTokens }: CommandOf<'usage' | 'model_call'>): Outcome {
  const isValid = inputTokens >= 1 && Math.max(inputTokens, outputTokens) <= USAGE_TOKENS_MAX && Math.max(toolTokens, cachedTokens) <= inputTokens;
  if (!isValid) return refuse('invalid_command');
  const view = windowAt(target.rows, target.context, version);
  if (view === null) return refuse('context_not_found');
  if ('code' in view) return answer({ ok: false, ...view });
  const usage: Usage = { version, inputTokens, outputTokens, cachedTokens, toolTokens };
  const outcome = calibrate(target, view, usage);
  return type === 'model_call' ? withCall(outcome, target, { usage, view }) : outcome;
}

function calibrate({ rows, context, header: before, config, stampMs }: Target, view: WindowView, lastUsage: Usage): Outcome {
  const { inputTokens, toolTokens } = lastUsage;
  const { window, settings } = view;
  // A window within its budget is answered whole, and its sum is known.
  const isWhole = window.tokens <= countedBudget(settings.tokenBudget, settings);
  const counted = isWhole ? window.tokens : projectView(rows, context, view, { budgetTokens: null, full: false }).countedTokens;
  const report = { counted, charged: inputTokens - toolTokens };
  const isSame = before.lastUsage !== null && sameUsage(before.lastUsage, lastUsage);
  const header: ContextHeader = { ...before, lastUsage };
  const last = header.reports.at(-1);
  const isRepeated = last?.counted === counted && last.charged === report.charged;
  // A window without counted tokens tells nothing.
  if (counted === 0) return { ...answerWith(header, false), header: isSame ? null : header };
  const reports = isRepeated ? header.reports : [...header.reports.slice(1 - REPORTS_MAX), report];
  const learned = learnCost(reports, header.calibration);
  const cost: Cost = { calibration: learned.calibration, fixedTokens: learned.fixedTokens + toolTokens };
  if (isNear(cost.calibration, header.calibration) && isNear(usedTokens(counted, cost), usedTokens(counted, header))) {
    return { ...answerWith(header, false), header: isRepeated && isSame ? null : { ...header, reports } };
  }
  const next: ContextHeader = { ...header, ...cost, reports, configRevision: header.configRevision + 1, updatedAt: stampMs };
  const event = windowEvent(context, next, config, needsCompaction(config, header.window.tokens, header));
  return { ...answerWith(next, true), events: [event], writes: [revisionWrite(context, next, config)], header: next };
}

function answerWith({ calibration, fixedTokens }: Cost, changed: boolean): Outcome {
  return answer({ ok: true, type: 'usage', calibration, fixedTokens, changed });
}

function isNear(value: number, present: number): boolean {
  return Math.abs(value - present) * SLACK <= present;
}
