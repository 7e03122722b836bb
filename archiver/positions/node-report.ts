/** A node's answer about its database: the positions for other nodes, and the state for operators. */
import { publicText } from '../postgres.ts';
import type { Report } from './ports.ts';
import type { Fault } from './recognise-archive.ts';
import type { Watch } from './watch.ts';

/**
 *   none          the cluster has no archive
 *   starting      this node waits for its first confirmation
 *   unreachable   the positions cannot be read or moved
 *   failing       they can, but other work on the archive fails
 */
export type ArchiveState =
  | 'none'
  | 'ok'
  | 'starting'
  | 'unreachable'
  | 'failing'
  | 'repairing'
  | Fault;

export interface NodeReport extends Report {
  readonly state: ArchiveState;
  /** With `unreachable` and `failing`. */
  readonly reason?: string;
}

/** The last results of the node's work on the archive. A failure is its reason, or null. */
export interface Health {
  readonly positionFailure: string | null;
  readonly jobFailure: string | null;
  readonly hasMissingRows: boolean;
}

const UNKNOWN: Report = { verdict: 'unreachable', position: null };

/** From a new look at the database. Never rejects. */
export async function reportOf(watch: Watch, health: () => Health): Promise<NodeReport> {
  try {
    const seen = await watch.observe();
    if (seen === null) return { ...UNKNOWN, state: 'starting' };
    const { cluster: position, groups } = seen.positions;
    return { verdict: seen.verdict, position, groups, ...stateOf(watch, health()) };
  } catch (error) {
    return { ...UNKNOWN, state: 'unreachable', reason: publicText(error) };
  }
}

function stateOf(watch: Watch, health: Health): Pick<NodeReport, 'state' | 'reason'> {
  const { positionFailure, jobFailure, hasMissingRows } = health;
  if (watch.fault !== null) return { state: watch.fault };
  // Only the keeper writes in every round, so the others may have had no failure.
  if (watch.latest?.positions.isReadOnly === true)
    return { state: 'unreachable', reason: 'the database or the role is read-only' };
  if (positionFailure !== null) return { state: 'unreachable', reason: positionFailure };
  if (jobFailure !== null) return { state: 'failing', reason: jobFailure };
  if (watch.isRepairing || hasMissingRows) return { state: 'repairing' };
  return { state: watch.mayWrite ? 'ok' : 'starting' };
}
