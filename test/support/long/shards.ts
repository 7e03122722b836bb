/** Splits steps into shards that take about the same time. */
import { withTimes } from './times.ts';

/** Gives each step to the shard with the least work so far. The costliest steps come first. */
export function shardsOf(names: readonly string[], count: number): string[][] {
  const shards = Array.from({ length: count }, () => ({ names: [] as string[], cpuSeconds: 0 }));
  for (const step of withTimes(names).toSorted((a, b) => b.cpuSeconds - a.cpuSeconds)) {
    const lightest = shards.reduce((a, b) => (b.cpuSeconds < a.cpuSeconds ? b : a));
    lightest.names.push(step.name);
    lightest.cpuSeconds += step.cpuSeconds;
  }
  return shards.map((shard) => shard.names.toSorted());
}
