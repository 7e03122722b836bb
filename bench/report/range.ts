/** Cells that sum up the runs of one figure. */
import { median } from './summary.ts';
import { figure } from './table.ts';

/** The median, with the least and greatest value in brackets if there are several. */
export function withRange(values: readonly number[]): string {
  const middle = figure(median(values));
  if (values.length < 2) return middle;
  return `${middle} (${figure(Math.min(...values))}–${figure(Math.max(...values))})`;
}

/** Ratios within each run, since the machine's speed drifts. */
export function ratiosOf(values: readonly number[], baselines: readonly number[] = []): number[] {
  return baselines.map((baseline, run) => (values[run] ?? NaN) / baseline);
}

export function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
