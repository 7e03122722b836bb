/**
 * Long run of test/jobs/planted-word.long.ts.
 *
 *   npm run property -- erasure [--stories 400] [--seed N] [--release COMMIT]
 *
 * A failure names its seed; `--seed N --stories 1` repeats that story.
 * `--release` tests the server of an earlier commit.
 */
import { parseArgs } from 'node:util';
import { CASES, play } from '../jobs/planted-word/play.ts';
import { releasedServer } from '../support/released.ts';

const { values } = parseArgs({
  options: {
    stories: { type: 'string', default: '400' },
    seed: { type: 'string' },
    release: { type: 'string' },
  },
});
const count = Number(values.stories);
const first = Number(values.seed ?? Date.now() % 0x3fffffff);
if (!Number.isSafeInteger(count) || count < 1 || !Number.isSafeInteger(first))
  throw new Error('--stories and --seed must be whole numbers');

const main = values.release === undefined ? undefined : releasedServer(values.release);
const seeds = Array.from({ length: count }, (_, i) => first + i);
const totals = new Map<string, number>();
let failed = 0;
while (seeds.length > 0) {
  const { failures, tally } = await play(seeds.splice(0, CASES.length), main);
  for (const failure of failures) console.error(failure);
  failed += failures.length;
  for (const [event, times] of Object.entries(tally))
    totals.set(event, (totals.get(event) ?? 0) + times);
}
for (const [event, times] of [...totals].toSorted(([a], [b]) => a.localeCompare(b)))
  console.log(`${String(times).padStart(9)}  ${event}`);
console.log(`${count} stories from seed ${first}: ${failed} failed`);
process.exitCode = failed === 0 ? 0 : 1;
