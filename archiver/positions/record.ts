/**
 * The cluster's record of its position in the archive. The topology group replicates it, and the
 * functions here are pure.
 *
 * One node at a time, the keeper, moves the position by one step each tick (keeper.ts). It first
 * begins a run with a random id, so a copy of the cluster's volumes never writes the same
 * positions. The record has each step before Postgres does:
 *
 *   runs         a: 1..40   b: 41..97      confirmed: (b, 96)
 *
 *   Postgres at  (b, 96), (b, 97)          is current
 *                (a, 12), (b, 90)          went back
 *                (b, 98), (c, 41)          was written by another copy of the cluster
 */

export interface ClusterPosition {
  readonly run: string;
  readonly step: number;
}

export interface ArchiveRecord {
  /** The oldest first. `lastStep`: the highest that Postgres may have of the run. */
  readonly runs: readonly { readonly id: string; readonly lastStep: number }[];
  /**
   * The newest position that a majority of the members has seen in their own database. `at`: a time
   * of the cluster before it was written. Null until the first one.
   */
  readonly confirmed: (ClusterPosition & { readonly at: number }) | null;
}

export type RecordCommand =
  /** `ifNewest`: the run that it follows. `seen`: the run that Postgres has. */
  | {
      readonly type: 'archive_begin';
      readonly run: string;
      readonly ifNewest: string | null;
      readonly seen: string | null;
    }
  | ({ readonly type: 'archive_confirm'; readonly at: number } & ClusterPosition)
  | { readonly type: 'archive_detach' };

/** An archive that has gone back by more runs needs an operator. */
const RUNS_MAX = 64;

/** Null: the cluster has no archive. A refused command returns `record` itself. */
export function applyToRecord(
  record: ArchiveRecord | null,
  command: RecordCommand,
): ArchiveRecord | null {
  const { runs = [], confirmed = null } = record ?? {};
  const newest = nextPosition(record);
  switch (command.type) {
    case 'archive_begin': {
      if (command.ifNewest !== (newest?.run ?? null)) return record;
      const needed = [command.seen, confirmed?.run];
      const kept = runs.filter(({ id }, i) => runs.length - i < RUNS_MAX || needed.includes(id));
      return { runs: [...kept, { id: command.run, lastStep: (newest?.step ?? 0) + 1 }], confirmed };
    }
    case 'archive_confirm': {
      const { run, step, at } = command;
      if (!isSamePosition(newest, command)) return record;
      return { runs: runs.with(-1, { id: run, lastStep: step + 1 }), confirmed: { run, step, at } };
    }
    case 'archive_detach':
      return null;
  }
}

/** The position that the keeper writes next, or has just written. */
export function nextPosition(record: ArchiveRecord | null): ClusterPosition | null {
  const newest = record?.runs.at(-1);
  return newest === undefined ? null : { run: newest.id, step: newest.lastStep };
}

/** Whether this copy of the cluster has chosen the position. */
export function isOwnPosition(
  record: ArchiveRecord | null,
  { run, step }: ClusterPosition,
): boolean {
  return record?.runs.some(({ id, lastStep }) => id === run && step <= lastStep) ?? false;
}

/** Whether the position is so old that the record may have dropped its run. */
export function isForgotten(record: ArchiveRecord | null, { step }: ClusterPosition): boolean {
  return step < (record?.runs.at(-RUNS_MAX)?.lastStep ?? 0);
}

export function isSamePosition(a: ClusterPosition | null, b: ClusterPosition | null): boolean {
  return a?.run === b?.run && a?.step === b?.step;
}
