/** `fastpaca cluster`: shows and changes the nodes of a cluster. */
import { randomBytes } from 'node:crypto';
import { InvalidArgumentError, type Command } from 'commander';
import type { Call } from '../../../sdk/src/index.ts';
import { adviceLines, eventLines, healthLine, jobLines, sinceOf, waitForDrain, type Status, type Story } from '../cluster-events.ts';
import { connect, isJson, printResult } from '../connection.ts';
import type { Jobs } from '../diagnostics/jobs.ts';
import { isLagging, recoveries, stateText } from '../diagnostics/lag.ts';
import { passedOptions, passOptions, runServer } from '../server.ts';
import { print, printJson, style, table } from '../terminal.ts';
import { counted, bytesOf } from '../../../src/base/amounts.ts';

/** Further groups and rows are only counted. */
const GROUPS_MAX = 10;
const ROWS_MAX = 20;
const EVENTS_SHOWN = 5;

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
    if (answer.cluster_id === null) return print('The node has no cluster yet; GET /health/ready shows the reason.');
    const [story, jobs] = await Promise.all([client.request<Story>({ path: '/cluster/events' }), client.request<Jobs>({ path: '/cluster/jobs' })]);
    print(renderStatus(answer, jobs));
    print(['', ...adviceLines(story), '', 'Latest events:', ...eventLines(story.events.slice(0, EVENTS_SHOWN))].join('\n'));
    print(['', ...jobLines(jobs)].join('\n'));
  });

  const jobs = group.command('jobs').description('health of archive, expiry, erasure, webhook, summaries, vectors, scrubber and backups');
  jobs.action(async () => {
    const answer = await (await connect(jobs)).request<Jobs>({ path: '/cluster/jobs' });
    printResult(jobs, answer, jobLines(answer).join('\n'));
  });

  const events = group.command('events').description('outages, restarts, elections and moves, and whether a node can be restarted');
  events.option('--since <time>', 'such as 2h, 7d, 09:05 or 2026-01-05T09:05', sinceOf).action(async ({ since }: { readonly since?: string }) => {
    const story = await (await connect(events)).request<Story>({ path: '/cluster/events', query: { since } });
    printResult(events, story, [...eventLines(story.events), '', ...adviceLines(story)].join('\n'));
  });

  const secret = group.command('secret').description('make a new value for FASTPACA_CLUSTER_SECRET');
  secret.action(() => {
    // Hexadecimal needs no quoting anywhere.
    const value = randomBytes(32).toString('hex');
    printResult(secret, { secret: value }, value);
  });

  /** A command that changes one node. */
  const change = (name: string, description: string, call: (path: string) => Call, done: (node: string) => string): Command => {
    const command = group.command(name).description(description).argument('<node>', 'name of a node');
    return command.action(async (node: string, { wait = false }: { readonly wait?: boolean }) => {
      const client = await connect(command);
      const answer = await client.request({ ...call(`/cluster/nodes/${encodeURIComponent(node)}`), repeat: 'guarded' });
      if (wait) await waitForDrain(client, node);
      printResult(command, wait ? { node, state: 'drained' } : answer, wait ? `Node ${node} is drained and can be removed.` : done(node));
    });
  };
  change('drain', 'move the leaderships and replicas of a node away', (path) => ({ method: 'POST', path: `${path}/drain` }), (node) => `Node ${node} is being drained; 'fastpaca cluster status' shows the progress.`).option('--wait', 'return when the node is drained');
  change('undrain', 'cancel that', (path) => ({ method: 'DELETE', path: `${path}/drain` }), (node) => `Node ${node} is active again; leaderships and replicas come back to it.`);
  change('remove', 'remove a drained node, or one that is down, for good', (path) => ({ method: 'DELETE', path }), (node) => `Node ${node} is no longer part of the cluster. Stop it: if it starts again, it joins as a new member with an empty store.`);

  const transfer = group.command('transfer').description('make a node the leader of a group').argument('<group>', 'number of a group', groupNumber).argument('<node>', 'name of one of its nodes');
  transfer.action(async (id: number, to: string) => {
    const answer = await (await connect(transfer)).request({ method: 'POST', path: `/cluster/groups/${id}/transfer`, body: { to } });
    printResult(transfer, answer, `Group ${id} is being handed to node ${to}.`);
  });
}

function groupNumber(text: string): number {
  if (!/^\d{1,5}$/.test(text)) throw new InvalidArgumentError("'fastpaca cluster status --json' lists the numbers of the groups.");
  return Number(text);
}

const STATE_STYLES: Readonly<Record<string, 'green' | 'yellow' | 'red'>> = { active: 'green', draining: 'yellow', drained: 'yellow', unreachable: 'red' };

function renderStatus(status: Status, jobs: Jobs): string {
  const { cluster_id: id, coordinator, nodes, groups, moves, damaged, waiting } = status;
  const leaderless = groups.filter(({ leader }) => leader === null).map((group) => group.id);
  const withoutLeader = `${leaderless.length} without a leader`;
  const out = [
    `Cluster ${id}, coordinator ${coordinator ?? '-'}`,
    `${counted(nodes.length, 'node')}, ${counted(groups.length, 'group')}, ${leaderless.length === 0 ? withoutLeader : style('red', withoutLeader)}, ${counted(moves.length, 'move')} under way`,
    healthLine(status, jobs),
    ...(status.lost_contexts > 0 ? [style('red', `Lost: ${counted(status.lost_contexts, 'conversation')}. 'fastpaca archive status' lists them.`)] : []),
    '',
    table(
      [
        { title: 'NODE', cell: (node) => node.id, style: () => 'bold' },
        { title: 'ADDRESS', cell: ({ address }) => address },
        { title: 'ZONE', cell: ({ zone }) => zone ?? '-' },
        { title: 'STATE', cell: stateText, style: (node) => (isLagging(node) ? 'yellow' : (STATE_STYLES[node.state] ?? 'dim')) },
        { title: 'GROUPS', cell: (node) => String(node.groups), align: 'right' },
        { title: 'LEADERS', cell: ({ leaders }) => String(leaders), align: 'right' },
        { title: 'HOT', cell: ({ contexts }) => contexts?.hot.toLocaleString('en') ?? '-', align: 'right' },
        { title: 'COLD', cell: ({ contexts }) => contexts?.cold.toLocaleString('en') ?? '-', align: 'right' },
        { title: 'DATA', cell: ({ disk }) => (disk ? bytesOf(disk.used_bytes) : '-'), align: 'right' },
        { title: 'FREE', cell: ({ disk }) => (disk ? bytesOf(disk.free_bytes) : '-'), align: 'right' },
        { title: 'VERSION', cell: ({ version }) => version ?? '-' },
      ],
      nodes,
    ),
  ];
  for (const node of nodes) if (node.reason !== null) out.push('', `${node.id}: ${node.reason}`);
  for (const { text, remedy } of recoveries(nodes)) out.push('', `${text} ${remedy}`);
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
