/**
 * A fit is the token budget that the gateway derives from the context size of a model. A budget
 * that a client has set is stored beside the fit, and windows are cut to the smaller of the two.
 * Needs CALL_FORMAT.
 */
import { record, STRING, UINT, type ValueOf } from '../../../base/codec.ts';

export const MODEL_FIT = record({
  model: STRING,
  /** The model's context size in tokens; 0 if it is unknown and `budget` is a guess. */
  size: UINT,
  /** When a call showed that size, in milliseconds since the epoch; 0 if none did. */
  learntAt: UINT,
  /** The token budget that this size leaves for a window. */
  budget: UINT,
});
export interface ModelFit extends ValueOf<typeof MODEL_FIT> {}

/**
 * Means that no client has set a budget. Valid as the stored `givenBudget`, and as the
 * `tokenBudget` of a change of settings that carries a fit.
 */
export const NO_BUDGET = 0;

/** The effective budget. A guessed fit (`size` 0) never lowers a budget that a client has set. */
export function fittedBudget(
  given: number,
  { size, budget }: Pick<ModelFit, 'size' | 'budget'>,
): number {
  if (given === NO_BUDGET) return budget;
  return size === 0 ? given : Math.min(given, budget);
}
