/** Decides whether a database is the cluster's archive, and words each state for operators. Pure. */
import { precedes, type GroupPosition } from '../../src/contexts/records/index.ts';
import type { DatabaseFault, Positions, StoredGroup, Verdict } from './ports.ts';
import { isOwnPosition, type ArchiveRecord } from './record.ts';

/** `differs`: the other nodes see another database. `off`: this node has none. */
export type Fault = DatabaseFault | 'differs' | 'off';

const ADOPT = "run 'fastpaca archive adopt', which first shows what is lost";

/** The cause and the remedy, short enough for the report of a job. */
export const FAULTS: Record<Fault, string> = {
  behind: `the archive has gone back, and lacks data that has left the nodes. Correct DATABASE_URL, or recover Postgres to a later point. To give the data up, ${ADOPT}`,
  ahead: `the archive is ahead of the nodes: their volumes are an old copy, or another copy of the cluster uses it. Give a copy its own DATABASE_URL. After a restore or a detach, ${ADOPT}`,
  empty: `the database has no archive, but this cluster has had one. Correct DATABASE_URL, or the role's search_path. To begin again here, ${ADOPT}`,
  foreign: `the archive belongs to another cluster. Give each cluster a database or schema of its own. After a restore, ${ADOPT}`,
  differs:
    'most nodes do not see the database of this node, or have their archive off. Give all nodes the same DATABASE_URL and FASTPACA_ARCHIVER_ENABLED=true',
  off: "the cluster has an archive, but it is off on this node. Set FASTPACA_ARCHIVER_ENABLED=true and DATABASE_URL. If the archive is gone for good, see 'fastpaca archive detach'",
};

export function isFault(state: string): state is Fault {
  return Object.hasOwn(FAULTS, state);
}

/** The data that a group's replicas have deleted because the archive had it. */
export interface ReleasedGroup {
  readonly group: number;
  readonly released: GroupPosition;
  /** Before positions, only this number told how far the archive must be. */
  readonly newestImage: number;
}

/** Read before the positions, so that no later write looks lost. Only `record` is read after them. */
export interface Expected {
  readonly owner: string;
  readonly hasHadArchive: boolean;
  /** 0 if none is confirmed. */
  readonly confirmedStep: number;
  readonly groups: readonly ReleasedGroup[];
  readonly record: ArchiveRecord | null;
}

export function judge(found: Positions, expected: Expected): Verdict {
  const { owner, cluster, acceptance } = found;
  if (owner === null) return expected.hasHadArchive ? 'empty' : 'unclaimed';
  if (owner !== expected.owner) return 'foreign';
  if (acceptance === 'adoption') {
    // A copy of the volumes has the same id, and must not take up the adoption of the original.
    const isOwn = expected.record?.runs.some(({ id }) => id === found.adoptedBy) === true;
    return isOwn ? 'accepted' : 'ahead';
  }
  if (acceptance === 'assignment') return 'accepted';
  if (cluster !== null && !isOwnPosition(expected.record, cluster)) return 'ahead';
  if (acceptance === 'loss') return 'accepted';
  if (expected.groups.some(({ group, released }) => lacks(found.groups[group], released)))
    return 'behind';
  if (cluster !== null) return cluster.step < expected.confirmedStep ? 'rolled_back' : 'current';
  // No journal reaches back before the first position.
  if (expected.confirmedStep > 0) return 'behind';
  const lacksImage = ({ group, newestImage }: ReleasedGroup): boolean =>
    newestImage > (found.newestImages[group] ?? 0);
  return expected.groups.some(lacksImage) ? 'behind' : 'current';
}

/** Whether the archive has lost this position of a group, and no operator has accepted that. */
export function lacks(stored: StoredGroup | undefined, position: GroupPosition): boolean {
  if (stored === undefined) return false;
  // An acceptance resets the position, and the repair moves it beyond all former ones.
  const isAccepted = stored.repair !== null && stored.count === 0;
  return !isAccepted && precedes(stored, position);
}
