/**
 * Readiness. A node is ready once every replica on it has applied the commit index that a leader confirmed after the
 * start. Later it turns off only if the node stops, is fenced, has a full disk, or has no link to a majority of the
 * topology group. One failing group never turns it off.
 */
import type { RaftHost } from '../../raft/host.ts';
import type { GroupId } from '../../raft/types.ts';
import type { Router } from '../replication/index.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import type { Logger } from '../telemetry/log.ts';

const PROVE_MS = 100;
/** The node counts as cut off after this time without proof of a topology majority. */
const CUT_OFF_MS = 5000;
const CUT_OFF_CHECK_MS = 1000;
/** Groups named in the reason while starting. */
const NAMED_MAX = 5;
/** Every readiness status, with the level at which a change to it is logged. */
export const READINESS_LEVELS = { ready: 'info', founding: 'info', joiner: 'info', starting: 'info', draining: 'info', refused: 'warn', cut_off: 'warn', read_only: 'warn' } as const;
export type ReadinessStatus = keyof typeof READINESS_LEVELS;

interface HealthOptions {
  readonly host: RaftHost;
  readonly router: Router;
  /** Why the node belongs to no cluster yet, or null. */
  readonly starting: () => { status: ReadinessStatus; reason: string } | null;
  /** The start waits for it, so that a ready node accepts all that its cluster can store. */
  readonly hasSettledFormats: () => boolean;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
}

interface Readiness {
  readonly ready: boolean;
  readonly status: ReadinessStatus;
  readonly reason: string | null;
}

export class Health {
  private readonly options: HealthOptions;
  /** Groups that have not caught up; null before the groups run. */
  private pending: Set<GroupId> | null = null;
  /** Groups with a read barrier under way. */
  private readonly proving = new Set<GroupId>();
  private wasReady = false;
  private stopped: Readiness | null = null;
  private majoritySeenAt = 0;
  private logged = '';
  private starting: ReturnType<typeof setInterval> | undefined;
  private watching: ReturnType<typeof setInterval> | undefined;

  constructor(options: HealthOptions) {
    this.options = options;
  }

  /** The groups run. */
  open(): void {
    this.pending = new Set(this.options.host.groups());
    this.majoritySeenAt = performance.now();
    this.starting = setInterval(() => this.proveAll(), PROVE_MS);
    this.watching = setInterval(() => this.prove(TOPOLOGY_GROUP), CUT_OFF_CHECK_MS);
    this.proveAll();
  }

  close(): void {
    clearInterval(this.starting);
    clearInterval(this.watching);
  }

  /** The node is not ready until its next start: it stops, its disk is full, or its cluster refuses it. */
  stop(status: 'draining' | 'read_only' | 'refused', reason: string): void {
    this.stopped = { ready: false, status, reason };
  }

  ready(): Readiness {
    if (this.stopped !== null) return this.stopped;
    if (!this.wasReady) return this.startingStatus();
    if (this.options.router.hosts(TOPOLOGY_GROUP) && performance.now() - this.majoritySeenAt > CUT_OFF_MS) {
      return { ready: false, status: 'cut_off', reason: 'the node cannot reach a majority of the topology group' };
    }
    return { ready: true, status: 'ready', reason: null };
  }

  /** Logs readiness when it changes, so that the log explains a start that hangs. */
  logChange(): void {
    const { logger } = this.options;
    const { ready, status, reason } = this.ready();
    const line = ready ? 'ready' : `not ready: ${reason ?? status}`;
    if (line === this.logged) return;
    this.logged = line;
    if (ready) logger.info({ type: 'readiness', status }, line);
    else logger[READINESS_LEVELS[status]]({ type: 'readiness', status, reason }, line);
  }

  private startingStatus(): Readiness {
    const blocked = this.options.starting();
    if (blocked !== null) return { ready: false, ...blocked };
    if (this.pending?.size === 0) return { ready: false, status: 'starting', reason: 'the members are agreeing on formats' };
    const waiting = [...(this.pending ?? [])];
    const named = waiting.slice(0, NAMED_MAX).join(', ') + (waiting.length > NAMED_MAX ? ', …' : '');
    return { ready: false, status: 'starting', reason: this.pending === null ? 'the groups are being opened' : `${waiting.length} groups have no leader or are catching up (${named})` };
  }

  private proveAll(): void {
    if (this.pending === null || this.wasReady) return;
    for (const group of this.pending) {
      // A replica that was found damaged is no longer here.
      if (this.options.host.status(group) === undefined) this.pending.delete(group);
      else this.prove(group);
    }
    this.finishStart();
  }

  private finishStart(): void {
    if (this.pending?.size !== 0 || !this.options.hasSettledFormats()) return;
    this.wasReady = true;
    clearInterval(this.starting);
  }

  /** A read barrier proves that a leader confirmed its commit index, and that this replica has applied it. */
  private prove(group: GroupId): void {
    if (this.proving.has(group)) return;
    this.proving.add(group);
    this.options.host.readIndex(group, (index) => {
      this.proving.delete(group);
      if (index < 0) return;
      if (group === TOPOLOGY_GROUP) this.majoritySeenAt = performance.now();
      this.pending?.delete(group);
      this.finishStart();
    });
  }
}
