/** CPU time and disk writes of each node of a cluster. Linux only. */
import type { RunningSubject } from '../subjects/types.ts';
import { sample } from './data-directory.ts';

export interface Usage {
  readonly seconds: number;
  /** By node. */
  readonly cpuMs: readonly number[];
  readonly writtenKb: readonly number[];
}

/** The result reads the usage since this call. */
export function startMeter(cluster: RunningSubject): () => Usage {
  const start = performance.now();
  const nodes = cluster.pids().map((pid) => ({ pid, before: sample([pid]) }));
  return () => {
    const samples = nodes.map(({ pid, before }) => ({ before, after: sample([pid]) }));
    return {
      seconds: (performance.now() - start) / 1000,
      cpuMs: samples.map(({ before, after }) => (after.cpuSeconds - before.cpuSeconds) * 1000),
      writtenKb: samples.map(
        ({ before, after }) => (after.writtenBytes - before.writtenBytes) / 1000,
      ),
    };
  };
}

/** Each node's CPU time, less what it takes in as many idle seconds. */
export function cpuMsAbove(idle: Usage, { seconds, cpuMs }: Usage): number[] {
  return cpuMs.map((ms, node) => ms - ((idle.cpuMs[node] ?? NaN) * seconds) / idle.seconds);
}
