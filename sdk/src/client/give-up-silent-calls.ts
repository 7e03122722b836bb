/**
 * Failure detector for short calls: tells a dead connection from slow nodes by the other calls.
 *
 * - They are answered quickly: the connection is dead, and the call is repeated.
 * - They are answered slowly: the call waits twice as long as they did.
 * - None is answered: a bounded number of calls is repeated to find out.
 *
 * One slow leader beside fast ones looks like a dead connection, so repeats that do not help have
 * a budget.
 */

const PATIENCE_MS = 750;
/** The first call also connects. */
const FIRST_PATIENCE_MS = 2000;
const SLOW_MEMORY_MS = 300_000;
/** Enough to replace every connection of a busy client. */
const SILENCES_MAX = 64;
const FORGIVEN_PER_SECOND = 1;
const FORGIVEN_PER_ANSWER = 0.2;

/** Counted apart: a node with a slow disk still reads quickly. */
export type Kind = 'read' | 'write';

/** Leaky bucket of the attempts that were given up, unless their repeat has helped. */
class Silences {
  #count = 0;
  #countedAt = 0;

  get count(): number {
    const seconds = Math.max(0, performance.now() - this.#countedAt) / 1000;
    return Math.max(0, this.#count - FORGIVEN_PER_SECOND * seconds);
  }

  add(change: number): void {
    this.#count = this.count + change;
    this.#countedAt = performance.now();
  }
}

interface AnsweredAttempt {
  /** The attempt could have been given up. */
  readonly wasHasty: boolean;
  /** Attempts of the call that were given up in a row before this attempt. */
  readonly silences: number;
}

export class Patience {
  #leastMs = FIRST_PATIENCE_MS;
  #slowUntil = 0;
  /** The patience while slow answers keep arriving. */
  #busyMs = 0;
  #busyUntil = 0;
  readonly #silences: Record<Kind, Silences> = { read: new Silences(), write: new Silences() };

  /** No attempt is given up sooner. */
  get leastMs(): number {
    return this.#leastMs;
  }

  /** Whether to give up an attempt that has outlasted `leastMs`. Counts it if so. */
  tryGiveUp(kind: Kind, silentMs: number): boolean {
    const now = performance.now();
    if (now < this.#busyUntil && silentMs < this.#busyMs) return false;
    if (this.#silences[kind].count + 1 > SILENCES_MAX) return false;
    this.#silences[kind].add(1);
    return true;
  }

  answered(kind: Kind, ms: number, { wasHasty, silences }: AnsweredAttempt): void {
    const now = performance.now();
    this.#silences[kind].add(-FORGIVEN_PER_ANSWER);
    // A quick answer shows that repeating has helped.
    if (ms <= PATIENCE_MS) this.#silences[kind].add(-silences);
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
