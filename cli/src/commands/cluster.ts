/** `fastpaca cluster`: shows and changes the nodes of a cluster. */
import { randomBytes } from 'node:crypto';
import { InvalidArgumentError, type Command } from 'commander';
import type { components } from '../../../sdk/src/client/api.ts';
import type { Call } from '../../../sdk/src/index.ts';
import { adviceLines, eventLines, healthLine, jobLines, loadJobs, loadStory, sinceOf, waitForDrain } from '../cluster-events.ts';
import { connect, isJson } from '../connection.ts';
import type { Jobs } from '../diagnostics/jobs.ts';
import { CliError, ExitCode } from '../errors.ts';
import { passedOptions, passOptions, runServer } from '../server.ts';
import { print, printJson, style, table } from '../terminal.ts';
import { counted, bytesOf } from '../../../src/base/amounts.ts';

/** Further groups and rows are only counted. */
const GROUPS_MAX = 10;
const ROWS_MAX = 20;
const EVENTS_SHOWN = 5;
const NO_JOBS = "This node's version does not report its jobs. Upgrade it.";

type Status = components['schemas']['Cluster'];
type Row = Readonly<Record<string, unknown>>;

export function cluster(program: Command): void {
  const group = program.command('cluster').description('show and change the nodes of the cluster').helpCommand(false);

  const start = group.command('start').description('run three nodes in this folder');
  passOptions(start).action(() => runServer('cluster', passedOptions(start)));

  const status = group.command('status').description('health, nodes, disks, changes in progress, latest events and jobs');
  status.action(async () => {
    const client = await connect(status);
    const answer = await client.request<Status>({ path: '/cluster' });
    if (isJson(status)) return printJson(answer);
    const [story, jobs] = answer.cluster_id === null ? [null, null] : await Promise.all([loadStory(client), loadJobs(client)]);
    print(renderStatus(answer, jobs));
    if (story !== null) print(['', ...adviceLines(story), '', 'Latest events:', ...eventLines(story.events.slice(0, EVENTS_SHOWN))].join('\n'));
    if (answer.cluster_id !== null) print(['', ...(jobs === null ? [NO_JOBS] : jobLines(jobs))].join('\n'));
  });

  const jobs = group.command('jobs').description('health of archive, expiry, erasure, webhook, scrubber and backups');
  jobs.action(async () => {
    const answer = await loadJobs(await connect(jobs));
    if (answer === null) throw new CliError(ExitCode.refused, NO_JOBS);
    if (isJson(jobs)) printJson(answer);
    else print(jobLines(answer).join('\n'));
  });

  const events = group.command('events').description('outages, restarts, elections and moves, and whether a node can be restarted');
  events.option('--since <time>', 'such as 2h, 7d, 09:05 or 2026-01-05T09:05', sinceOf).action(async ({ since }: { readonly since?: string }) => {
    const story = await loadStory(await connect(events), since);
    if (story === null) throw new CliError(ExitCode.refused, "This node's version keeps no timeline. Upgrade it, or see 'fastpaca cluster status --json'.");
    if (isJson(events)) printJson(story);
    else print([...eventLines(story.events), '', ...adviceLines(story)].join('\n'));
  });

  const secret = group.command('secret').description('make a new value for FASTPACA_CLUSTER_SECRET');
  secret.action(() => {
    // Hexadecimal needs no quoting anywhere.
    const value = randomBytes(32).toString('hex');
    if (isJson(secret)) printJson({ secret: value });
    else print(value);
  });

  /** A command that changes one node. */
  const change = (name: string, description: string, call: (path: string) => Call, done: (node: string) => string): Command => {
    const command = group.command(name).description(description).argument('<node>', 'name of a node');
    return command.action(async (node: string, { wait = false }: { readonly wait?: boolean }) => {
      const client = await connect(command);
      const answer = await client.request({ ...call(`/cluster/nodes/${encodeURIComponent(node)}`), repeat: 'guarded' });
      if (wait) await waitForDrain(client, node);
      if (isJson(command)) printJson(wait ? { node, state: 'drained' } : answer);
      else print(wait ? `Node ${node} is drained and can be removed.` : done(node));
    });
  };
  change('drain', 'move the leaderships and replicas of a node away', (path) => ({ method: 'POST', path: `${path}/drain` }), (node) => `Node ${node} is being drained; 'fastpaca cluster status' shows the progress.`).option('--wait', 'return when the node is drained');
  change('undrain', 'cancel that', (path) => ({ method: 'DELETE', path: `${path}/drain` }), (node) => `Node ${node} is active again; leaderships and replicas come back to it.`);
  change('remove', 'remove a drained node, or one that is down, for good', (path) => ({ method: 'DELETE', path }), (node) => `Node ${node} is no longer part of the cluster. Stop it: if it starts again, it joins as a new member with an empty store.`);

  const transfer = group.command('transfer').description('make a node the leader of a group').argument('<group>', 'number of a group', groupNumber).argument('<node>', 'name of one of its nodes');
  transfer.action(async (id: number, to: string) => {
    const answer = await (await connect(transfer)).request({ method: 'POST', path: `/cluster/groups/${id}/transfer`, body: { to } });
    if (isJson(transfer)) printJson(answer);
    else print(`Group ${id} is being handed to node ${to}.`);
  });
}

function groupNumber(text: string): number {
  if (!/^\d{1,5}$/.test(text)) throw new InvalidArgumentError("'fastpaca cluster status --json' lists the numbers of the groups.");
  return Number(text);
}

const STATE_STYLES: Readonly<Record<string, 'green' | 'yellow' | 'red'>> = { active: 'green', draining: 'yellow', drained: 'yellow', unreachable: 'red' };

function renderStatus(status: Status, jobs: Jobs | null): string {
  const { cluster_id: id, coordinator, nodes, groups, moves, damaged, waiting } = status;
  if (id === null) return 'The node has no cluster yet; GET /health/ready shows the reason.';
  const leaderless = groups.filter(({ leader }) => leader === null).map((group) => group.id);
  const withoutLeader = `${leaderless.length} without a leader`;
  const out = [
    `Cluster ${id}, coordinator ${coordinator ?? '-'}`,
    `${counted(nodes.length, 'node')}, ${counted(groups.length, 'group')}, ${leaderless.length === 0 ? withoutLeader : style('red', withoutLeader)}, ${counted(moves.length, 'move')} under way`,
    healthLine(status, jobs),
    '',
    table(
      [
        { title: 'NODE', cell: (node) => node.id, style: () => 'bold' },
        { title: 'ADDRESS', cell: ({ address }) => address },
        { title: 'ZONE', cell: ({ zone }) => zone ?? '-' },
        { title: 'STATE', cell: ({ state }) => state, style: ({ state }) => STATE_STYLES[state] ?? 'dim' },
        { title: 'GROUPS', cell: (node) => String(node.groups), align: 'right' },
        { title: 'LEADERS', cell: ({ leaders }) => String(leaders), align: 'right' },
        { title: 'DATA', cell: ({ disk }) => (disk ? bytesOf(disk.used_bytes) : '-'), align: 'right' },
        { title: 'FREE', cell: ({ disk }) => (disk ? bytesOf(disk.free_bytes) : '-'), align: 'right' },
      ],
      nodes,
    ),
  ];
  for (const node of nodes) if (node.reason !== null) out.push('', `${node.id}: ${node.reason}`);
  if (leaderless.length > 0) out.push('', `Without a leader: ${leaderless.slice(0, GROUPS_MAX).join(', ')}${leaderless.length > GROUPS_MAX ? ` and ${leaderless.length - GROUPS_MAX} more` : ''}`);
  if (damaged.length > 0) out.push('', 'Damaged replicas:', rowsTable(damaged));
  if (moves.length > 0) out.push('', 'Moves under way:', rowsTable(moves));
  if (waiting.length > 0) out.push('', 'Waiting:', ...waiting.map((line) => `  ${line}`));
  return out.join('\n');
}

/** With a column for each field of any row. */
function rowsTable(rows: readonly Row[]): string {
  const fields = [...new Set(rows.flatMap((row) => Object.keys(row)))];
  const shown = (value: unknown): string => (value === null || value === undefined ? '-' : typeof value === 'object' ? JSON.stringify(value) : String(value));
  const lines = table(fields.map((field) => ({ title: field.toUpperCase(), cell: (row: Row) => shown(row[field]) })), rows.slice(0, ROWS_MAX));
  return rows.length > ROWS_MAX ? `${lines}\nand ${rows.length - ROWS_MAX} more` : lines;
}
