/**
 * Failure detector for short calls: tells a dead connection from slow nodes by the other calls.
 *
 * - They are answered quickly: the connection is dead, and the call is repeated.
 * - They are answered slowly: the call waits twice as long as they did.
 * - None is answered: a bounded number of calls is repeated to find out.
 */

const PATIENCE_MS = 750;
/** The first call also connects. */
const FIRST_PATIENCE_MS = 2000;
const SLOW_MEMORY_MS = 300_000;
/** Enough to replace every connection of a busy client. */
const SILENCES_MAX = 64;
/** Beyond that bound, one call is repeated in this time. */
const PROBE_MS = 1000;

/** Counted apart: a node with a slow disk still reads quickly. */
export type Kind = 'read' | 'write';

export class Patience {
  #leastMs = FIRST_PATIENCE_MS;
  #slowUntil = 0;
  /** The patience while slow answers keep arriving. */
  #busyMs = 0;
  #busyUntil = 0;
  /** Attempts that were given up since the last answer. */
  readonly #silences: Record<Kind, number> = { read: 0, write: 0 };
  #probeAt = 0;

  /** No attempt is given up sooner. */
  get leastMs(): number {
    return this.#leastMs;
  }

  /** Whether to give up an attempt that has outlasted `leastMs`. Counts it if so. */
  tryGiveUp(kind: Kind, silentMs: number): boolean {
    const now = performance.now();
    if (now < this.#busyUntil && silentMs < this.#busyMs) return false;
    if (this.#silences[kind] >= SILENCES_MAX && now < this.#probeAt) return false;
    this.#silences[kind]++;
    this.#probeAt = now + PROBE_MS;
    return true;
  }

  /** `wasHasty`: the attempt could have been given up. */
  answered(kind: Kind, ms: number, wasHasty: boolean): void {
    const now = performance.now();
    this.#silences[kind] = 0;
    const isMaximum = 2 * ms >= this.#busyMs || now >= this.#busyUntil;
    if (2 * ms > PATIENCE_MS && isMaximum) {
      this.#busyMs = 2 * ms;
      this.#busyUntil = now + 2 * ms;
    }
    // Repeating did not help this call, so the network or the call itself is slow.
    if (!wasHasty && ms > this.#leastMs) this.#leastMs = 2 * ms;
    if (ms > PATIENCE_MS) this.#slowUntil = now + SLOW_MEMORY_MS;
    else if (now >= this.#slowUntil) this.#leastMs = PATIENCE_MS;
  }
}
