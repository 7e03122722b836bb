/** The long tests by what they need, and the fixed set that `.ci/run` takes from them. */
import { globSync } from 'node:fs';
import { join, relative } from 'node:path';
import { ROOT } from '../programs.ts';
import { PROMISES } from './promises.ts';

/** Patterns below test/, without `.long.ts`. */
interface Part {
  readonly files: readonly string[];
  /** Samples for the fixed set, beside the files of promises.ts. */
  readonly fixed: readonly string[];
}

/** Every other file is in the part `core`, and in the fixed set. */
const PARTS: Readonly<Record<string, Part>> = {
  campaign: { files: ['torture/*'], fixed: [] },
  simulation: { files: ['raft/**/*'], fixed: [] },
  benchmarks: { files: ['bench/*'], fixed: ['bench/cost'] },
  install: { files: ['install/*', 'cli/package'], fixed: [] },
  deployment: { files: ['deploy/**/*'], fixed: ['deploy/helm', 'deploy/strangers'] },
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
  languages: { files: ['languages/*'], fixed: ['languages/go-client'] },
  // Further cases and variants. They need only Node and Postgres, but much time.
  drills: {
    files: [
      'access/audit',
      'access/tenants',
      'admin/backup-archive',
      'admin/backup-cold',
      'admin/ledger',
      'admin/marks',
      'admin/restore',
      'admin/start',
      'admin/upstream-check',
      'archiver/cluster',
      'archiver/edits',
      'archiver/facts/call-authors',
      'archiver/facts/recorded-calls',
      'archiver/facts/storable',
      'archiver/people',
      'archiver/positions/failover',
      'archiver/positions/former-life',
      'archiver/positions/four-nodes',
      'archiver/positions/stray-node',
      'archiver/repair/losses',
      'archiver/repair/repair',
      'archiver/repair/salvage',
      'archiver/repair/surplus',
      'archiver/upgrade-facts',
      'archiver/upgrade-positions',
      'cli/archive',
      'cli/audit',
      'cli/cli',
      'cli/cluster',
      'cli/erase',
      'cli/import/import',
      'cli/import/import-again',
      'cli/import/import-forks',
      'cli/import/import-formats',
      'cli/large-files',
      'cli/people',
      'cli/restore',
      'cli/restore-erased',
      'cli/tenants',
      'cli/undo',
      'cli/why',
      'cluster/members/cold-members',
      'cluster/members/five',
      'cluster/members/membership',
      'cluster/members/new-nodes',
      'cluster/not-known-yet',
      'cluster/rolling',
      'cluster/slow-links',
      'cluster/versions',
      'contexts/edits',
      'contexts/windows/window-cluster',
      'docs/archive-recovery',
      'docs/guides',
      'docs/remember',
      'docs/worker',
      'gateway/apps/daily-limit',
      'gateway/apps/late-write',
      'gateway/apps/outages',
      'gateway/apps/settings',
      'gateway/calls/bounds',
      'gateway/calls/cluster',
      'gateway/calls/odd-values',
      'gateway/calls/quiet-streams',
      'gateway/calls/refusals',
      'gateway/claude/rare-cuts',
      'gateway/claude/upstreams',
      'gateway/omit/refusals',
      'gateway/rules/cuts',
      'gateway/rules/families',
      'gateway/rules/held',
      'gateway/rules/large',
      'gateway/rules/sizes',
      'http/overload/large-uploads',
      'ingest/large-texts',
      'ingest/tokens',
      'jobs/cooling',
      'jobs/disk-pressure',
      'jobs/erase-person',
      'jobs/erasure-files',
      'jobs/retention',
      'models/meaning/operator',
      'models/meaning/shown',
      'models/upstream/network',
      'providers/files',
      'providers/simulation',
      'sdk/adapters/langchain-bills',
      'sdk/adapters/oversize',
      'sdk/cluster/rolling',
      'sdk/turns',
      'service/archived',
      'service/attachment-calls',
      'service/cold/full-disk',
      'service/cold/same-answers',
      'service/cold/tenant-restore',
      'service/listing/listing-cluster',
      'service/long-reads',
      'service/restored',
      'storage/large-volume',
      'storage/power-loss',
      'streams/drafts',
      'streams/streams',
      'transport/secrets',
      'transport/tls',
    ],
    fixed: [],
  },
};

/** The steps of each part that are no long tests. commands.ts has their command lines. */
const COMMANDS: Readonly<Record<string, readonly string[]>> = {
  check: ['check', 'lint'],
  short: ['short'],
  python: ['python'],
  install: ['test:install'],
};
/** A run that has the step X leaves out X-sample. */
const FIXED_COMMANDS = ['check', 'lint', 'short', 'python-sample', 'test:install-sample'];

export const PART_NAMES = [...new Set([...Object.keys(COMMANDS), 'core', ...Object.keys(PARTS)])];

/** `name`: of a part or a command, `all`, `fixed`, or the path of a folder or a long test. */
export function stepsOf(name: string): string[] {
  const parts = Object.values(PARTS);
  if (name === 'all') return PART_NAMES.flatMap(stepsOf);
  if (name === 'fixed') {
    const chosen = [...Object.values(PROMISES), ...parts.flatMap(({ fixed }) => fixed)];
    return [...new Set([...FIXED_COMMANDS, ...stepsOf('core'), ...matching(chosen)])];
  }
  if (name === 'core') {
    const others = matching(parts.flatMap(({ files }) => files));
    return matching(['**/*']).filter((file) => !others.includes(file));
  }
  if (PART_NAMES.includes(name)) {
    return [...(COMMANDS[name] ?? []), ...matching(PARTS[name]?.files ?? [])];
  }
  if ([...FIXED_COMMANDS, ...Object.values(COMMANDS).flat()].includes(name)) return [name];
  return existing(relative(ROOT, name.endsWith('.ts') ? name : join(name, '**/*.long.ts')));
}

/** Throws if a pattern matches nothing, as after the rename of a file. */
export function matching(patterns: readonly string[]): string[] {
  return patterns.flatMap((pattern) => existing(`test/${pattern}.long.ts`));
}

function existing(pattern: string): string[] {
  const files = globSync(pattern, { cwd: ROOT });
  if (files.length > 0) return files;
  throw new Error(`No test matches ${pattern}.`);
}
