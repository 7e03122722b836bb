/**
 * Estimate of how much text an embedding server may get at once. A local server works on one call
 * after the other, so a question waits for all of it.
 */

/** The work that a question may find ahead of it. */
const WORK_MS = 250;
/** Less work cannot be told from noise. */
const WORK_MS_MIN = 20;
/** Characters under way. The least is one piece. */
const WINDOW = { min: 800, first: 2000, max: 64_000 };
const CALL_LENGTH_MAX = 16_000;
/** With WORK_MS, it leaves a question time for its own call. */
const ASSUMED_LATENCY_MS_MAX = 400;

interface Measurement {
  /** Characters. */
  readonly length: number;
  readonly ms: number;
  readonly isAnswered: boolean;
}

export class CallPace {
  #window = WINDOW.first;
  /** The time of the fastest answer, which no smaller call would save. */
  #latencyMs: number | null = null;

  /** Characters of a call. */
  get length(): number {
    return Math.min(this.#window, CALL_LENGTH_MAX);
  }

  /** Calls at once. */
  get calls(): number {
    return Math.max(1, Math.floor(this.#window / CALL_LENGTH_MAX));
  }

  /** `calls`: those that were made at once. */
  measure(calls: readonly Measurement[]): void {
    for (const { ms, isAnswered } of calls) {
      if (isAnswered) this.#latencyMs = Math.min(this.#latencyMs ?? ms, ms);
    }
    const length = calls.reduce((sum, call) => sum + call.length, 0);
    if (length === 0) return;
    const ms = Math.max(...calls.map((call) => call.ms));
    const latencyMs = this.#latencyMs ?? 0;
    const workMs = Math.max(WORK_MS_MIN, ms - latencyMs);
    const fitting = (length * WORK_MS) / workMs;
    if (workMs > WORK_MS) {
      // The least call is slow too, so the fastest answer may have come from a cache.
      if (this.#window === WINDOW.min)
        this.#latencyMs = Math.max(latencyMs, Math.min(ms, ASSUMED_LATENCY_MS_MAX));
      this.#window = Math.max(WINDOW.min, Math.min(this.#window, fitting));
    } else if (calls.every(({ isAnswered }) => isAnswered)) {
      this.#window = Math.max(this.#window, Math.min(fitting, 2 * this.#window, WINDOW.max));
    }
  }
}
