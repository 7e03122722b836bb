/** Coalesces small writes on one timer while they are many and the event loop is busy. */

const PACE_MS = 50;
/** The minimum period over which the load is measured. */
const SAMPLE_MS = 250;
/** The write rate from which the node may count as busy: about twenty concurrent answer streams. */
const BUSY_WRITES_PER_MS = 1;
/**
 * The event loop utilization from which the node may count as busy. The threshold is low because
 * the kernel and LevelDB's threads need the same cores.
 */
const BUSY_SHARE = 0.2;

/** Milliseconds that the event loop has worked and waited so far. */
type LoopTimes = Record<'active' | 'idle', number>;

export class Pacer {
  readonly #times: () => LoopTimes;
  readonly #due = new Set<() => void>();
  #sampled: LoopTimes = { active: 0, idle: 0 };
  #writes = 0;
  #isBusy = false;

  constructor(times: () => LoopTimes = () => performance.eventLoopUtilization()) {
    this.#times = times;
  }

  /**
   * Calls `flush` at once, unless the node is busy. A busy node defers it by up to PACE_MS, and
   * calls it once for all writes of that period.
   */
  pace(flush: () => void): void {
    this.#writes++;
    if (this.#due.size === 0) {
      this.#sample();
      if (!this.#isBusy) return flush();
      setTimeout(() => this.#flushAll(), PACE_MS);
    }
    this.#due.add(flush);
  }

  #flushAll(): void {
    for (const flush of this.#due) flush();
    this.#due.clear();
  }

  #sample(): void {
    const now = this.#times();
    const activeMs = now.active - this.#sampled.active;
    const ms = activeMs + now.idle - this.#sampled.idle;
    if (ms < SAMPLE_MS) return;
    this.#isBusy = activeMs >= BUSY_SHARE * ms && this.#writes >= BUSY_WRITES_PER_MS * ms;
    this.#sampled = now;
    this.#writes = 0;
  }
}
