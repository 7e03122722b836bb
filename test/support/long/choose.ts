/** Which steps a command line names. */
import { parseArgs } from 'node:util';
import { PART_NAMES, stepsOf } from './parts.ts';
import type { Version } from './results.ts';
import { shardsOf } from './shards.ts';

/** The steps outside the fixed set form so many shares. */
export const SHARES = 8;

export const USAGE = `Usage: .ci/run [NAME ...] [--resume] [--shard I/N]
After npm ci, \`npm run test:long --\` takes the same arguments, and installs nothing.
A name is all, fixed, share, a folder or file from the root of the checkout, or a part:
${PART_NAMES.join(', ')}`;

export interface Choice {
  readonly steps: readonly string[];
  /** Those of the steps that the commit's hash chose. */
  readonly share: readonly string[];
  readonly installs: boolean;
  readonly resumes: boolean;
}

/** Throws for a bad command line. */
export function choose(args: string[], { commit, isChanged }: Version): Choice {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      install: { type: 'boolean', default: false },
      resume: { type: 'boolean', default: false },
      shard: { type: 'string', default: '1/1' },
    },
  });
  if (values.resume && isChanged) {
    throw new Error('--resume trusts only the results of a commit. Commit your changes first.');
  }
  const names = positionals.length > 0 ? positionals : ['fixed', 'share'];
  const share = names.includes('share') ? shareOf(commit) : [];
  const named = new Set([...names.filter((name) => name !== 'share').flatMap(stepsOf), ...share]);
  for (const step of named) named.delete(`${step}-sample`);
  const steps = shardOf([...named], values.shard);
  return {
    steps,
    share: share.filter((step) => steps.includes(step)),
    installs: values.install,
    resumes: values.resume,
  };
}

function shareOf(commit: string): string[] {
  const others = new Set(stepsOf('all')).difference(new Set(stepsOf('fixed')));
  return shardOf([...others], `${(BigInt(`0x${commit}`) % BigInt(SHARES)) + 1n}/${SHARES}`);
}

function shardOf(steps: readonly string[], text: string): string[] {
  const [, index, count] = /^([1-9]\d{0,3})\/([1-9]\d{0,3})$/.exec(text) ?? [];
  const shard = count && shardsOf(steps, Number(count))[Number(index) - 1];
  if (!shard) throw new Error(`Bad shard: ${text}. Write I/N, with 1 <= I <= N <= 9999.`);
  return shard;
}
