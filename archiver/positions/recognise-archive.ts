/** Decides whether a database is the cluster's archive, and words each state for operators. Pure. */
import { precedes, type GroupPosition } from '../../src/contexts/records/index.ts';
import type { DatabaseFault, Positions, RepairKind, StoredGroup, Verdict } from './ports.ts';
import { isForgotten, isOwnPosition, type ArchiveRecord } from './record.ts';

/** `differs`: the other nodes see another database. `off`: this node has none. */
export type Fault = DatabaseFault | 'differs' | 'off';

/** About half an hour. A database that lacks more steps is no standby, but a copy from before the upgrade. */
const FIRST_STEPS_MAX = 1000;

const ADOPT = "run 'fastpaca archive adopt', which first shows what is lost";

/** The cause and the remedy, short enough for the report of a job. */
export const FAULTS: Record<Fault, string> = {
  behind: `the archive has gone back too far for the nodes to repair it by themselves. Correct DATABASE_URL, or recover Postgres to a later point. To go on with it, ${ADOPT}`,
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
}

/** Read before the positions, so that no later write looks lost. The last two are read after them. */
export interface Expected {
  readonly owner: string;
  readonly hasHadArchive: boolean;
  /** 0 if none is confirmed. */
  readonly confirmedStep: number;
  readonly groups: readonly ReleasedGroup[];
  /** Before positions, only this number told how far a group's archive must be. */
  readonly newestImageOf: (group: number) => number;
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
  if (cluster !== null && !isOwnPosition(expected.record, cluster))
    return isForgotten(expected.record, cluster) ? 'behind' : 'ahead';
  if (acceptance === 'loss') return 'accepted';
  if (expected.groups.some(({ group, released }) => lacks(found.groups[group], released)))
    return 'behind';
  if (cluster !== null) return cluster.step < expected.confirmedStep ? 'rolled_back' : 'current';
  return judgeWithoutPosition(found, expected);
}

/** For a database from before the first position, as an upgrade from 0.2.0 finds it. */
function judgeWithoutPosition({ newestImages }: Positions, expected: Expected): Verdict {
  const lacksImage = ({ group }: ReleasedGroup): boolean =>
    expected.newestImageOf(group) > (newestImages[group] ?? 0);
  if (expected.confirmedStep > FIRST_STEPS_MAX || expected.groups.some(lacksImage)) return 'behind';
  return expected.confirmedStep > 0 ? 'rolled_back' : 'current';
}

/** Whether the archive has lost this position of a group, and no operator has accepted that. */
export function lacks(stored: StoredGroup | undefined, position: GroupPosition): boolean {
  if (stored === undefined) return false;
  const isReset = isAccepted(stored.repair) && stored.count === 0;
  return !isReset && precedes(stored, position);
}

/** An acceptance resets a group's position, and its repair moves that beyond all former ones. */
export function isAccepted(repair: RepairKind | null): boolean {
  return repair === 'acceptance' || repair === 'adoption';
}
