/** Command line of `live`. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { allSubjects, inCheckout, type Subject } from './subjects.ts';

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

export interface Options {
  readonly answers: readonly number[];
  readonly subjects: readonly Subject[];
  readonly runs: number;
  readonly tokens: number;
  readonly nodes: number;
  readonly isBeside: boolean;
  readonly profileDirectory: string | null;
}

function count(option: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text))
    throw new Error(`--${option}: "${text}" is no whole number above 0`);
  return Number(text);
}

function subjectsOf(list: string | undefined, isBeside: boolean): Subject[] {
  const all = allSubjects();
  const known = all.map(({ name }) => name);
  const names = list?.split(',') ?? (isBeside ? ['client'] : known);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new Error(`--subjects: "${unknown}" is none of ${known.join(', ')}`);
  const chosen = all.filter(({ name }) => names.includes(name));
  for (const { name, counterpart, missing } of chosen) {
    if (isBeside && counterpart === null)
      throw new Error(`--beside measures the store, and ${name} runs on Redis`);
    if (missing !== null) throw new Error(`${name} needs packages. Run: ${missing}`);
  }
  return chosen;
}

export function parseOptions(args: string[]): Options {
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
  if (against !== undefined && !existsSync(join(against, 'sdk/src/index.ts'))) {
    throw new Error(`--against: ${against} is no checkout`);
  }
  const subjects = subjectsOf(values.subjects, beside);
  return {
    answers: [...new Set(answers.split(',').map((text) => count('answers', text)))],
    subjects: [...subjects, ...(against === undefined ? [] : inCheckout(subjects, against))],
    runs: count('runs', values.runs),
    tokens: count('tokens', values.tokens),
    nodes: count('nodes', values.nodes),
    isBeside: beside,
    profileDirectory: values.profile ?? null,
  };
}
