/** Command line of `live`. */
import { checkoutAt, LIVE_SUBJECTS, type Subject } from '../applications/subjects.ts';
import {
  flag,
  listOf,
  oneOf,
  optional,
  positive,
  PROFILE,
  toggle,
  whole,
  type Values,
} from '../flags.ts';

export const FLAGS = {
  answers: optional(listOf(whole), 'answers at once (20,100,400,1000; with --beside 400)'),
  subjects: optional(
    listOf(oneOf(LIVE_SUBJECTS)),
    `${LIVE_SUBJECTS.map(({ name }) => name).join()} (all; with --beside client)`,
  ),
  runs: flag(whole, '5', 'interleaved runs; the tables show medians'),
  tokens: flag(whole, '400', 'tokens of an answer'),
  nodes: flag(whole, '3', 'nodes of the store'),
  warmup: flag(positive, '30', 'seconds of load on each subject before its first run'),
  against: optional(String, 'another checkout, whose nodes and clients are measured too'),
  beside: toggle('measures plain appends and window reads, alone and beside the answers'),
  profile: PROFILE,
};

/** The subjects on the store again, with the nodes and the clients of another checkout. */
function inCheckout(subjects: readonly Subject[], path: string): Subject[] {
  const checkout = checkoutAt(path);
  if (checkout === null) throw new Error(`--against: ${path} is no checkout`);
  return subjects
    .filter(({ servers }) => servers === undefined)
    .map((subject) => ({ ...subject, ...checkout, name: `${subject.name} of ${path}` }));
}

export function optionsOf(values: Values<typeof FLAGS>) {
  const { against, beside, answers = beside ? [400] : [20, 100, 400, 1000] } = values;
  const subjects =
    values.subjects ?? LIVE_SUBJECTS.filter(({ name }) => !beside || name === 'client');
  for (const { name, servers, missing } of subjects) {
    if (beside && servers)
      throw new Error(`--beside measures the store, and ${name} runs on Redis`);
    if (missing) throw new Error(`${name} needs packages. Run: ${missing}`);
  }
  return {
    ...values,
    loads: answers,
    subjects: [...subjects, ...(against === undefined ? [] : inCheckout(subjects, against))],
    isBeside: beside,
    profileDirectory: values.profile ?? null,
  };
}
