/**
 * Which long tests run side by side on two cores. A node that gets no CPU for a second counts as
 * down, so a cluster has no demanding neighbour.
 */
import { readFileSync } from 'node:fs';
import { matching } from './parts.ts';
import { withTimes, type Step } from './times.ts';

export const CORES = 2;
/** More than the cores, because many files mostly wait. */
const FILES_MAX = 3;

/** They take every core, or allow no call to fail. */
export const ALONE = matching([
  'torture/short-round',
  'torture/small-disk',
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
  'jobs/disk-pressure',
  'jobs/full-disks',
  'providers/long-base64',
  'sdk/adapters/oversize',
]);

export interface Job extends Step {
  readonly isDemanding: boolean;
}

function demandsCores(file: string): boolean {
  return DEMANDING.includes(file) || STARTS_CLUSTER.test(readFileSync(file, 'utf8'));
}

/** Demanding files come first, as they run in a row. Short ones fill the gaps at the end. */
export function jobsOf(files: readonly string[]): Job[] {
  return withTimes(files)
    .map((step) => ({ ...step, isDemanding: demandsCores(step.name) }))
    .toSorted((a, b) => Number(b.isDemanding) - Number(a.isDemanding) || b.seconds - a.seconds);
}

export function canRunTogether(jobs: readonly Job[]): boolean {
  if (jobs.length === 1) return true;
  if (jobs.some(({ name }) => ALONE.includes(name))) return false;
  if (jobs.filter(({ isDemanding }) => isDemanding).length > 1) return false;
  if (jobs.length <= CORES) return true;
  const cores = jobs.reduce((sum, { seconds, cpuSeconds }) => sum + cpuSeconds / seconds, 0);
  return jobs.length <= FILES_MAX && cores <= CORES;
}
