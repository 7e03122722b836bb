/** Options of a group and of a host, with their defaults and checks. */
import type { PeerLimits } from './peer.ts';
import type { NodeId, RaftOptions, RaftStatus } from './types.ts';

export interface CompactionLimits {
  readonly logKeepBytesMax: number;
  readonly logKeepBytesNodeMax: number;
  /** Fewer entries are not worth a compaction. */
  readonly compactEntriesMin: number;
}

export interface HostOptions extends Omit<RaftOptions, 'id' | 'log'>, PeerLimits, CompactionLimits {
  readonly node: NodeId;
  /** Queued and uncommitted proposals per group; above it they are refused as `overloaded`. */
  readonly uncommittedBytesMax: number;
  /** Waiting callers per group, for proposals and for reads; above it they are refused (`overloaded`, -1). */
  readonly waitingMax: number;
  /** Applied in one turn of the event loop; the rest follows in the next. */
  readonly applyEntriesMax: number;
  readonly applyBytesMax: number;
  /** Interval of log compaction. */
  readonly compactTicks: number;
  /** An unanswered ReadIndex round is repeated after this time. Its late answer still counts. */
  readonly readRetryTicks: number;
  /** After a link dropped, candidates for the groups led from there start within this time, apart from each other. */
  readonly linkDownSpreadTicks: number;
}

export const HOST_DEFAULTS: Omit<HostOptions, 'node' | 'random'> = Object.freeze({
  electionTicks: 12,
  silenceTicks: 32,
  heartbeatTicks: 2,
  messageBytesMax: 256 * 1024,
  inflightMessagesMax: 256,
  inflightBytesMax: 4 * 1024 * 1024,
  uncommittedBytesMax: 16 * 1024 * 1024,
  committedBytesMax: 1024 * 1024,
  waitingMax: 65_536,
  applyEntriesMax: 256,
  applyBytesMax: 1024 * 1024,
  nodeInflightBytesMax: 32 * 1024 * 1024,
  frameBytesMax: 1024 * 1024,
  logKeepBytesMax: 16 * 1024 * 1024,
  logKeepBytesNodeMax: 1024 * 1024 * 1024,
  compactEntriesMin: 128,
  compactTicks: 20,
  readRetryTicks: 4,
  linkDownSpreadTicks: 6,
});

const RAFT_LIMITS = ['heartbeatTicks', 'messageBytesMax', 'inflightMessagesMax', 'inflightBytesMax', 'uncommittedBytesMax', 'committedBytesMax'] as const;
const HOST_LIMITS = [
  'waitingMax', 'applyEntriesMax', 'applyBytesMax', 'nodeInflightBytesMax', 'frameBytesMax', 'logKeepBytesMax', 'logKeepBytesNodeMax',
  'compactEntriesMin', 'compactTicks', 'readRetryTicks', 'linkDownSpreadTicks',
] as const;

/** Throws RangeError for an invalid option. */
export function checkRaftOptions(options: Omit<RaftOptions, 'log' | 'id'> & { readonly id?: number }): void {
  const { id = 1, electionTicks, heartbeatTicks, silenceTicks = electionTicks } = options;
  if (!Number.isSafeInteger(id) || id < 1) throw new RangeError(`id is ${id}: a replica id is a positive integer`);
  checkPositive(options, RAFT_LIMITS);
  // A single lost heartbeat must not cause an election.
  if (!Number.isSafeInteger(electionTicks) || electionTicks < 2 * heartbeatTicks) {
    throw new RangeError(`electionTicks is ${electionTicks}: it must be an integer of at least ${2 * heartbeatTicks}, twice heartbeatTicks`);
  }
  if (!Number.isSafeInteger(silenceTicks) || silenceTicks < 1) throw new RangeError(`silenceTicks is ${silenceTicks}: it must be a positive integer`);
}

export function checkHostOptions(options: HostOptions): void {
  checkRaftOptions(options);
  checkPositive(options, HOST_LIMITS);
}

/** Infinity means no limit. */
function checkPositive<Name extends string>(options: Readonly<Record<Name, number>>, names: readonly Name[]): void {
  for (const name of names) {
    const value = options[name];
    if (value !== Infinity && (!Number.isSafeInteger(value) || value < 1)) throw new RangeError(`${name} is ${value}: it must be a positive integer`);
  }
}

export interface GroupStatus extends RaftStatus {
  readonly proposalsWaiting: number;
  readonly readsWaiting: number;
  /** Committed entries that are not applied. */
  readonly backlog: number;
  readonly fetchingSnapshot: boolean;
}
