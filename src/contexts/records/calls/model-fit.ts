/**
 * The gateway fits a context to its model. The budget that somebody has set is kept beside the
 * fit, and windows are cut to the smaller of the two. Needs CALL_FORMAT.
 */
import { record, STRING, UINT, type ValueOf } from '../../../base/codec.ts';

export const MODEL_FIT = record({
  model: STRING,
  /** The tokens that the model takes; 0 if they are only guessed. */
  size: UINT,
  /** When a call showed that size, in milliseconds since the epoch; 0 if none did. */
  learntAt: UINT,
  /** The room that it leaves for a window. */
  budget: UINT,
});
export interface ModelFit extends ValueOf<typeof MODEL_FIT> {}

/** As `tokenBudget` of a change that has a fit, and as `givenBudget`: nobody has set a budget. */
export const NO_BUDGET = 0;

/** The budget in force. A guess does not bound a budget that somebody has set. */
export function fittedBudget(
  given: number,
  { size, budget }: Pick<ModelFit, 'size' | 'budget'>,
): number {
  if (given === NO_BUDGET) return budget;
  return size === 0 ? given : Math.min(given, budget);
}
