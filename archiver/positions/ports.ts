/** Interfaces between the protocol of positions and its surroundings: Postgres, and the node. */
import type { ArchiveErasure, GroupPosition, Rows } from '../../src/contexts/records/index.ts';
import type { ArchiveRecord, ClusterPosition, RecordCommand } from './record.ts';

/**
 * An operator's decision that no keeper has taken up yet. `adoption`: by `fastpaca archive adopt`.
 * The others are SQL of earlier releases: a changed `cluster_id`, and a new `loss_accepted_at`.
 */
export type Acceptance = 'adoption' | 'assignment' | 'loss';

/**
 * Each does all that the one before it does.
 *
 *   rewrite      writes the whole group again, and repeats its erasures
 *   acceptance   salvages or gives up what the archive has lost
 *   adoption     deletes what the nodes lack
 */
export type RepairKind = 'rewrite' | 'acceptance' | 'adoption';

export interface StoredGroup extends GroupPosition {
  readonly repair: RepairKind | null;
}

/** The positions in one database, at one moment. */
export interface Positions {
  /** The cluster that has claimed it. Null: it has no archive. */
  readonly owner: string | null;
  /** Null until a keeper has moved it. */
  readonly cluster: ClusterPosition | null;
  readonly acceptance: Acceptance | null;
  /** With an adoption: a run that only the adopting copy of the cluster knows. */
  readonly adoptedBy: string | null;
  /** By group. */
  readonly groups: readonly StoredGroup[];
  /** Only while `cluster` is null: by group, the newest image that it has or that was given up. */
  readonly newestImages: readonly number[];
  /** It is a standby, or the role may not write. */
  readonly isReadOnly?: boolean;
}

/** A transaction moves the group to `to`, if Postgres has it between `from` and that position. */
export interface GroupMove {
  readonly group: number;
  readonly from: GroupPosition;
  readonly to: GroupPosition;
  /** The repair that must be due, and the one that is due afterwards. */
  readonly repair: { readonly from: RepairKind | null; readonly to: RepairKind | null };
}

/** The database that a transaction expects. */
export interface Proof {
  readonly owner: string;
  /** It has one of these runs, at this step or later. Null: it has no position. */
  readonly cluster: { readonly runs: readonly string[]; readonly step: number } | null;
  readonly moves: readonly GroupMove[];
}

/** A transaction has changed nothing, because the database or a group's leader is not the expected one. */
export class StaleProof extends Error {}

/** Postgres. `Client` runs the statements of a transaction. */
export interface PositionStore<Client> {
  /** Changes nothing in a database of another owner. */
  read(owner: string): Promise<Positions>;
  /** Creates the tables, and claims them unless another cluster has. */
  claim(owner: string): Promise<void>;
  /** Makes this database the archive of `owner`, whatever it has. A keeper takes that up. */
  adopt(owner: string, run: string): Promise<void>;
  /** Throws unless the position can be written. Changes nothing. */
  checkWritable(): Promise<void>;
  /**
   * Also takes up the acceptance of `from`. `needsRewrite` makes that repair due in all groups.
   * False if the database has changed since.
   */
  move(from: Positions, to: ClusterPosition, needsRewrite?: boolean): Promise<boolean>;
  /** Resolves once Postgres has committed durably. Throws StaleProof, and errors of Postgres. */
  transact<T>(proof: Proof, work: (client: Client) => Promise<T>): Promise<T>;
  erase(client: Client, erasures: readonly ArchiveErasure[]): Promise<void>;
}

/**
 *   current       the cluster's archive. Single groups may lack their last writes.
 *   unclaimed     has no archive, and the cluster has had none
 *   rolled_back   an earlier state of the archive, and the nodes have all that it lacks
 *   accepted      an operator has made it the archive
 *
 * The others are faults: the nodes change nothing in it, and delete nothing of their own.
 */
export type Verdict = 'current' | 'unclaimed' | 'rolled_back' | 'accepted' | DatabaseFault;
export type DatabaseFault = 'behind' | 'ahead' | 'empty' | 'foreign';

/** A node's answer to the question what its database has. */
export interface Report {
  readonly verdict: Verdict | 'unreachable' | 'off';
  readonly position: ClusterPosition | null;
  /** By group. Absent if the node has no view of its database. */
  readonly groups?: readonly GroupPosition[];
}

/** The newest position of a group that a replica knows Postgres to have committed. */
export interface AckedGroup {
  readonly group: number;
  readonly acked: GroupPosition;
}

/** The cluster as a whole. */
export interface ArchiveCluster {
  /** As far as this node has applied it. */
  record(): ArchiveRecord | null;
  /** True once `record` has all that was committed before the call. Never rejects. */
  catchUp(): Promise<boolean>;
  /** True if the command has changed the record. Never rejects. */
  propose(command: RecordCommand): Promise<boolean>;
  /** A fresh report of each other member that hosts data; null for one that does not answer. */
  askMembers(): readonly Promise<Report | null>[];
  /** The groups of each other member; none for one that does not answer. */
  askAcked(): readonly Promise<readonly AckedGroup[]>[];
  /** Whether an archive has acknowledged a context of this node. Scans them all if none has. */
  hasArchivedContexts(): Promise<boolean>;
  /** The cluster's time in milliseconds. */
  now(): number;
}

/** The replicas of data groups on this node. */
export interface ArchiveGroups {
  /** Those that have a replica here. */
  readonly groups: () => readonly number[];
  /** Whether the replica is sound. */
  readonly hosts: (group: number) => boolean;
  /** The term in which this node leads the group; else null. */
  readonly termLed: (group: number) => number | null;
  readonly groupRows: (group: number) => Pick<Rows, 'get'>;
  /** True once the replica here has applied all that was committed before the call. Never rejects. */
  readonly catchUp: (group: number) => Promise<boolean>;
  /** Commits a command in a group led here; true once it is applied here. Never rejects. */
  readonly propose: (group: number, command: Uint8Array) => Promise<boolean>;
}
