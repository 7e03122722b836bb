/**
 * The grace before a trim or a cooling. A failover of Postgres can lose its newest writes, so the
 * nodes keep their copy of a write until a majority has seen it there after the grace.
 */
import type { GroupPosition } from '../../src/contexts/records/index.ts';

interface Evidence {
  /** The cluster's last confirmed position, with its time. */
  readonly confirmed: { readonly step: number; readonly at: number } | null;
  /** The step of the cluster's position in this node's database. */
  readonly seenStep: number;
  /** When a majority last saw this node's writes (witnesses.ts). */
  readonly witnessedAt: number;
}

interface Observer {
  /** The result of `graceCutoff`. */
  readonly settledBefore: number;
  hasSeen(group: number, position: GroupPosition): boolean;
}

interface GroupWrite {
  readonly group: number;
  readonly position: GroupPosition;
  readonly at: number;
}

/** The grace is over for writes from before this time of the cluster. */
export function graceCutoff(
  { confirmed, seenStep, witnessedAt }: Evidence,
  graceMs: number,
): number {
  // Only the same position shows that this node's database is that of the majority.
  if (confirmed === null || seenStep < confirmed.step) return 0;
  return Math.max(0, Math.min(confirmed.at - graceMs, witnessedAt));
}

/** Whether the write's grace is over, and Postgres still has it. */
export function hasOutlastedGrace({ group, position, at }: GroupWrite, watch: Observer): boolean {
  return at < watch.settledBefore && watch.hasSeen(group, position);
}
