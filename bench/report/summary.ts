/** Figures of a comparison: one row for each load and subject, with one value for each run. */
import type { Measurement } from '../runner.ts';

export type Figure = number | null | undefined;
/** `baseline` is the measurement of the same load and run with which `one` is compared. */
export type Field = (one: Measurement, baseline: Measurement | undefined) => Figure;

export function median(values: readonly (number | null)[]): number | null {
  const known = values.filter((value) => value !== null).toSorted((a, b) => a - b);
  const middle = known.length >> 1;
  const upper = known[middle];
  if (upper === undefined) return null;
  return known.length % 2 === 1 ? upper : ((known[middle - 1] ?? upper) + upper) / 2;
}

/** The runs of each load and subject, in the order of their first measurement. */
export function rowsOf(all: readonly Measurement[]): [Measurement, ...Measurement[]][] {
  return [...Map.groupBy(all, ({ load }) => load).values()].flatMap((ofLoad) => [
    ...Map.groupBy(ofLoad, ({ subject }) => subject).values(),
  ]) as [Measurement, ...Measurement[]][];
}

/** Failed runs have no figures. Ratios are taken within a run, since the machine's speed drifts. */
export function valuesOf(field: Field, runs: readonly Measurement[], all = runs): number[] {
  const isSound = ({ errors }: Measurement): boolean => errors.length === 0;
  const baselineOf = ({ baseline, load, run }: Measurement): Measurement | undefined =>
    all
      .filter(isSound)
      .find((one) => one.subject === baseline && one.load === load && one.run === run);
  return runs.filter(isSound).flatMap((one) => field(one, baselineOf(one)) ?? []);
}
