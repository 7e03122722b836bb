/** The loop of the long runs: a property in batches, each from a seed of its own. */
import { parseArgs } from 'node:util';

const REPORT_MS = 30_000;

/**
 * Runs `batch` until `--UNIT N` cases are done, from `--seed N` or a new seed on. `batch` returns
 * the number of its cases. A failure ends the process, with the seed that repeats it.
 */
export async function inBatches(unit: string, batch: (seed: number) => Promise<number> | number) {
  const { values } = parseArgs({
    options: { [unit]: { type: 'string' }, seed: { type: 'string' } },
  });
  const wanted = Number(values[unit] ?? 1_000_000);
  const first = Number(values['seed'] ?? Date.now() % 0x3fff_ffff);
  if (!Number.isSafeInteger(wanted) || !Number.isSafeInteger(first)) {
    throw new Error(`--${unit} and --seed must be whole numbers`);
  }
  for (let seed = first, done = 0, reportAt = 0; done < wanted; seed++) {
    try {
      done += await batch(seed);
    } catch (error) {
      throw new Error(`repeat it with --${unit} 1 --seed ${seed}`, { cause: error });
    }
    if (done < wanted && performance.now() < reportAt) continue;
    console.log(`${done} ${unit} without a fault, seeds ${first} to ${seed}`);
    reportAt = performance.now() + REPORT_MS;
  }
}
