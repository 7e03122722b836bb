/** Measures work by the time in which this process ran: SIGSTOP or a suspended VM is no work. */

const TICK_MS = 50;
/** A longer gap between two ticks counts as this much. */
const GAP_MS_MAX = 200;

export class WorkTimer {
  private workedMs = 0;

  async measure<T>(work: () => Promise<T>): Promise<T> {
    let last = performance.now();
    const tick = (): void => {
      const now = performance.now();
      this.workedMs += Math.min(now - last, GAP_MS_MAX);
      last = now;
    };
    const timer = setInterval(tick, TICK_MS);
    try {
      return await work();
    } finally {
      clearInterval(timer);
      tick();
    }
  }

  /** Milliseconds of work since the last call. */
  take(): number {
    const { workedMs } = this;
    this.workedMs = 0;
    return workedMs;
  }
}
