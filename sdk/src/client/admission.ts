/** Takes the attempts of one call through the client's limits. Its retries share one timeout. */
import { FastpacaError } from './errors.ts';
import type { Lane, Place } from './in-flight-and-retry-limits.ts';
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
  async enter(failure: FastpacaError | null): Promise<FastpacaError | null> {
    const { places, budget } = this.#lane;
    const wait = failure === null ? 'first' : 'retry';
    if (budget !== undefined && failure?.code === 'overloaded') {
      this.#hasToken = budget.queue.tryTake() ?? (await this.#wait(budget.queue, wait)) ?? false;
      if (!this.#hasToken) return failure;
    }
    if (places === undefined) return null;
    this.#place = places.queue.tryTake() ?? (await this.#wait(places.queue, wait));
    if (this.#place !== null) return null;
    const message = `The call waited ${Math.round(this.#waitedMs)} ms behind other calls of this client. Make fewer calls at once, or add nodes.`;
    return failure ?? new FastpacaError(message, { code: 'overloaded', status: 429 });
  }

  /** Every answer that is not transient is a success, also a 404 or 409. */
  leave(hasSucceeded: boolean): void {
    if (this.#place !== null) this.#lane.places?.release(this.#place, hasSucceeded);
    if (hasSucceeded) this.#lane.budget?.succeeded(this.#hasToken);
    this.#place = null;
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
