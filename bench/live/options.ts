/** Command line of `live`. */
import { parseArgs } from 'node:util';
import { checkoutAt, LIVE_SUBJECTS, type Subject } from '../applications/subjects.ts';
import { named, whole, wholes } from '../program.ts';

export const USAGE = `npm run bench -- live [options]

  --answers N,N     answers at once (20,100,400,1000)
  --subjects A,B    client, redis, answer, resumable-stream, python, python-redis (all)
  --runs N          interleaved runs; the tables show medians (5)
  --tokens N        tokens of an answer (400)
  --nodes N         nodes of the store (3)
  --against DIR     also measures the nodes and clients of another checkout
  --beside          measures plain appends and window reads, alone and beside the answers;
                    the defaults are then --answers 400 --subjects client
  --profile DIR     writes CPU profiles of the nodes and the JavaScript applications
`;

/** The subjects on the store again, with the nodes and the clients of another checkout. */
function inCheckout(subjects: readonly Subject[], path: string): Subject[] {
  const checkout = checkoutAt(path);
  if (checkout === null) throw new Error(`--against: ${path} is no checkout`);
  return subjects
    .filter(({ servers }) => servers === undefined)
    .map((subject) => ({ ...subject, ...checkout, name: `${subject.name} of ${path}` }));
}

export function parseOptions(args: string[]) {
  const { values } = parseArgs({
    args,
    options: {
      answers: { type: 'string' },
      subjects: { type: 'string' },
      runs: { type: 'string', default: '5' },
      tokens: { type: 'string', default: '400' },
      nodes: { type: 'string', default: '3' },
      against: { type: 'string' },
      beside: { type: 'boolean', default: false },
      profile: { type: 'string' },
    },
  });
  const { against, beside, answers = beside ? '400' : '20,100,400,1000' } = values;
  const list = values.subjects ?? (beside ? 'client' : undefined);
  const subjects = list === undefined ? LIVE_SUBJECTS : named('subjects', list, LIVE_SUBJECTS);
  for (const { name, servers, missing } of subjects) {
    if (beside && servers)
      throw new Error(`--beside measures the store, and ${name} runs on Redis`);
    if (missing) throw new Error(`${name} needs packages. Run: ${missing}`);
  }
  return {
    loads: wholes('answers', answers),
    subjects: [...subjects, ...(against === undefined ? [] : inCheckout(subjects, against))],
    runs: whole('runs', values.runs),
    tokens: whole('tokens', values.tokens),
    nodes: whole('nodes', values.nodes),
    isBeside: beside,
    profileDirectory: values.profile ?? null,
  };
}
