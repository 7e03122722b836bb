/**
 * Chooses which log entries a replica may drop. A leader keeps what its slowest member needs, up to a limit per group, so
 * that a short absence needs no snapshot. A member that answers may need more: otherwise every snapshot would be out of
 * date on arrival. A follower keeps no more than its leader. All logs together stay within the limit of the node.
 */
import type { CompactionLimits } from './options.ts';
import type { HostStorage } from './ports.ts';
import type { Raft } from './raft.ts';
import type { GroupId } from './types.ts';

export interface LogBudget {
  /** Bytes of log per group. */
  readonly keepBytes: number;
  /** A group may keep more if a member that answers needs it. */
  readonly keepsNeeded: boolean;
}

export interface CompactedGroup {
  readonly group: GroupId;
  readonly raft: Pick<Raft, 'neededIndex'>;
}

/**
 * The full limit per group, unless the node exceeds its own. Then logs that members need are kept first, and the other
 * groups share the rest; if the needed logs alone exceed it, all groups get an equal share.
 */
export function logBudget(storage: HostStorage, groups: readonly CompactedGroup[], limits: CompactionLimits): LogBudget {
  const { logKeepBytesMax, logKeepBytesNodeMax } = limits;
  const bytesOf = (some: readonly CompactedGroup[]): number => some.reduce((sum, { group }) => sum + storage.logBytes(group), 0);
  if (bytesOf(groups) <= logKeepBytesNodeMax) return { keepBytes: logKeepBytesMax, keepsNeeded: true };
  const share = logKeepBytesNodeMax / groups.length;
  const needed = groups.filter(({ group, raft }) => raft.neededIndex < storage.firstIndexKeeping(group, share));
  const rest = logKeepBytesNodeMax - bytesOf(needed);
  const keepBytes = rest > 0 ? rest / (groups.length - needed.length) : share;
  return { keepBytes: Math.min(logKeepBytesMax, Math.floor(keepBytes)), keepsNeeded: rest > 0 };
}

/** The new first index of the log, or 0 to leave it. At most the durable applied index + 1: a restart needs the rest. */
export function compactionTarget(storage: HostStorage, group: GroupId, raft: Raft, budget: LogBudget, limits: CompactionLimits): number {
  const { keepBytes, keepsNeeded } = budget;
  if (raft.logLength < limits.compactEntriesMin && storage.logBytes(group) <= keepBytes) return 0;
  const status = raft.status();
  let wanted = storage.firstIndexKeeping(group, keepBytes);
  if (keepsNeeded) wanted = Math.min(wanted, raft.neededIndex);
  if (status.role === 'leader') wanted = Math.max(wanted, Math.min(status.commit, ...status.progress.map(({ match }) => match)) + 1);
  else wanted = Math.max(wanted, raft.leaderCompacted + 1);
  const target = Math.min(wanted, storage.durableApplied(group) + 1);
  if (target <= status.firstIndex) return 0;
  const isWorthwhile = target - status.firstIndex >= limits.compactEntriesMin || storage.logBytes(group) > keepBytes;
  return isWorthwhile ? target : 0;
}

/**
 * The new first index of a log that should keep nothing up to `index`, or 0 to leave it. The caller made sure that every
 * member applied it; a leader still keeps what a member is not known to hold.
 */
export function trimTarget(storage: HostStorage, group: GroupId, raft: Raft, index: number): number {
  const status = raft.status();
  const target = Math.min(index, storage.durableApplied(group), ...status.progress.map(({ match }) => match)) + 1;
  return target <= status.firstIndex ? 0 : target;
}
