/** Takes the attempts of one call through the client's limits. Its retries share one timeout. */
import { FastpacaError } from './errors.ts';
import { UNLEASED, type Lane, type Place } from './in-flight-and-retry-limits.ts';
import type { WaitQueue } from './wait-queue.ts';

/** A short timeout is meant for one attempt, and must not fail a burst. */
const QUEUE_TIMEOUT_MS_MIN = 30_000;
/** Places can hold a burst back more than slow disks or distant nodes would, so it gets longer. */
const FIRST_WAIT_MS_MIN = 120_000;
/** After a shorter wait, clock skew could date a write before an erasure that it followed. */
const LONG_WAIT_MS = 1000;

type Wait = 'first' | 'retry';

export interface WaitLimits {
  readonly timeoutMs: number;
  /** Otherwise no wait outlasts the timeout. */
  readonly isPatient: boolean;
  readonly signal: AbortSignal | undefined;
}

export class Admission {
  readonly #lane: Lane;
  readonly #signal: AbortSignal | undefined;
  /** The time that is left for the wait before the first attempt, and for all later waits. */
  readonly #leftMs: Record<Wait, number>;
  #waitedMs = 0;
  #place: Place | null = null;
  #address: number | null = null;
  #hasToken = false;

  constructor(lane: Lane, { timeoutMs, isPatient, signal }: WaitLimits) {
    this.#lane = lane;
    this.#signal = signal;
    this.#leftMs = {
      first: Math.max(timeoutMs, isPatient ? FIRST_WAIT_MS_MIN : 0),
      retry: Math.max(timeoutMs, isPatient ? QUEUE_TIMEOUT_MS_MIN : 0),
    };
  }

  get hasWaitedLong(): boolean {
    return this.#waitedMs >= LONG_WAIT_MS;
  }

  /** `failure`: that of the previous attempt. Returns the call's error if its time is up. */
  async enter(
    failure: FastpacaError | null,
    { wasSilent = false } = {},
  ): Promise<FastpacaError | null> {
    const { places, budget } = this.#lane;
    const wait = failure === null ? 'first' : 'retry';
    if (budget !== undefined && failure?.code === 'overloaded') {
      this.#hasToken = budget.queue.tryTake() ?? (await this.#wait(budget.queue, wait)) ?? false;
      if (!this.#hasToken) return failure;
    }
    if (places === undefined) return null;
    // A call that leaves a dead connection has had its turn.
    this.#place = wasSilent ? places.tryBypass() : null;
    this.#place ??= places.queue.tryTake() ?? (await this.#wait(places.queue, wait));
    if (this.#place !== null) return null;
    const message = `The call waited ${Math.round(this.#waitedMs)} ms behind other calls of this client. Make fewer calls at once, or add nodes.`;
    return failure ?? new FastpacaError(message, { code: 'overloaded', status: 429 });
  }

  /** The address for a first attempt. Any node passes a call on to its leader. */
  uncrowded(preferred: number): number {
    return this.#lane.places?.uncrowded(preferred) ?? preferred;
  }

  /** Counts the attempt as open at this address, until `leave`. */
  sendTo(address: number): void {
    // Calls that leave a lost machine together must not make the next node look hung.
    if (this.#place?.number === UNLEASED) return;
    this.#address = address;
    this.#lane.places?.countAt(address, 1);
  }

  /** Every answer that is not transient is a success, also a 404 or 409. */
  leave(hasSucceeded: boolean): void {
    if (this.#address !== null) this.#lane.places?.countAt(this.#address, -1);
    if (this.#place !== null) this.#lane.places?.release(this.#place, hasSucceeded);
    if (hasSucceeded) this.#lane.budget?.succeeded(this.#hasToken);
    this.#place = null;
    this.#address = null;
    this.#hasToken = false;
  }

  async #wait<Permit>(queue: WaitQueue<Permit>, wait: Wait): Promise<Permit | null> {
    const since = performance.now();
    const leftMs = Math.max(0, Math.ceil(this.#leftMs[wait]));
    const permit = await queue.wait(leftMs, this.#signal);
    const ms = performance.now() - since;
    this.#waitedMs += ms;
    this.#leftMs[wait] -= ms;
    if (permit === null) this.#signal?.throwIfAborted();
    return permit;
  }
}
