/** Histogram of latencies in milliseconds, exact to three digits. */
import { createHistogram } from 'node:perf_hooks';

const NS_PER_MS = 1e6;

export interface Percentiles {
  readonly p50: number;
  readonly p95: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

export class Latencies {
  readonly #histogram = createHistogram();

  get count(): number {
    return this.#histogram.count;
  }

  add(ms: number): void {
    this.#histogram.record(Math.max(1, Math.round(ms * NS_PER_MS)));
  }

  /** null when nothing was recorded. */
  percentiles(): Percentiles | null {
    if (this.count === 0) return null;
    const at = (percent: number): number => this.#histogram.percentile(percent) / NS_PER_MS;
    return { p50: at(50), p95: at(95), p99: at(99), p999: at(99.9), max: at(100) };
  }
}

/** Milliseconds that `work` takes. */
export async function timed(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await work();
  return performance.now() - start;
}
