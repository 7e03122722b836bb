/** Parts that a provider's format leaves out, in the words of the command line and the console. */
import type { components } from '../../../sdk/src/client/api.ts';

export type Omitted = NonNullable<components['schemas']['Explanation']['omitted']>[number];

const REASONS: Readonly<Record<Omitted['reason'], string>> = {
  prefix_changed: 'Thinking that is no longer valid: the conversation before it has changed.',
  not_accepted:
    'Reasoning that this API cannot read: from another API, or not signed or encrypted.',
  unfinished: 'From an answer that the model did not finish, or whose rest is not sent.',
  reasoning_missing: 'Valid only after its reasoning, which is not sent.',
};

/** Each reason with the places of its parts. */
export function byReason(omitted: readonly Omitted[]): { reason: string; places: string[] }[] {
  return [...new Set(omitted.map(({ reason }) => reason))].map((code) => ({
    // A newer server may have more reasons.
    reason: REASONS[code] ?? code,
    places: omitted.filter(({ reason }) => reason === code).map(placeOf),
  }));
}

function placeOf({ seq, index, type }: Omitted): string {
  return `${seq === null ? 'summary' : `#${seq}`} part ${index + 1} (${type})`;
}
