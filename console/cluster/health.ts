/** Health of a cluster in sentences: causes and remedies, from the answer of GET /v1/cluster. docs/troubleshoot.md says more. */
import type { components } from 'client/api.ts';
import { jobProblems, type Jobs } from 'diagnostics/jobs.ts';
import { lagProblems, recoveries } from 'diagnostics/lag.ts';
import { bytesOf, counted } from '../../src/base/amounts.ts';

export type Cluster = components['schemas']['Cluster'];
export type ClusterNode = Cluster['nodes'][number];
export type Group = Cluster['groups'][number];

export interface Finding {
  /** `bad`: clients are affected. `warn`: the next failure would affect them. */
  readonly level: 'bad' | 'warn' | 'quiet' | 'good';
  readonly text: string;
  readonly remedy?: string;
}

/** Of a group, in a cluster of as many nodes or more. */
export const REPLICAS = 3;
const LIST = new Intl.ListFormat('en');
const WORDS = ['no', 'one', 'two', 'three', 'four', 'five'];

/** The worst first; never empty. `jobs`: null while they are not known. */
export function healthOf(cluster: Cluster, jobs: Jobs | null): readonly Finding[] {
  const findings = [...leaderless(cluster), ...disks(cluster), ...unreachable(cluster), ...lagging(cluster), ...replicas(cluster), ...background(jobs), ...progress(cluster)];
  return findings.some(({ level }) => level === 'bad' || level === 'warn') ? findings : [sound(cluster), ...findings];
}

/** A node that is being drained may be down too. The version of one that has just started is not known yet. */
export function isUp({ state, version }: ClusterNode): boolean {
  return state === 'active' || (state !== 'unreachable' && version !== null);
}

/** Replicas of the group on nodes that this node has a link with. */
export function liveReplicas({ nodes }: Pick<Cluster, 'nodes'>, { replicas }: Group): number {
  return replicas.filter((name) => nodes.some((node) => node.id === name && isUp(node))).length;
}

function sound({ nodes, groups }: Cluster): Finding {
  const least = Math.min(...groups.map(({ replicas }) => replicas.length));
  const copies = `${WORDS[least] ?? least} ${least === 1 ? 'replica' : 'replicas'}`;
  const remedy = nodes.length < REPLICAS ? 'A lost disk would lose conversations: add nodes until there are three.' : 'Each conversation is kept in one group.';
  return { level: 'good', text: `All ${groups.length} groups have a leader and ${copies}.`, remedy };
}

function leaderless({ nodes, groups }: Cluster): Finding[] {
  const without = groups.filter(({ leader }) => leader === null).length;
  if (without === 0) return [];
  const text = `${counted(without, 'group')} ${without === 1 ? 'has' : 'have'} no leader: ${without === 1 ? 'its' : 'their'} conversations cannot be read or written.`;
  // Else the remedy is to start those nodes.
  const isElecting = nodes.every(isUp);
  return [{ level: 'bad', text, ...(isElecting ? { remedy: 'Groups elect a leader within seconds, or later on slow disks. If this lasts, look for lines of type peer in the logs.' } : {}) }];
}

function disks({ nodes }: Cluster): Finding[] {
  return nodes.flatMap(({ id, disk }): Finding[] => {
    switch (disk?.state) {
      case 'full':
      case 'low':
        return [{ level: 'bad', text: `${id} has only ${bytesOf(disk.free_bytes)} of free disk space: it ${disk.state === 'full' ? 'stopped writing' : 'refuses new messages'}.`, remedy: 'Enlarge its volume, archive messages to Postgres, or erase conversations. It recovers by itself.' }];
      case 'slow':
      case 'ok':
      case undefined:
        return [];
    }
  });
}

function unreachable(cluster: Cluster): Finding[] {
  const down = cluster.nodes.filter((node) => !isUp(node) && node.state !== 'removed');
  if (down.length === 0) return [];
  const isOne = down.length === 1;
  const groups = cluster.groups.filter(({ replicas }) => down.some(({ id }) => replicas.includes(id)));
  const least = Math.min(...groups.map((group) => liveReplicas(cluster, group)));
  const effect = groups.length === 0 ? '' : `: ${counted(groups.length, 'group')} ${groups.length === 1 ? 'runs' : 'run'} on ${isOne ? '' : 'as few as '}${WORDS[least] ?? least} ${least === 1 ? 'replica' : 'replicas'}`;
  const reason = isOne && down[0]?.reason != null ? ` (${down[0].reason})` : '';
  const remedy = cluster.groups.some(({ leader }) => leader === null)
    ? `Start ${isOne ? 'it' : 'them'}, or check the network. If the disks of most nodes are lost, restore a backup.`
    : `Start ${isOne ? 'it' : 'them'} again. If only a disk is lost, start the node with an empty data directory. If a machine is lost, start a new node and remove the old one.`;
  return [{ level: 'warn', text: `${LIST.format(down.map(({ id }) => id))} ${isOne ? 'is' : 'are'} unreachable${reason}${effect}.`, remedy }];
}

function lagging({ nodes }: Cluster): Finding[] {
  return lagProblems(nodes).map(({ text, remedy }) => ({ level: 'warn', text, remedy }));
}

function replicas({ damaged, waiting }: Cluster): Finding[] {
  const hosts = [...new Set(damaged.map(({ node }) => node))];
  const lost: Finding[] = hosts.length === 0 ? [] : [{ level: 'warn', text: `${counted(damaged.length, 'replica')} on ${LIST.format(hosts)} ${damaged.length === 1 ? 'is' : 'are'} damaged and will be rebuilt from the others.`, remedy: 'Check the disk. The log has lines of type damage.' }];
  return [...lost, ...waiting.map((line): Finding => ({ level: 'warn', text: `${line.charAt(0).toUpperCase()}${line.slice(1)}` }))];
}

function background(jobs: Jobs | null): Finding[] {
  return jobs === null ? [] : jobProblems(jobs).map((problem) => ({ level: 'warn', ...problem }));
}

function progress({ nodes, moves }: Cluster): Finding[] {
  const out: Finding[] = nodes.flatMap(({ id, state, reason, groups }): Finding[] => {
    if (reason?.startsWith('not ready')) return [{ level: 'warn', text: `${id} is ${reason}.`, remedy: 'Stop no other node until it is ready.' }];
    if (state === 'draining') return [{ level: 'quiet', text: `${id} is being drained: ${counted(groups, 'replica')} left.` }];
    return state === 'drained' ? [{ level: 'quiet', text: `${id} is drained and can be removed.` }] : [];
  });
  for (const recovery of recoveries(nodes)) out.push({ level: 'quiet', ...recovery });
  const joining = moves.filter(({ phase }) => phase === 'joining').length;
  if (joining > 0) out.push({ level: 'quiet', text: `${counted(joining, 'replica')} ${joining === 1 ? 'is' : 'are'} being copied to ${joining === 1 ? 'its' : 'their'} new node.` });
  const versions = [...new Set(nodes.flatMap(({ version }) => version ?? []))].sort();
  if (versions.length > 1) out.push({ level: 'quiet', text: `The nodes run versions ${LIST.format(versions)}. New formats are used once all run the latest.` });
  return out;
}
