/** Reads and writes times.tsv: the duration of each step of `.ci/run all` on two cores. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stepsOf } from './parts.ts';

const TIMES_FILE = join(import.meta.dirname, 'times.tsv');
const UNRECORDED: Times = { seconds: 30, cpuSeconds: 30 };

export interface Times {
  readonly seconds: number;
  readonly cpuSeconds: number;
}

export interface Step extends Times {
  /** A name of commands.ts, or the path of a long test. */
  readonly name: string;
}

/** Each step once, ordered by name. */
export function withTimes(names: readonly string[]): Step[] {
  const times = readTimes();
  return [...new Set(names)]
    .toSorted()
    .map((name) => ({ name, ...(times.get(name) ?? UNRECORDED) }));
}

function readTimes(): Map<string, Times> {
  const [, ...rows] = readFileSync(TIMES_FILE, 'utf8').trimEnd().split('\n');
  return new Map(
    rows.map((row) => {
      const [step = '', seconds, cpuSeconds] = row.split('\t');
      return [step, { seconds: Number(seconds), cpuSeconds: Number(cpuSeconds) }];
    }),
  );
}

/** Never 0: a shard that has only such a step would look empty to the split. */
const wholeSeconds = (seconds: number): number => Math.max(1, Math.ceil(seconds));

export function recordTimes(measured: ReadonlyMap<string, Times>): void {
  const existing = [...stepsOf('all'), ...stepsOf('fixed')];
  const rows = [...new Map([...readTimes(), ...measured])]
    .filter(([name]) => existing.includes(name))
    .map(([name, times]) =>
      [name, wholeSeconds(times.seconds), wholeSeconds(times.cpuSeconds)].join('\t'),
    );
  writeFileSync(TIMES_FILE, ['step\tseconds\tcpu_seconds', ...rows.toSorted(), ''].join('\n'));
}
