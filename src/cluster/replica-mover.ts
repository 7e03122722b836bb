/**
 * Changes the Raft membership of the groups led here to what the topology table wants, one step at a time: new replicas
 * join as learners; once they have caught up, one joint change makes them voters and removes the replicas that leave;
 * then the new membership is reported to the table. A new leader continues from the current membership.
 *
 * No quorum is lost: voters are removed only by a change that leaves at least three, all caught up and most answering.
 */
import type { RaftHost } from '../../raft/host.ts';
import { ConfChangeType } from '../../raft/types.ts';
import type { ConfChange, GroupId, NodeId, RaftStatus, ReplicaId } from '../../raft/types.ts';
import type { Logger } from '../telemetry/log.ts';
import { REPLICATION_FACTOR } from './placement.ts';
import type { PlacedReplica, Placement, SettledGroup, Topology, TopologyCommand } from './topology.ts';

/** A learner this close to the commit index has caught up. */
const CAUGHT_UP_ENTRIES = 256;
/** Interval for groups that differ from the table. */
const ROUND_MS = 50;
/** Interval for all led groups. */
const FULL_ROUND_MS = 5000;

export type Step =
  | { readonly type: 'none' }
  | { readonly type: 'wait'; readonly reason: string }
  | { readonly type: 'change'; readonly change: ConfChange }
  /** This leader has to leave the group. */
  | { readonly type: 'transfer'; readonly to: ReplicaId }
  | { readonly type: 'settled'; readonly report: Omit<SettledGroup, 'group'> };

/** The next step of a group's leader, whose status this is. Pure. `isReached`: whether all other nodes reach a node. */
export function nextStep(status: RaftStatus, placement: Placement, isReached: (node: NodeId) => boolean = () => true): Step {
  const { conf } = status;
  if (conf.votersOutgoing.length > 0) return wait('a membership change is under way');
  if (!conf.voters.includes(status.id)) return wait('this leader was removed and hands over');
  const members = [...conf.voters, ...conf.learners];
  if (members.some((id) => id >= placement.nextReplica)) return wait('the topology table on this node is older than the membership');
  const staying = placement.replicas.filter(({ phase }) => phase !== 'leaving');

  const added = staying.find(({ id }) => !members.includes(id));
  if (added !== undefined) return changeOf([{ type: ConfChangeType.addLearner, replica: added.id }]);
  const removed = conf.learners.find((id) => !staying.some((replica) => replica.id === id));
  if (removed !== undefined) return changeOf([{ type: ConfChangeType.remove, replica: removed }]);
  const behind = staying.filter(({ id, voter }) => voter && conf.learners.includes(id) && !isCaughtUp(status, id));
  // Until all have caught up only lost replicas leave.
  const kept = behind.length === 0 ? [] : placement.replicas.filter((replica) => replica.phase === 'leaving' && replica.lost !== true && conf.voters.includes(replica.id));
  const catchUp = behind.length === 0 ? null : wait(`replica ${behind.map(({ id }) => id).join(', ')} is catching up`);
  const step = changeVoters(status, [...staying.filter((replica) => !behind.includes(replica)), ...kept], isReached) ?? catchUp;
  if (step !== null && step.type !== 'wait') return step;
  // The wait may be for what the coordinator does after this report.
  return settledStep(status, placement) ?? step ?? { type: 'none' };
}

function wait(reason: string): Step {
  return { type: 'wait', reason };
}

function changeOf(changes: ConfChange['changes']): Step {
  return { type: 'change', change: { changes, joint: changes.length > 1, autoLeave: changes.length > 1, context: new Uint8Array(0) } };
}

function isCaughtUp({ progress, commit }: RaftStatus, id: ReplicaId): boolean {
  const member = progress.find(({ replica }) => replica === id);
  return member !== undefined && member.active && member.state === 'replicate' && commit - member.match <= CAUGHT_UP_ENTRIES;
}

/** The joint change to the voters among `staying`, who are all members; null if these are the voters already. */
function changeVoters({ conf, id: self, progress }: RaftStatus, staying: readonly PlacedReplica[], isReached: (node: NodeId) => boolean): Step | null {
  const wanted = staying.filter(({ voter }) => voter).map(({ id }) => id);
  const promoted = wanted.filter((id) => !conf.voters.includes(id));
  const dropped = conf.voters.filter((id) => !wanted.includes(id));
  if (promoted.length + dropped.length === 0) return null;
  // A group of one voter may move through two.
  if (wanted.length < (conf.voters.length >= REPLICATION_FACTOR ? REPLICATION_FACTOR : 1)) return wait(`only ${wanted.length} voters would stay`);
  const answering = wanted.filter((id) => id === self || progress.some(({ replica, active }) => replica === id && active)).length;
  if (answering <= wanted.length >> 1) return wait(`only ${answering} of the next ${wanted.length} voters answer`);
  if (dropped.includes(self)) {
    const successors = progress.filter(({ replica, active, state }) => active && state === 'replicate' && conf.voters.includes(replica) && wanted.includes(replica));
    const reached = staying.filter(({ node }) => isReached(node)).map(({ id }) => id);
    const [successor] = successors.filter(({ replica }) => reached.includes(replica)).sort((a, b) => b.match - a.match);
    if (successor !== undefined) return { type: 'transfer', to: successor.replica };
    // No voter that stays can lead: first make the new replicas voters, then hand over to one of them.
    if (promoted.length === 0) return wait('no voter that stays could lead');
  }
  return changeOf([
    ...promoted.map((replica) => ({ type: ConfChangeType.addVoter, replica })),
    ...dropped.filter((id) => id !== self).map((replica) => ({ type: staying.some(({ id }) => id === replica) ? ConfChangeType.addLearner : ConfChangeType.remove, replica })),
  ]);
}

/**
 * Reports changes of the table that the membership has reached; null if there are none. A node deletes the rows of a
 * replica that is reported gone, so none is reported while the group needs its vote.
 */
function settledStep({ conf, isConfKnown }: RaftStatus, { replicas }: Placement): Step | null {
  const members = replicas.filter(({ id, voter, phase }) => phase === 'changing' && (voter ? conf.voters : conf.learners).includes(id)).map(({ id, voter }) => ({ id, voter }));
  const gone = replicas.filter(({ id, phase }) => isConfKnown && phase === 'leaving' && !conf.voters.includes(id) && !conf.learners.includes(id)).map(({ id }) => id);
  return members.length + gone.length === 0 ? null : { type: 'settled', report: { members, gone } };
}

interface ReplicaMoverOptions {
  readonly host: RaftHost;
  readonly propose: (command: TopologyCommand) => Promise<boolean>;
  readonly isReached: (node: NodeId) => boolean;
  readonly logger: Logger;
}

export class ReplicaMover {
  private readonly options: ReplicaMoverOptions;
  private readonly fullRounds: NodeJS.Timeout;
  /** Runs while there are `unsettled` groups. */
  private rounds: NodeJS.Timeout | null = null;
  private topology: Topology | null = null;
  /** Groups whose membership may differ from the table. */
  private unsettled: GroupId[] = [];
  /** Groups with a membership change in the log. */
  private readonly changing = new Set<GroupId>();
  private readonly waits = new Map<GroupId, string>();
  private isReporting = false;
  private isScheduled = false;
  private closed = false;

  constructor(options: ReplicaMoverOptions) {
    this.options = options;
    this.fullRounds = setInterval(() => this.round(options.host.groups()), FULL_ROUND_MS).unref();
  }

  close(): void {
    this.closed = true;
    clearInterval(this.fullRounds);
    this.stopRounds();
  }

  update(topology: Topology): void {
    this.topology = topology;
    this.unsettled = topology.groups.flatMap(({ replicas }, group) => (replicas.some(({ phase }) => phase !== 'settled') ? [group] : []));
    this.schedule();
    if (this.unsettled.length === 0) this.stopRounds();
    else if (!this.closed) this.rounds ??= setInterval(() => this.round(this.unsettled), ROUND_MS).unref();
  }

  /** Why a group that is led here does not go on, or null. */
  waitOf(group: GroupId): string | null {
    return this.waits.get(group) ?? null;
  }

  private schedule(): void {
    if (this.isScheduled || this.closed) return;
    this.isScheduled = true;
    setImmediate(() => {
      this.isScheduled = false;
      this.round(this.unsettled);
    });
  }

  private stopRounds(): void {
    if (this.rounds !== null) clearInterval(this.rounds);
    this.rounds = null;
  }

  private round(groups: readonly GroupId[]): void {
    const { host } = this.options;
    if (this.topology === null || this.closed) return;
    const reports: SettledGroup[] = [];
    for (const group of groups) {
      this.waits.delete(group);
      const placement = this.topology.groups[group];
      const status = host.isLeader(group) && !this.changing.has(group) ? host.status(group) : undefined;
      if (status === undefined || placement === undefined) continue;
      const step = nextStep(status, placement, this.options.isReached);
      if (step.type === 'wait') this.waits.set(group, step.reason);
      else if (step.type === 'transfer') host.transferLeadership(group, step.to);
      else if (step.type === 'change') this.changeMembership(group, step.change);
      else if (step.type === 'settled') reports.push({ group, ...step.report });
    }
    if (reports.length > 0) void this.report(reports);
  }

  private changeMembership(group: GroupId, change: ConfChange): void {
    this.changing.add(group);
    this.options.host.proposeConfChange(group, change, ({ status }) => {
      this.changing.delete(group);
      // A refused change is retried by the timer: an earlier one may not be applied yet.
      if (status === 'applied') this.schedule();
    });
  }

  private async report(groups: readonly SettledGroup[]): Promise<void> {
    if (this.isReporting) return;
    this.isReporting = true;
    try {
      await this.options.propose({ type: 'settled', groups });
    } catch (error) {
      this.options.logger.info({ type: 'topology_change_failed', command: 'settled', reason: String(error) }, 'topology change failed, will retry');
    }
    this.isReporting = false;
  }
}
