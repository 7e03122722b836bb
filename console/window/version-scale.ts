/** Numbers the versions of a context without gaps. A restore may have skipped a million. Has no IO. */
import type { Skipped } from '../../cli/src/diagnostics/compactions.ts';

/** Position of a version. A skipped one has that of the last version before it. */
export function stepOf(version: number, skipped: readonly Skipped[]): number {
  const passed = skipped.map(({ from, to }) => Math.max(0, Math.min(version, to) - from + 1));
  return passed.reduce((step, count) => step - count, version);
}

/** `skipped`: in ascending order. */
export function versionAt(step: number, skipped: readonly Skipped[]): number {
  let version = step;
  for (const { from, to } of skipped) if (version >= from) version += to - from + 1;
  return version;
}
