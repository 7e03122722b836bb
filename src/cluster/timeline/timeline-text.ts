/**
 * Turns timelines into the events of GET /v1/cluster/events: fills the times in which this node
 * did not run from its peers, folds elections into their causes, and words each event.
 */
import type { NodeId } from '../../../raft/types.ts';
import { TOGETHER_MS, type Entry, type EntryKind } from './timeline.ts';

/** A stopping node hands over its leaderships before its links close. */
const HANDOVER_MS = 15_000;

const EVENT_KINDS = {
  outage: 'outage',
  down: 'unreachable',
  restarted: 'restart',
  stopped: 'restart',
  lag: 'election',
  election: 'election',
  move: 'move',
  joined: 'membership',
  left: 'membership',
  draining: 'membership',
  drained: 'membership',
  undrained: 'membership',
} as const satisfies Record<EntryKind, string>;

export interface TimelineEvent {
  readonly kind: (typeof EVENT_KINDS)[EntryKind] | 'backup' | 'backup_failed';
  readonly at: string;
  /** Null while it lasts. */
  readonly until: string | null;
  readonly node: NodeId | null;
  readonly text: string;
}

const endOf = ({ until }: Entry): number => until ?? Infinity;
const overlap = (a: Entry, b: Entry): boolean => a.at <= endOf(b) && b.at <= endOf(a);
const isAbsence = ({ kind }: Entry): boolean => ['down', 'restarted', 'stopped'].includes(kind);

function isSame(a: Entry, b: Entry): boolean {
  const isAlike = a.kind === b.kind || (isAbsence(a) && isAbsence(b));
  return isAlike && a.node === b.node && overlap(a, b);
}

/**
 * `peers`: the timeline of each other member, empty if it did not answer. They count only for
 * the times in which this node did not run: a node that was cut off has seen outages that were none.
 */
export function withPeers(
  own: readonly Entry[],
  peers: readonly (readonly Entry[])[],
  groups: number,
): Entry[] {
  let all = [...own];
  for (const gap of own.filter(({ kind }) => kind === 'stopped')) {
    const during = peers.map((entries) => entries.filter((one) => overlap(one, gap)));
    const stops = during.map((entries) => entries.find(({ kind }) => kind === 'stopped'));
    const witness =
      during.find((entries, i) => entries.length > 0 && stops[i] === undefined) ?? during.flat();
    for (const entry of witness) {
      const same = all.filter((one) => isSame(one, entry));
      const hasEnded = entry.until === null && same.every(({ until }) => until !== null);
      if (same.length > 0 && (!entry.isExact || hasEnded)) continue;
      const isRestart = entry.kind === 'down' && same.some(({ kind }) => kind !== 'down');
      all = all.filter((one) => !same.includes(one));
      all.push(isRestart ? { ...entry, kind: 'restarted' } : entry);
    }
    if (stops.every((stop) => stop !== undefined)) all = withFullStop(all, [gap, ...stops], groups);
  }
  return all;
}

/** No node records an outage while all are stopped. This adds it, joined with those around it. */
function withFullStop(all: readonly Entry[], stops: readonly Entry[], groups: number): Entry[] {
  const at = Math.max(...stops.map((stop) => stop.at));
  const until = Math.min(...stops.map(endOf));
  if (at >= until) return [...all];
  const isExact = stops.every((stop) => stop.isExact);
  const outage: Entry = { kind: 'outage', node: '', at, until, groups, isExact };
  const parts = [outage, ...all.filter((one) => one.until !== null && isSame(one, outage))];
  const joined = {
    ...outage,
    at: Math.min(...parts.map((part) => part.at)),
    until: Math.max(...parts.map(endOf)),
  };
  return [...all.filter((one) => !parts.includes(one)), joined];
}

/** The latest first. An election around the absence or lag of a node is part of that event. */
export function eventsOf(entries: readonly Entry[], now: number): TimelineEvent[] {
  const sorted = entries.toSorted((a, b) => b.at - a.at);
  const causes = sorted.filter((entry) => isAbsence(entry) || entry.kind === 'lag');
  const elected = new Map<Entry, number>();
  const shown = sorted.filter((entry) => {
    if (entry.kind !== 'election') return true;
    const near = causes.filter(({ at, until }) =>
      [at, until ?? at].some(
        (edge) => entry.at >= edge - HANDOVER_MS && entry.at <= edge + TOGETHER_MS,
      ),
    );
    const cause = near.find(({ at }) => at <= entry.at) ?? near.at(-1);
    // Elections that go on long after the last return of a node have another cause.
    const isOver = causes.some((one) => {
      return one.at - HANDOVER_MS <= endOf(entry) && endOf(entry) <= endOf(one) + 2 * TOGETHER_MS;
    });
    if (cause === undefined || !isOver) return true;
    elected.set(cause, Math.max(entry.groups, elected.get(cause) ?? 0));
    return false;
  });
  return shown.map((entry) => {
    const groups = elected.get(entry);
    return {
      kind: EVENT_KINDS[entry.kind],
      at: new Date(entry.at).toISOString(),
      until: entry.until === null ? null : new Date(entry.until).toISOString(),
      node: entry.node === '' ? null : entry.node,
      text: textOf(entry, now) + (groups === undefined ? '' : ` ${electionOf(groups)}`),
    };
  });
}

function textOf({ kind, node, at, until, groups, isExact }: Entry, now: number): string {
  const time = `${isExact ? '' : 'about '}${durationOf((until ?? now) - at)}`;
  switch (kind) {
    case 'outage':
      return until === null
        ? `Outage: ${groupsOf(groups)} without a leader for ${time} so far.`
        : `Outage: ${groupsOf(groups)} had no leader for ${time}.`;
    case 'down':
      return `${node} ${until === null ? 'has been' : 'was'} unreachable for ${time}.`;
    case 'restarted':
    case 'stopped':
      return isExact
        ? `${node} restarted and was away for ${time}.`
        : `${node} restarted after an abrupt stop and was away for ${time}.`;
    case 'lag':
      return `${node} ${until === null ? 'has lagged' : 'lagged'} behind its peers for ${time}.`;
    case 'election':
      return electionOf(groups);
    case 'move':
      return `${node} got replicas of ${groupsOf(groups)}.`;
    case 'joined':
      return `${node} joined the cluster.`;
    case 'left':
      return `${node} left the cluster.`;
    case 'draining':
      return `The drain of ${node} began.`;
    case 'drained':
      return `The drain of ${node} finished.`;
    case 'undrained':
      return `The drain of ${node} was cancelled.`;
  }
}

const groupsOf = (count: number): string => `${count} ${count === 1 ? 'group' : 'groups'}`;
const electionOf = (count: number): string => `${groupsOf(count)} got another leader.`;

function durationOf(ms: number): string {
  const seconds = Math.max(1, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800
    ? `${Math.round(seconds / 3600)} h`
    : `${Math.round(seconds / 86_400)} days`;
}
