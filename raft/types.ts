/** Types of one Raft group. Terms, indexes and replica ids are safe integers; 0 means none. */

export type GroupId = number;
/** A member of one group. Never reused: a replica with a wiped disk returns under a new id. */
export type ReplicaId = number;
/** A process that hosts replicas. */
export type NodeId = string;

export const EntryType = { normal: 0, confChange: 1 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/** `data` is opaque, or an encoded ConfChange. A new leader's no-op is a normal entry without data. */
export interface Entry {
  readonly term: number;
  readonly index: number;
  readonly type: EntryType;
  readonly data: Uint8Array;
}

/** Must be durable before any message that depends on it is sent. */
export interface HardState {
  readonly term: number;
  readonly vote: ReplicaId;
  readonly commit: number;
}

/** Membership of a group. It is joint while `votersOutgoing` is not empty (Raft thesis §4.3). */
export interface ConfState {
  readonly voters: readonly ReplicaId[];
  readonly votersOutgoing: readonly ReplicaId[];
  readonly learners: readonly ReplicaId[];
  /** Outgoing voters that become learners when the joint configuration is left. */
  readonly learnersNext: readonly ReplicaId[];
  readonly autoLeave: boolean;
}

/** Membership of a replica that has none yet. */
export const NO_CONF: ConfState = { voters: [], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };

export const ConfChangeType = { addVoter: 0, addLearner: 1, remove: 2 } as const;
export type ConfChangeType = (typeof ConfChangeType)[keyof typeof ConfChangeType];

/**
 * Several changes, or `joint`, go through a joint configuration. With `autoLeave` the leader leaves it; otherwise a change
 * with empty `changes` does.
 */
export interface ConfChange {
  readonly changes: readonly { readonly type: ConfChangeType; readonly replica: ReplicaId }[];
  readonly joint: boolean;
  readonly autoLeave: boolean;
  /** Opaque to Raft; passed to the state machine. */
  readonly context: Uint8Array;
}

/** Position of a snapshot. Its data is transferred outside of Raft. */
export interface SnapshotMeta {
  readonly index: number;
  readonly term: number;
  readonly conf: ConfState;
}

export const MessageType = {
  append: 0,
  appendResponse: 1,
  vote: 2,
  voteResponse: 3,
  preVote: 4,
  preVoteResponse: 5,
  heartbeat: 6,
  heartbeatResponse: 7,
  /** To a follower whose next entry is compacted: fetch a snapshot of at least `index`. */
  snapshot: 8,
  /** To the target of a leadership transfer: campaign at once. */
  timeoutNow: 9,
  /** Follower to leader: requests the index for a linearizable read, identified by `context`. */
  readIndex: 10,
  readIndexResponse: 11,
  /** Commit index without entries. Not answered: heartbeats repeat it. */
  commit: 12,
} as const;
export type MessageType = (typeof MessageType)[keyof typeof MessageType];

/** One shape for all types, so that the hot path stays monomorphic. */
export interface Message {
  readonly type: MessageType;
  readonly to: ReplicaId;
  readonly from: ReplicaId;
  readonly term: number;
  /** append: index before `entries`; appendResponse: acknowledged index; vote: last index; snapshot: least index; readIndexResponse: read index. */
  readonly index: number;
  /** Term at `index` (append, vote), at `commit` (voteResponse) or at `rejectHint`. */
  readonly logTerm: number;
  /** The commit index; appendResponse: the applied index. */
  readonly commit: number;
  readonly entries: readonly Entry[];
  readonly reject: boolean;
  /** Rejected append: where the logs may agree. */
  readonly rejectHint: number;
  /** heartbeat, readIndex and their responses: the read, 0: none. vote: 1 in a leadership transfer. append: the last compacted index. */
  readonly context: number;
}

/** A read may be served once `index` is applied; -1: refused, try again. */
export interface ReadState {
  readonly context: number;
  readonly index: number;
}

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';

/**
 * Work that a group asks of its host. Send `messages` at once. Persist `snapshot`, `entries` and `hardState` in one synced
 * write; send `messagesAfterPersist` when that write and all earlier ones are durable, and step those to the replica itself.
 * Apply `committed` in order; its entries are durable here.
 */
export interface Ready {
  /** Null if unchanged, unless `keepsCommit`. */
  readonly hardState: HardState | null;
  /**
   * The commit index must be in the same write as the rest. Set for membership entries and before a membership change is
   * applied. Otherwise the commit index may be written later, or lost.
   */
  readonly keepsCommit: boolean;
  /** Replace the log from their first index on. */
  readonly entries: readonly Entry[];
  /** A staged snapshot to make current. The log restarts at `snapshot.index + 1`. */
  readonly snapshot: SnapshotMeta | null;
  /** False: nothing to persist now. */
  readonly sync: boolean;
  readonly messages: readonly Message[];
  readonly messagesAfterPersist: readonly Message[];
  readonly committed: readonly Entry[];
  readonly readStates: readonly ReadState[];
  /** Fetch a snapshot of at least `index` from the leader `from` and call `installSnapshot`. */
  readonly fetchSnapshot: { readonly from: ReplicaId; readonly index: number } | null;
  /** For `persisted()` when the write is durable. Null unless `sync`. */
  readonly persist: PersistToken | null;
}

/** Persisted part of one Ready. A late completion must not confirm a log that was replaced since. */
export interface PersistToken {
  /** Commit index that the write holds; 0 unless `keepsCommit`. */
  readonly commit: number;
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly snapshotIndex: number;
}

export type ProposeRefusal = 'not_leader' | 'overloaded' | 'transferring' | 'conf_change_pending' | 'invalid';
export type ProposeResult =
  | { readonly ok: true; readonly index: number; readonly term: number }
  | { readonly ok: false; readonly reason: ProposeRefusal };

export interface RaftStatus {
  readonly id: ReplicaId;
  readonly role: Role;
  readonly term: number;
  readonly vote: ReplicaId;
  readonly leader: ReplicaId;
  readonly commit: number;
  readonly applied: number;
  readonly lastIndex: number;
  readonly firstIndex: number;
  readonly conf: ConfState;
  /** Leader only: a majority applied `conf`. Until then keep the replicas that it removed. */
  readonly isConfKnown: boolean;
  /** Leader only: every other member. */
  readonly progress: readonly {
    readonly replica: ReplicaId;
    readonly match: number;
    readonly next: number;
    readonly state: 'probe' | 'replicate' | 'snapshot';
    readonly active: boolean;
    readonly learner: boolean;
  }[];
}

/** The durable log of one group, read synchronously. Reflects completed writes only. */
export interface LogReader {
  readonly hardState: HardState;
  /** Membership as of `appliedIndex`. */
  readonly conf: ConfState;
  /** Durable applied index at open. */
  readonly appliedIndex: number;
  /** The log holds [firstIndex, lastIndex]; it is empty if lastIndex = firstIndex - 1. */
  firstIndex(): number;
  lastIndex(): number;
  /** Term of `index` in [firstIndex - 1, lastIndex]; -1 outside. */
  term(index: number): number;
  /** Entries [from, to), at least one, up to `bytesMax`. Throws RangeError outside the bounds. */
  entries(from: number, to: number, bytesMax: number): readonly Entry[];
}

/** A float in [0, 1), from a seed where runs must repeat. */
export type Random = () => number;

export interface RaftOptions {
  readonly id: ReplicaId;
  readonly log: LogReader;
  readonly random: Random;
  /** The timeout is random in [electionTicks, 2 * electionTicks). It grows while slow disks hold up an election. */
  readonly electionTicks: number;
  /** A follower tolerates at least this much silence of its leader, and a leader of its majority. Never less than `electionTicks`. */
  readonly silenceTicks?: number;
  readonly heartbeatTicks: number;
  /** Ticks of the host before this replica started: heartbeats of all its groups are due at the same ticks. */
  readonly ticksPassed?: number;
  readonly messageBytesMax: number;
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  /** Above this, propose() returns `overloaded`. */
  readonly uncommittedBytesMax: number;
  /** Committed entries in one Ready. */
  readonly committedBytesMax: number;
}
