/**
 * Timeline of the cluster as this node sees it: outages, absent or lagging nodes, elections and moves.
 * It compares each description of the cluster with the one before, and has no clock and no IO.
 */
import type { GroupId, NodeId } from '../../../raft/types.ts';

export const ENTRIES_MAX = 500;
/** Changes of groups with shorter pauses between them are one entry. */
export const TOGETHER_MS = 60_000;

/** `stopped`: the node that keeps the entry did not run. `down`, `restarted`: another node. */
export const ENTRY_KINDS = [
  'outage',
  'down',
  'restarted',
  'stopped',
  'lag',
  'election',
  'move',
  'joined',
  'left',
  'draining',
  'drained',
  'undrained',
] as const;
export type EntryKind = (typeof ENTRY_KINDS)[number];

/** Times are in milliseconds. */
export interface Entry {
  kind: EntryKind;
  /** Empty if the entry is about no single node. */
  readonly node: NodeId;
  readonly at: number;
  /** Null while it lasts. */
  until: number | null;
  groups: number;
  /** False if this node did not see the start of a `stopped`, or the end of another entry. */
  isExact: boolean;
}

export interface Observation {
  readonly nodes: readonly {
    readonly id: NodeId;
    readonly state: string;
    readonly isUp: boolean;
    readonly lags: boolean;
    /** Start of its process; null if it is not known. */
    readonly startedAt: number | null;
  }[];
  readonly groups: readonly {
    readonly id: GroupId;
    readonly leader: NodeId | null;
    readonly replicas: readonly NodeId[];
  }[];
}

export class Timeline {
  /** In the order of their recording. */
  readonly entries: Entry[];
  /** Counts changes of the entries. */
  revision = 0;
  private last: Observation | null = null;
  private lastAt = 0;
  private readonly leaders = new Map<GroupId, NodeId>();
  private readonly starts = new Map<NodeId, number>();
  private readonly groupsOf = new WeakMap<Entry, Set<GroupId>>();

  /** `earlier`: entries of former runs, all ended. */
  constructor(earlier: readonly Entry[] = []) {
    this.entries = earlier.slice(-ENTRIES_MAX);
  }

  observe(seen: Observation, now: number): void {
    this.observeNodes(seen, now);
    this.observeOutage(seen, now);
    if (this.last !== null) this.compareMembers(this.last, seen, now);
    for (const [i, { id, leader, replicas }] of seen.groups.entries()) {
      if (leader !== null) {
        if ((this.leaders.get(id) ?? leader) !== leader) this.extend('election', '', id, now);
        this.leaders.set(id, leader);
      }
      const before = this.last?.groups[i]?.replicas ?? replicas;
      for (const node of replicas) if (!before.includes(node)) this.extend('move', node, id, now);
    }
    this.last = seen;
    this.lastAt = now;
  }

  private observeNodes({ nodes }: Observation, now: number): void {
    for (const { id, isUp, lags, startedAt } of nodes) {
      this.track('down', id, !isUp, now);
      this.track('lag', id, lags, now);
      if (startedAt === null) continue;
      if ((this.starts.get(id) ?? startedAt) !== startedAt) this.markRestart(id, startedAt, now);
      this.starts.set(id, startedAt);
    }
    for (const entry of this.entries) {
      if (entry.node === '' || entry.until !== null) continue;
      if (!nodes.some(({ id }) => id === entry.node)) this.end(entry, now);
    }
  }

  /** Keeps an entry open for as long as its condition holds. */
  private track(kind: EntryKind, node: NodeId, holds: boolean, now: number): void {
    const open = this.open(kind, node);
    if (holds && open === undefined) this.add(kind, node, now, null);
    if (!holds && open !== undefined) this.end(open, now);
  }

  /** The status of a node arrives after its link, so its absence may have ended already. */
  private markRestart(node: NodeId, startedAt: number, now: number): void {
    const absence = this.entries.findLast((one) => one.kind === 'down' && one.node === node);
    if (absence === undefined || (absence.until ?? now) < startedAt) {
      this.add('restarted', node, this.lastAt, now);
      return;
    }
    absence.kind = 'restarted';
    this.end(absence, absence.until ?? now);
  }

  /** A group that lacks a leader in only one observation had an election, not an outage. */
  private observeOutage({ groups }: Observation, now: number): void {
    const open = this.open('outage', '');
    const leaderless = groups.filter(
      ({ leader }, i) => leader === null && this.last?.groups[i]?.leader === null,
    );
    if (leaderless.length === 0) {
      if (open !== undefined) this.end(open, now);
      return;
    }
    const outage = open ?? this.add('outage', '', this.lastAt, null);
    for (const { id } of leaderless) this.count(outage, id);
  }

  private compareMembers(before: Observation, { nodes }: Observation, now: number): void {
    for (const { id, state } of nodes) {
      const was = before.nodes.find((node) => node.id === id)?.state;
      if (was === state) continue;
      if (was === undefined) this.add('joined', id, now, now);
      else if (state === 'draining' || state === 'drained') this.add(state, id, now, now);
      else if (state === 'active' && was.startsWith('drain')) this.add('undrained', id, now, now);
    }
    for (const { id } of before.nodes) {
      if (nodes.some((node) => node.id === id)) continue;
      this.add('left', id, now, now);
      this.starts.delete(id);
    }
  }

  private extend(kind: EntryKind, node: NodeId, group: GroupId, now: number): void {
    const last = this.entries.findLast((one) => one.kind === kind && one.node === node);
    const isRecent =
      last !== undefined && this.groupsOf.has(last) && now - (last.until ?? now) < TOGETHER_MS;
    const entry = isRecent ? last : this.add(kind, node, now, now);
    this.count(entry, group);
    this.end(entry, now);
  }

  private count(entry: Entry, group: GroupId): void {
    const groups = this.groupsOf.get(entry) ?? new Set();
    this.groupsOf.set(entry, groups.add(group));
    if (entry.groups !== groups.size) this.revision += 1;
    entry.groups = groups.size;
  }

  private open(kind: EntryKind, node: NodeId): Entry | undefined {
    return this.entries.find((one) => one.until === null && one.kind === kind && one.node === node);
  }

  private end(entry: Entry, now: number): void {
    // The clock may have been set back.
    entry.until = Math.max(entry.at, now);
    this.revision += 1;
  }

  /** At the bound the oldest election is dropped, else the oldest entry that has ended. */
  private add(kind: EntryKind, node: NodeId, at: number, until: number | null): Entry {
    if (this.entries.length >= ENTRIES_MAX) {
      const election = this.entries.findIndex((one) => one.kind === 'election');
      const ended = this.entries.findIndex((one) => one.until !== null);
      this.entries.splice(election >= 0 ? election : Math.max(0, ended), 1);
    }
    const entry = { kind, node, at, until, groups: 0, isExact: true };
    this.entries.push(entry);
    this.revision += 1;
    return entry;
  }
}
