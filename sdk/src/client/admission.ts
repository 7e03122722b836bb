/** Takes the attempts of one call through the client's limits. All its waits share one timeout. */
import { FastpacaError } from './errors.ts';
import type { Lane, Place } from './limits.ts';
import type { WaitQueue } from './wait-queue.ts';

/** A short timeout is meant for one attempt, and must not fail a burst. */
const QUEUE_TIMEOUT_MS_MIN = 30_000;
/** After a shorter wait, clock skew could date a write before an erasure that it followed. */
const LONG_WAIT_MS = 1000;

export class Admission {
  readonly #lane: Lane;
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal | undefined;
  #waitedMs = 0;
  #place: Place | null = null;
  #hasToken = false;

  constructor(lane: Lane, timeoutMs: number, signal: AbortSignal | undefined) {
    this.#lane = lane;
    this.#timeoutMs = Math.max(timeoutMs, QUEUE_TIMEOUT_MS_MIN);
    this.#signal = signal;
  }

  get hasWaitedLong(): boolean {
    return this.#waitedMs >= LONG_WAIT_MS;
  }

  /** `failure`: that of the previous attempt. Returns the call's error if its time is up. */
  async enter(failure: FastpacaError | null): Promise<FastpacaError | null> {
    const { places, budget } = this.#lane;
    if (budget !== undefined && failure?.code === 'overloaded') {
      this.#hasToken = budget.queue.tryTake() ?? (await this.#wait(budget.queue)) ?? false;
      if (!this.#hasToken) return failure;
    }
    if (places === undefined) return null;
    this.#place = places.queue.tryTake() ?? (await this.#wait(places.queue));
    if (this.#place !== null) return null;
    const message = `The call waited ${this.#timeoutMs} ms behind other calls of this client. Make fewer calls at once, raise timeoutMs, or add nodes.`;
    return failure ?? new FastpacaError(message, { code: 'overloaded', status: 429 });
  }

  /** Every answer that is not transient is a success, also a 404 or 409. */
  leave(hasSucceeded: boolean): void {
    if (this.#place !== null) this.#lane.places?.release(this.#place, hasSucceeded);
    if (hasSucceeded) this.#lane.budget?.succeeded(this.#hasToken);
    this.#place = null;
    this.#hasToken = false;
  }

  async #wait<Permit>(queue: WaitQueue<Permit>): Promise<Permit | null> {
    const since = performance.now();
    const leftMs = Math.max(0, Math.ceil(this.#timeoutMs - this.#waitedMs));
    const permit = await queue.wait(leftMs, this.#signal);
    this.#waitedMs += performance.now() - since;
    if (permit === null) this.#signal?.throwIfAborted();
    return permit;
  }
}
