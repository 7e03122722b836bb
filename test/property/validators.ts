/**
 * Random windows before the validators of google-genai and botocore:
 *
 *   npm run property -- validators [--windows 10000] [--seed N]
 */
import { parseArgs } from 'node:util';
import { randomWindows, validate } from '../providers/validators.ts';

const { values } = parseArgs({
  options: { windows: { type: 'string', default: '10000' }, seed: { type: 'string' } },
});
const wanted = Number(values.windows);
const seed = Number(values.seed ?? Date.now() % 0x3fffffff);
if (!Number.isSafeInteger(wanted) || wanted < 1 || !Number.isSafeInteger(seed))
  throw new Error('--windows and --seed must be whole numbers');

const { refusals, count } = await validate(randomWindows(wanted, seed));
for (const refusal of refusals.slice(0, 20)) console.error(refusal);
console.log(`${count / 2} windows for each format from seed ${seed}: ${refusals.length} refused`);
process.exitCode = refusals.length === 0 && count === 2 * wanted ? 0 : 1;
