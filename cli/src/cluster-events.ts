/** Events, advice, jobs and health of a cluster as text, and the wait for a drain. */
import { setTimeout as sleep } from 'node:timers/promises';
import { InvalidArgumentError } from 'commander';
import type { components } from '../../sdk/src/client/api.ts';
import type { Client } from '../../sdk/src/index.ts';
import { parseDuration, parseLocalTime } from '../../src/base/time.ts';
import { jobProblems, missingLines, summariesOf, type Jobs } from './diagnostics/jobs.ts';
import { lagProblems } from './diagnostics/lag.ts';
import { CliError, ExitCode } from './errors.ts';
import { note, oneLine, style, table } from './terminal.ts';
import { counted } from '../../src/base/amounts.ts';

export type Status = components['schemas']['Cluster'];
export type Story = components['schemas']['ClusterEvents'];

const POLL_MS = 1000;
const JOB_STYLES = { ok: 'green', behind: 'yellow', failing: 'red', off: 'dim' } as const;

/** A time such as `2h`, `09:05` or `2026-01-05T09:05`, in RFC 3339. */
export function sinceOf(text: string): string {
  const [, hour, minute, second = 0] =
    /^([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?$/.exec(text) ?? [];
  let time = new Date(
    parseLocalTime(text) ?? Math.max(0, Date.now() - (parseDuration(text) ?? NaN)),
  );
  if (hour !== undefined) {
    time = new Date(new Date().setHours(Number(hour), Number(minute), Number(second), 0));
    if (time.getTime() > Date.now()) time.setDate(time.getDate() - 1);
  }
  if (Number.isNaN(time.getTime())) {
    throw new InvalidArgumentError('Use a time such as 30m, 2h, 7d, 09:05 or 2026-01-05T09:05.');
  }
  return time.toISOString();
}

/** In local time, the oldest first. */
export function eventLines(events: Story['events']): string[] {
  if (events.length === 0) return ['No outage, restart, election or move is on record.'];
  return events.toReversed().map(({ at, kind, text }) => {
    const time = style('dim', localTime(at));
    return `${time}  ${kind === 'outage' ? style('red', oneLine(text)) : oneLine(text)}`;
  });
}

function localTime(at: string): string {
  return new Date(at).toLocaleString('sv-SE');
}

export function jobLines(jobs: Jobs): string[] {
  const summaries = summariesOf(jobs);
  const errors = summaries.flatMap(({ name, lastError: last }) =>
    last === null ? [] : [`Last error of ${name}, ${localTime(last.at)}: ${oneLine(last.text)}`],
  );
  const rows = table(
    [
      { title: 'JOB', cell: ({ name }) => name, style: () => 'bold' },
      { title: 'STATE', cell: ({ state }) => state, style: ({ state }) => JOB_STYLES[state] },
      { title: 'BACKLOG', cell: ({ backlog }) => backlog || '-' },
      {
        title: 'LAST SUCCESS',
        cell: ({ lastSuccessAt: at }) => (at === null ? '-' : localTime(at)),
      },
    ],
    summaries,
  );
  return [rows, ...errors, ...missingLines(jobs).map(oneLine)];
}

export function adviceLines({ nodes }: Story): string[] {
  const isChoice = nodes.filter(({ restart }) => restart.safe).length > 1;
  return [
    ...nodes.map(({ restart }) => oneLine(restart.text)),
    ...(isChoice ? ['Restart only one, then ask again.'] : []),
    ...nodes.flatMap(({ disk_full: full }) => (full === null ? [] : [oneLine(full.text)])),
  ];
}

export function healthLine({ nodes, groups, damaged, waiting }: Status, jobs: Jobs): string {
  const leaderless = groups.filter(({ leader }) => leader === null).length;
  const problems = [
    ...(leaderless === 0 ? [] : [`Outage: ${counted(leaderless, 'group')} without a leader.`]),
    ...nodes.flatMap(({ id, state, reason, disk, version }) => {
      const isDown = state === 'unreachable' || (state === 'draining' && version === null);
      if (isDown) return [`${id} is unreachable.`];
      if (reason?.startsWith('not ready')) return [`${id} is not ready.`];
      const lacksSpace = disk?.state === 'low' || disk?.state === 'full';
      return lacksSpace ? [`The disk of ${id} is ${disk.state}.`] : [];
    }),
    ...(damaged.length === 0 ? [] : [`${counted(damaged.length, 'replica')} damaged.`]),
    ...(waiting.length === 0 ? [] : [`${counted(waiting.length, 'change')} blocked.`]),
    ...[...lagProblems(nodes), ...jobProblems(jobs)].map(({ text, remedy }) => `${text} ${remedy}`),
  ];
  if (problems.length > 0) {
    return style(leaderless > 0 ? 'red' : 'yellow', oneLine(problems.join(' ')));
  }
  const least = Math.min(...groups.map(({ replicas }) => replicas.length));
  const text = `All ${groups.length} groups have a leader and ${counted(least, 'replica')}.`;
  return style('green', text);
}

/** Resolves when the node is drained. Throws if the drain is cancelled. */
export async function waitForDrain(client: Client, name: string): Promise<void> {
  let shown = '';
  for (;;) {
    // First, because the node that answers may learn of the drain a moment later.
    await sleep(POLL_MS);
    const { nodes, waiting } = await client.request<Status>({ path: '/cluster' });
    const node = nodes.find(({ id }) => id === name);
    if (node?.state === 'drained') return;
    if (node?.state !== 'draining') {
      const state = node?.state ?? 'removed';
      throw new CliError(ExitCode.refused, `The drain of ${name} ended early: it is ${state}.`);
    }
    const line = [`${name} has ${counted(node.groups, 'replica')} left`, ...waiting].join('; ');
    if (line !== shown) note(line);
    shown = line;
  }
}
