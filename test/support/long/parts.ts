/** The long tests by what they need, and the fixed set that `.ci/run` takes from them. */
import { globSync } from 'node:fs';
import { join, relative } from 'node:path';
import { ROOT } from '../programs.ts';

/** Patterns below test/, without `.long.ts`. */
interface Part {
  readonly files: readonly string[];
  readonly fixed: readonly string[];
}

/** Every other file is in the part `core`, and in the fixed set. */
const PARTS: Readonly<Record<string, Part>> = {
  campaign: { files: ['torture/*'], fixed: ['torture/short-round'] },
  simulation: { files: ['raft/**/*'], fixed: [] },
  benchmarks: { files: ['bench/*'], fixed: ['bench/cost'] },
  install: { files: ['install/*', 'cli/package'], fixed: [] },
  deployment: { files: ['deploy/**/*'], fixed: ['deploy/helm'] },
  browser: {
    files: ['console/*', 'chat/browser', 'examples/*'],
    fixed: ['console/conversations'],
  },
  frameworks: {
    files: ['sdk/sdk', 'sdk/react', 'sdk/large-frameworks', 'sdk/runtimes'],
    fixed: [],
  },
  programs: {
    files: [
      'programs/*',
      'providers/own-models/!(dialects)',
      'providers/judges',
      'http/mcp',
      'http/openapi',
    ],
    fixed: ['programs/codex'],
  },
  // They need only Node and Postgres, but many processes or much data.
  drills: {
    files: [
      'access/audit',
      'admin/backup',
      'admin/backup-archive',
      'admin/backup-cold',
      'admin/ledger',
      'admin/marks',
      'admin/start',
      'admin/upstream-check',
      'archiver/cluster',
      'archiver/positions/former-life',
      'archiver/people',
      'archiver/repair/repair',
      'archiver/repair/salvage',
      'archiver/positions/stray-node',
      'archiver/upgrade',
      'archiver/upgrade-facts',
      'archiver/upgrade-positions',
      'cli/archive',
      'cli/audit',
      'cli/cli',
      'cli/cluster',
      'cli/import/import',
      'cli/import/import-again',
      'cli/large-files',
      'cli/people',
      'cli/restore',
      'cli/tenants',
      'cli/undo',
      'cli/why',
      'cluster/members/cold-members',
      'cluster/members/five',
      'cluster/members/membership',
      'cluster/members/new-nodes',
      'cluster/older-releases',
      'cluster/routine',
      'cluster/slow-links',
      'cluster/versions',
      'contexts/edits',
      'contexts/windows/window-cluster',
      'docs/archive-recovery',
      'docs/guides',
      'gateway/apps/daily-limit',
      'gateway/apps/outages',
      'gateway/apps/settings',
      'gateway/calls/bounds',
      'gateway/calls/odd-values',
      'gateway/omit/refusals',
      'gateway/rules/families',
      'ingest/large-texts',
      'jobs/cooling',
      'jobs/disk-pressure',
      'jobs/erase-person',
      'jobs/erasure-files',
      'jobs/retention',
      'models/meaning/operator',
      'models/meaning/shown',
      'models/upstream/network',
      'providers/simulation',
      'replication/stall',
      'sdk/adapters/oversize',
      'sdk/cluster/rolling',
      'sdk/turns',
      'sdk/cluster/upgrade',
      'service/archived',
      'service/cold/full-disk',
      'service/cold/same-answers',
      'service/cold/tenant-restore',
      'service/listing/listing-cluster',
      'storage/large-volume',
      'storage/space',
      'streams/drafts',
      'transport/rollback',
      'transport/secrets',
      'transport/time',
      'transport/tls',
    ],
    fixed: [],
  },
};

export const PART_NAMES = ['core', ...Object.keys(PARTS)];

/** Throws if a pattern matches nothing, as after the rename of a file. */
export function matching(patterns: readonly string[]): string[] {
  return patterns.flatMap((pattern) => existing(`test/${pattern}.long.ts`));
}

/** `name`: of a part, `fixed`, or the path of a folder or a file. */
export function filesOf(name: string): string[] {
  const parts = Object.values(PARTS);
  if (name === 'fixed') {
    return [...filesOf('core'), ...matching(parts.flatMap(({ fixed }) => fixed))];
  }
  if (name === 'core') {
    const others = matching(parts.flatMap(({ files }) => files));
    return filesOf('test').filter((file) => !others.includes(file));
  }
  const part = PARTS[name];
  if (part !== undefined) return matching(part.files);
  return existing(relative(ROOT, name.endsWith('.ts') ? name : join(name, '**/*.long.ts')));
}

function existing(pattern: string): string[] {
  const files = globSync(pattern, { cwd: ROOT });
  if (files.length > 0) return files;
  throw new Error(`No test matches ${pattern}. The parts are: ${PART_NAMES.join(', ')}.`);
}
