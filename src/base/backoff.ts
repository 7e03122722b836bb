/** The wait before a job tries again. */

interface Bounds {
  readonly firstMs: number;
  readonly msMax: number;
}

/** Doubles with each failure, from 1. `random`, from 0 to 1, spreads those that failed together over its upper half. */
export function backoffMs(failures: number, { firstMs, msMax }: Bounds, random: number): number {
  return Math.min(msMax, firstMs * 2 ** Math.min(failures - 1, 30)) * (0.5 + random / 2);
}
