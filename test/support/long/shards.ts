/** Splits the steps of `.ci/run` into shards that take about the same time. */
import { COMMANDS } from './parts.ts';
import { ALONE, CORES, jobsOf } from './schedule.ts';
import { withTimes } from './times.ts';

const runsAlone = (name: string): boolean => COMMANDS.includes(name) || ALONE.includes(name);

/**
 * Gives each step to the shard with the least work so far. Long steps come first, and demanding
 * files before light ones, so that every shard has light files to run beside its clusters.
 */
export function shardsOf(names: readonly string[], count: number): string[][] {
  const alone = withTimes(names.filter(runsAlone)).toSorted((a, b) => b.seconds - a.seconds);
  const sideBySide = jobsOf(names.filter((name) => !runsAlone(name)));
  const shards = Array.from({ length: count }, () => ({ names: new Set<string>(), seconds: 0 }));
  for (const { name, seconds } of [...alone, ...sideBySide]) {
    const shortest = shards.reduce((a, b) => (b.seconds < a.seconds ? b : a));
    shortest.names.add(name);
    shortest.seconds += runsAlone(name) ? seconds : seconds / CORES;
  }
  return shards.map((shard) => names.filter((name) => shard.names.has(name)));
}
