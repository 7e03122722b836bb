/**
 * Which long tests run side by side on two cores. A node that gets no CPU for a second counts as
 * down, so a cluster has no demanding neighbour.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { matching } from './parts.ts';

const CORES = 2;
/** More than the cores, because many files mostly wait. */
const FILES_MAX = 3;
const TIMES_FILE = join(import.meta.dirname, 'times.tsv');
const UNRECORDED: Times = { seconds: 30, cpuSeconds: 30 };

/** They take every core, or allow no call to fail. */
const ALONE = matching([
  'torture/torture',
  'torture/short-round',
  'raft/sim/sim',
  'cluster/slow-links',
]);
const STARTS_CLUSTER = /(\.start|\.create|start\w*Cluster)\(\s*[2-9]\b|'--cluster'/;
/** Very large texts, and clusters that the pattern above does not find. */
const DEMANDING = matching([
  'chat/browser',
  'cli/large-files',
  'deploy/compose',
  'deploy/helm',
  'ingest/large-texts',
  'providers/long-base64',
  'sdk/adapters/oversize',
]);

export interface Times {
  readonly seconds: number;
  readonly cpuSeconds: number;
}

export interface Job extends Times {
  readonly file: string;
  readonly isDemanding: boolean;
}

/** Demanding files come first, as they run in a row. Short ones fill the gaps at the end. */
export function jobsOf(files: readonly string[]): Job[] {
  const times = readTimes();
  return [...new Set(files)]
    .toSorted()
    .map((file) => ({
      file,
      ...(times.get(file) ?? UNRECORDED),
      isDemanding: DEMANDING.includes(file) || STARTS_CLUSTER.test(readFileSync(file, 'utf8')),
    }))
    .toSorted((a, b) => Number(b.isDemanding) - Number(a.isDemanding) || b.seconds - a.seconds);
}

export function canRunTogether(jobs: readonly Job[]): boolean {
  if (jobs.length === 1) return true;
  if (jobs.some(({ file }) => ALONE.includes(file))) return false;
  if (jobs.filter(({ isDemanding }) => isDemanding).length > 1) return false;
  if (jobs.length <= CORES) return true;
  const cores = jobs.reduce((sum, { seconds, cpuSeconds }) => sum + cpuSeconds / seconds, 0);
  return jobs.length <= FILES_MAX && cores <= CORES;
}

function readTimes(): Map<string, Times> {
  const [, ...rows] = readFileSync(TIMES_FILE, 'utf8').trimEnd().split('\n');
  return new Map(
    rows.map((row) => {
      const [file = '', seconds, cpuSeconds] = row.split('\t');
      return [file, { seconds: Number(seconds), cpuSeconds: Number(cpuSeconds) }];
    }),
  );
}

export function recordTimes(file: string, measured: Times): void {
  const existing = matching(['**/*']);
  const rows = [...readTimes().set(file, measured)]
    .filter(([name]) => existing.includes(name))
    .map(([name, times]) =>
      [name, Math.ceil(times.seconds), Math.ceil(times.cpuSeconds)].join('\t'),
    );
  writeFileSync(TIMES_FILE, ['file\tseconds\tcpu_seconds', ...rows.toSorted(), ''].join('\n'));
}
