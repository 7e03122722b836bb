/**
 * Cluster time: the stamp of every command, by which ttls, idempotency keys and claims expire. It advances by monotonic
 * time within two bounds: a majority of the members' clocks has reached the lower one, and a majority has not passed the
 * upper one. So no single wrong clock can move it. Without a majority it continues from the last agreement.
 */
import { uptime } from 'node:os';
import type { NodeId } from '../../raft/types.ts';
import type { Logger } from '../telemetry/log.ts';

/** The clock of a peer that was silent for longer is ignored. */
const HEARD_MS = 1000;
/** Time goes back only by more than this: readings of peers arrive late, never early. */
const AHEAD_MS_MAX = 1000;
/** A machine clock that differs more from cluster time is logged. */
const SKEW_MS_MAX = 5000;
const NEVER = Number.NEGATIVE_INFINITY;

/** Clock readings that nodes exchange, in milliseconds since the epoch. */
export interface ClockReading {
  readonly clockMs: number;
  /** Cluster time as the node knows it; 0 before its first agreement with a majority. */
  readonly agreedMs: number;
}

/** Time sources of a machine. */
interface MachineTime {
  /** Milliseconds since the epoch; may jump. */
  readonly wallMs: () => number;
  /** Monotonic milliseconds. */
  readonly steadyMs: () => number;
  /** Monotonic milliseconds that include the machine's sleep; may be coarse. */
  readonly uptimeMs: () => number;
}

export const MACHINE_TIME: MachineTime = { wallMs: Date.now, steadyMs: () => performance.now(), uptimeMs: () => uptime() * 1000 };

interface ClusterClockOptions extends MachineTime {
  readonly self: NodeId;
  readonly members: () => readonly NodeId[];
  readonly logger: Pick<Logger, 'info' | 'warn'>;
}

/** Times less the monotonic time of this node, so that they advance with it. */
interface PeerClock {
  readonly clock: number;
  readonly agreed: number;
  readonly atMs: number;
}

export class ClusterClock {
  readonly #options: ClusterClockOptions;
  readonly #peers = new Map<NodeId, PeerClock>();
  /** Cluster time less the monotonic time; NEVER before the first agreement. */
  #agreed = NEVER;
  /** Uptime at the last call of `agree`. */
  #uptimeMs = 0;
  #isSkewed = false;

  constructor(options: ClusterClockOptions) {
    this.#options = options;
  }

  /** Whole milliseconds since the epoch. */
  now(): number {
    if (this.#agreed === NEVER) this.agree();
    return Math.floor(this.#options.steadyMs() + (this.#agreed === NEVER ? this.#withoutAgreement() : this.#agreed));
  }

  reading(): ClockReading {
    return { clockMs: this.#options.wallMs(), agreedMs: this.#agreed === NEVER ? 0 : this.now() };
  }

  /** Stores the clocks that `peer` has just sent. */
  observe(peer: NodeId, { clockMs, agreedMs }: ClockReading): void {
    const atMs = this.#options.steadyMs();
    this.#peers.set(peer, { clock: clockMs - atMs, agreed: agreedMs === 0 ? NEVER : agreedMs - atMs, atMs });
  }

  /** Brings time within its bounds. Call several times a second. */
  agree(): void {
    const { self, uptimeMs } = this.#options;
    const sinceMs = uptimeMs() - this.#uptimeMs;
    this.#uptimeMs += sinceMs;
    const members = this.#options.members();
    if (!members.includes(self)) return;
    this.#agreed = members.length === 1 ? this.#follow(sinceMs) : this.#bound(members);
    if (this.#agreed !== NEVER) this.#checkSkew(this.#ownClock() - this.#agreed);
  }

  /** The machine's clock less the monotonic time. */
  #ownClock(): number {
    return this.#options.wallMs() - this.#options.steadyMs();
  }

  #bound(members: readonly NodeId[]): number {
    const now = this.#options.steadyMs();
    const peers = members.flatMap((name) => this.#peers.get(name) ?? []).filter(({ atMs }) => now - atMs <= HEARD_MS);
    const clocks = [this.#ownClock(), ...peers.map(({ clock }) => clock)].sort((a, b) => b - a);
    const majority = Math.floor(members.length / 2) + 1;
    const reached = clocks[majority - 1] ?? NEVER;
    const notPassed = clocks[clocks.length - majority] ?? Number.POSITIVE_INFINITY;
    const agreed = Math.max(this.#agreed, ...peers.map((peer) => peer.agreed));
    return Math.max(reached, agreed > notPassed + AHEAD_MS_MAX ? notPassed : agreed);
  }

  /** A single node follows its own clock at half to double speed, so that a jump does not expire everything at once. */
  #follow(sinceMs: number): number {
    const own = this.#ownClock();
    return this.#agreed === NEVER ? own : this.#agreed + Math.min(sinceMs, Math.max(-sinceMs / 2, own - this.#agreed));
  }

  /** The time that peers have agreed on, else the lowest clock: it expires nothing early. */
  #withoutAgreement(): number {
    const peers = [...this.#peers.values()];
    const agreed = Math.max(...peers.map((peer) => peer.agreed));
    return agreed === NEVER ? Math.min(this.#ownClock(), ...peers.map(({ clock }) => clock)) : agreed;
  }

  #checkSkew(skewMs: number): void {
    const isSkewed = Math.abs(skewMs) > SKEW_MS_MAX;
    if (isSkewed === this.#isSkewed) return;
    this.#isSkewed = isSkewed;
    const { logger } = this.#options;
    if (isSkewed) logger.warn({ type: 'clock_skew', skew_ms: Math.round(skewMs) }, 'the clock of this machine differs from cluster time, check its synchronisation');
    else logger.info({ type: 'clock_right' }, 'the clock of this machine agrees with cluster time again');
  }
}
