/**
 * Unfinished usage: the counts that a stream had told when it was stopped or broke off. The input is
 * known, and the output is too small. The call keeps its counts, and the bill has it as unmeasured.
 */
import type { JsonObject } from '../base/json.ts';
import { chargeOf, isMeasured, type Pass, type Usage } from '../contexts/index.ts';

/** The member of a usage object that marks it, and the unit that marks the call's first pass. */
export const UNFINISHED = 'unfinished';

export function asUnfinished(usage: JsonObject): JsonObject {
  return { ...usage, [UNFINISHED]: true };
}

export function isUnfinished(passes: readonly Pass[] = []): boolean {
  return passes[0]?.units.some(({ name }) => name === UNFINISHED) === true;
}

/** Whether the call's whole size, or its charge, is known. */
export function isFinal(usage: Usage): boolean {
  if (chargeOf(usage) !== undefined) return true;
  return isMeasured(usage) && !isUnfinished(usage.details?.billing?.passes);
}
