/**
 * The first messages: those of the user before the first answer, where agents put a project's
 * rules. A policy can pin them, up to a share of the budget. UnitSet enforces it.
 *
 * Only messages of the window are read, because others may be archived. So a gap could hide the
 * first answer, unless a cut has recorded in `firstMessagesEnd` that it comes later.
 */
import { forEachSeq } from '../../base/seq-ranges.ts';
import { CALIBRATION_ONE, type Cost, type Policy } from '../records/budget.ts';
import { inWindow, type WindowState } from '../records/window-state.ts';
import { isOfModel, isQuestion } from './floor.ts';
import type { RowSource } from './window-items.ts';

/** Of the budget, and of the policy's limit. */
const SHARE_MAX = 0.25;
/** Messages after the system prompt that are examined. */
const EXAMINED_MAX = 64;

export interface FirstMessages {
  /** The pinned ones, ascending. */
  readonly seqs: readonly number[];
  /** Their counted tokens, as stored. */
  readonly tokens: number;
  /** The log has no answer before this seq. 0 if the policy pins none. */
  readonly end: number;
}

export const NO_FIRST_MESSAGES: FirstMessages = { seqs: [], tokens: 0, end: 0 };

export interface FirstMessagesInput {
  readonly window: WindowState;
  readonly lastSeq: number;
  readonly leadingSeq: number;
  readonly policy: Policy;
  /** In the provider's tokens. */
  readonly budget: number;
  readonly cost: Cost;
}

/** Takes them in order, and skips each that does not fit beside the earlier ones. */
export function findFirstMessages(source: RowSource, input: FirstMessagesInput): FirstMessages {
  const { window, lastSeq, leadingSeq, policy, budget, cost } = input;
  if (policy.pinsFirstMessages !== true) return NO_FIRST_MESSAGES;
  const tokensMax = (budget * SHARE_MAX * CALIBRATION_ONE) / cost.calibration;
  const countMax = Math.floor(policy.limit * SHARE_MAX);
  const examined: number[] = [];
  const current = source.firstCurrent(leadingSeq + 1, lastSeq + 1, EXAMINED_MAX);
  forEachSeq(current, (seq) => examined.push(seq));

  const first = { seqs: [] as number[], tokens: 0, end: leadingSeq + 1 };
  for (const seq of examined) {
    const row = inWindow(window, seq) ? source.peek(seq) : null;
    const mayBeAnswer = row === null ? seq >= (window.firstMessagesEnd ?? 0) : isOfModel(row);
    if (mayBeAnswer) break;
    first.end = seq + 1;
    if (row === null || !isQuestion(row) || row.calls) continue;
    if (first.tokens + row.tokens > tokensMax || first.seqs.length === countMax) continue;
    first.seqs.push(seq);
    first.tokens += row.tokens;
  }
  return first;
}
